package engine_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

const (
	notBeforeRung = 10 * time.Minute
	century       = 100 * 365 * 24 * time.Hour
)

// delayUntil puts a copy into the delay queue whose failure headers have a time to wait for, and no duration.
func (tr *fixture) delayUntil(failedAt, notBefore time.Time) {
	tr.Helper()
	s, err := tr.broker.Open(tr.Context(), broker.Subscription{Queue: queue, Rungs: []time.Duration{notBeforeRung}, Hold: time.Hour})
	if err != nil {
		tr.Fatal(err)
	}
	tr.publish("a")
	defer s.Close(tr.Context())
	if err := s.Consume(tr.Context(), 1); err != nil {
		tr.Fatal(err)
	}
	d, err := s.Receive(tr.Context())
	if err != nil {
		tr.Fatal(err)
	}
	c := &broker.Capture{ID: "a", Attempt: 2, Origin: broker.Origin{Queue: queue}, FailedAt: failedAt, NotBefore: notBefore}
	settled := make(chan error, 1)
	d.Settle(broker.Settlement{Fate: broker.FateDelay, Delay: notBeforeRung, Capture: c}, func(err error) { settled <- err })
	if err := <-settled; err != nil {
		tr.Fatal(err)
	}
}

func TestNotBefore_is_waited_for_within_bounds(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ failedAt, notBefore, runs time.Duration }{
		"an_hour":                {0, time.Hour, time.Hour},
		"already_over":           {-time.Hour, -time.Minute, notBeforeRung},
		"writers_clock_is_ahead": {century, century + time.Hour, notBeforeRung + time.Hour},
		"a_century":              {0, century, notBeforeRung + 24*time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			var attempt atomic.Int64
			cfg := holdfast.ConsumerConfig{
				Policy:  holdfast.Policy{Ladder: []time.Duration{notBeforeRung}},
				Handler: func(_ context.Context, m *holdfast.Message) error { attempt.Store(int64(m.Attempt)); return nil },
			}
			withConsumerAfter(t, cfg, func(tr *fixture) { tr.delayUntil(time.Now().Add(tc.failedAt), time.Now().Add(tc.notBefore)) }, func(tr *fixture) {
				if tr.advance(tc.runs - time.Second); attempt.Load() != 0 {
					tr.Errorf("it ran before %v", tc.runs)
				}
				if tr.advance(2 * time.Second); attempt.Load() != 2 {
					tr.Errorf("attempt %d after %v, want 2", attempt.Load(), tc.runs)
				}
			})
		})
	}
}

func TestNotBefore_from_a_producer_delays_no_attempt(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{Policy: shortPolicy(), Handler: func(context.Context, *holdfast.Message) error { return context.DeadlineExceeded }}
	withConsumer(t, cfg, func(tr *fixture) {
		m := &broker.Message{Headers: map[string]any{"x-holdfast-not-before": "9999-01-01T00:00:00Z"}}
		(&broker.Capture{ID: "a", Attempt: 1, Origin: broker.Origin{Queue: queue}}).Each(func(name string, v any) { m.Headers[name] = v })
		if err := tr.broker.Publish(tr.Context(), broker.Target{Queue: queue}, m); err != nil {
			tr.Error(err)
		}
		if tr.advance(2 * time.Second); len(tr.parked()) != 1 {
			tr.Errorf("%+v", tr.consumer.Books())
		}
	})
}
