package engine_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

func TestOnParked_gets_three_tries_within_five_seconds(t *testing.T) {
	t.Parallel()
	for failures, want := range []struct{ calls, warnings int }{{1, 0}, {2, 0}, {3, 0}, {3, 1}} {
		var calls atomic.Int64
		cfg := holdfast.ConsumerConfig{Handler: parksAllButGood}
		cfg.OnParked = func(context.Context, *holdfast.Message, holdfast.Reason, error) error {
			if calls.Add(1) <= int64(failures) {
				return errDatabaseDown
			}
			return nil
		}
		withConsumer(t, cfg, func(tr *fixture) {
			tr.publish("bad")
			for _, wait := range []time.Duration{5 * time.Second, time.Hour} {
				tr.advance(wait)
				if warnings := tr.count(holdfast.EventWarning); int(calls.Load()) != want.calls || warnings != want.warnings {
					tr.Errorf("%d failures: %d calls and %d warnings after %v", failures, calls.Load(), warnings, wait)
				}
			}
		})
	}
}

func TestOnParked_is_tried_again_during_a_stop_but_not_after_the_grace_period(t *testing.T) {
	t.Parallel()
	for grace, want := range map[time.Duration]int64{time.Minute: 3, 100 * time.Millisecond: 1} {
		var calls atomic.Int64
		cfg := holdfast.ConsumerConfig{Handler: parksAllButGood, Grace: grace}
		cfg.OnParked = func(context.Context, *holdfast.Message, holdfast.Reason, error) error {
			calls.Add(1)
			return errDatabaseDown
		}
		withConsumer(t, cfg, func(tr *fixture) {
			tr.publish("bad")
			tr.advance(100 * time.Millisecond)
			err := tr.consumer.Stop(tr.Context())
			if warnings := tr.count(holdfast.EventWarning); err != nil || calls.Load() != want || warnings != 1 {
				tr.Errorf("a grace of %v: %d calls and %d warnings: %v", grace, calls.Load(), warnings, err)
			}
		})
	}
}

func TestOnParked_that_has_used_up_its_minute_is_not_tried_again(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	cfg := holdfast.ConsumerConfig{Handler: parksAllButGood}
	cfg.OnParked = func(ctx context.Context, _ *holdfast.Message, _ holdfast.Reason, _ error) error {
		calls.Add(1)
		<-ctx.Done()
		return ctx.Err()
	}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish("bad")
		tr.advance(time.Hour)
		if warnings := tr.count(holdfast.EventWarning); calls.Load() != 1 || warnings != 1 {
			tr.Errorf("%d calls and %d warnings", calls.Load(), warnings)
		}
	})
}
