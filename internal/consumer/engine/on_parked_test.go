package engine_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

var errUnknownCard = errors.New("unknown card")

func parksAllButGood(_ context.Context, m *holdfast.Message) error {
	if m.ID == "good" {
		return nil
	}
	return holdfast.Park(errUnknownCard)
}

func TestOnParked_runs_for_every_parked_message_through_a_stop(t *testing.T) {
	t.Parallel()
	eachKindOfHandler(t, func(t *testing.T, with dispatcherOption) {
		const messages = 2000
		var calls atomic.Int64
		cfg := holdfast.ConsumerConfig{Handler: parksAllButGood}
		cfg.OnParked = func(ctx context.Context, _ *holdfast.Message, _ holdfast.Reason, _ error) error {
			if wait.Sleep(ctx, 5*time.Second) {
				calls.Add(1)
			}
			return ctx.Err()
		}
		withConsumer(t, with(cfg), func(tr *fixture) {
			for i := range messages {
				tr.publish(fmt.Sprint(i))
			}
			tr.advance(7 * time.Second)
			err := tr.consumer.Stop(tr.Context())
			if parked := len(tr.parked()); err != nil || parked == 0 || parked == messages || calls.Load() != int64(parked) {
				tr.Errorf("%d calls for %d parked messages: %v", calls.Load(), parked, err)
			}
		})
	})
}

func TestOnParked_gets_the_message_and_its_failures_are_reported(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		hook            func() error
		calls, warnings int
	}{
		"success":  {func() error { return nil }, 1, 0},
		"an error": {func() error { return errDatabaseDown }, 3, 1},
		"a panic":  {func() error { panic(errDatabaseDown) }, 3, 1},
		"goexit":   {func() error { runtime.Goexit(); return nil }, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			var log callLog
			cfg := holdfast.ConsumerConfig{Handler: parksAllButGood}
			cfg.OnParked = func(_ context.Context, m *holdfast.Message, reason holdfast.Reason, err error) error {
				log.add(fmt.Sprintf("%s, %s, %v", m.Body, reason, err))
				return c.hook()
			}
			withConsumer(t, cfg, func(tr *fixture) {
				tr.publish("bad", "good")
				tr.advance(time.Minute)
				log.want(tr, strings.Join(slices.Repeat([]string{"bad, verdict, unknown card"}, c.calls), " "))
				if b := tr.consumer.Books(); b.Parked != 1 || b.Done != 1 || tr.count(holdfast.EventWarning) != c.warnings {
					tr.Errorf("%d warnings: %+v", tr.count(holdfast.EventWarning), b)
				}
			})
		})
	}
}

func TestOnParked_that_outlasts_the_grace_period_fails_the_stop(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{Handler: parksAllButGood}
	cfg.OnParked = func(context.Context, *holdfast.Message, holdfast.Reason, error) error {
		<-time.After(time.Hour)
		return nil
	}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish("bad")
		tr.advance(time.Second)
		tr.cancel()
		if err := <-tr.ended; err == nil || !strings.Contains(err.Error(), "1 calls of OnParked") {
			tr.Errorf("got %v", err)
		}
		tr.ended <- nil // for the fixture
		tr.advance(time.Hour)
	})
}
