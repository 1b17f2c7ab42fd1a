package engine_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/health"
)

func TestHealth_says_when_a_slow_key_keeps_the_others_out(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prefetch, backlog, handlers int
		takes                       time.Duration
		want                        health.Symptom
	}{
		"it fills the prefetch":              {prefetch: 24, backlog: 60, handlers: 8, takes: 4 * time.Second, want: health.BlockedByKeys},
		"the prefetch has room":              {prefetch: 1000, backlog: 450, handlers: 24, takes: 4 * time.Second},
		"it is only busy":                    {prefetch: 24, backlog: 2000, handlers: 8, takes: 50 * time.Millisecond},
		"no handler is idle for another key": {prefetch: 24, backlog: 60, handlers: 1, takes: 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			service := &slowKeyService{t: t, takes: c.takes}
			cfg := holdfast.ConsumerConfig{OrderBy: firstLetter, Concurrency: c.handlers, Prefetch: c.prefetch, Handler: service.handle}
			withConsumerAfter(t, cfg, func(tr *fixture) { tr.publishSlowKey(0, c.backlog) }, func(tr *fixture) {
				tr.advance(20 * time.Second)
				for range 40 {
					tr.advance(time.Second)
					if got := tr.consumer.Check(); got.Reason != c.want || !got.Reason.Ready() || !got.Reason.Alive() {
						t.Fatalf("%+v", got)
					}
				}
				tr.advance(time.Duration(c.backlog) * c.takes)
				if got := tr.consumer.Check(); got.Reason != "" {
					t.Errorf("afterwards: %+v", got)
				}
			})
		})
	}
}

func TestHealth_says_when_the_retries_of_a_strict_order_fill_the_prefetch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		isStrict bool // otherwise a message gives up its place, and so makes room
		backlog  int
		want     bool
	}{{true, 10, false}, {true, 30, true}, {false, 30, false}} {
		var isFixed atomic.Bool
		cfg := holdfast.ConsumerConfig{
			StrictOrder: c.isStrict, OrderBy: firstLetter, Concurrency: 4, Prefetch: 20, Policy: holdfast.Policy{Ladder: []time.Duration{time.Minute}},
			Handler: func(context.Context, *holdfast.Message) error {
				if isFixed.Load() {
					return nil
				}
				return errDatabaseDown
			},
		}
		withConsumerAfter(t, cfg, func(tr *fixture) { tr.publishSlowKey(0, c.backlog) }, func(tr *fixture) {
			tr.advance(30 * time.Second)
			if got := tr.consumer.Check(); (got.Reason == health.BlockedByKeys) != c.want {
				t.Errorf("%+v: %+v", c, got)
			}
			isFixed.Store(true)
			tr.advance(time.Minute)
			if h := tr.consumer.Health(); !h.BlockedByKeysSince.IsZero() {
				t.Errorf("afterwards: %+v", h)
			}
		})
	}
}
