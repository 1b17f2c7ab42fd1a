package engine_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

func TestAnOutageShowsTheErrorOfTheHealthCheck(t *testing.T) {
	t.Parallel()
	f := fleet{answer: failsUntil(time.Hour, errors.New("out of range")), healthy: unhealthyUntil(time.Hour)}
	f.run(t, func() {
		f.send(1, noTenant)
		f.advance(time.Second)
		if shown := f.consumer.Health().Outage; !strings.Contains(shown, "out of range") || !strings.Contains(shown, errDatabaseDown.Error()) {
			t.Errorf("the health shows %q", shown)
		}
	})
}

func TestAnOutageShowsNoCredentialOfTheHealthCheck(t *testing.T) {
	t.Parallel()
	f := fleet{answer: failsUntil(time.Hour, errDatabaseDown), healthy: func(time.Duration) error { return errors.New("host=db password=hunter2") }}
	f.run(t, func() {
		f.advance(time.Minute)
		if shown := f.consumer.Health().Outage; !strings.HasSuffix(shown, "host=db password=xxxxx") {
			t.Errorf("the health shows %q", shown)
		}
	})
}

func TestARateLimitAsksNoHealthCheck(t *testing.T) {
	t.Parallel()
	f := fleet{answer: failsUntil(time.Hour, holdfast.Busy(errors.New("slow down"), time.Minute)), healthy: unhealthyUntil(time.Hour)}
	f.run(t, func() {
		f.send(1, noTenant)
		f.advance(time.Second)
		if shown := f.consumer.Health().Outage; shown != "" {
			t.Errorf("it has begun an outage: %s", shown)
		}
	})
}

// The pass of a slow check is trusted for long, so that bad messages do not each wait for it.
func TestASlowCheckHidesAnOutageNoLongerThanItTakes(t *testing.T) {
	t.Parallel()
	const takes = 6 * time.Second
	var down atomic.Bool
	check := func(ctx context.Context) error {
		select {
		case <-time.After(takes):
		case <-ctx.Done():
			return ctx.Err()
		}
		if down.Load() {
			return errDatabaseDown
		}
		return nil
	}
	withConsumer(t, holdfast.ConsumerConfig{Handler: failWith(holdfast.Retry), HealthCheck: check, Concurrency: 4}, func(tr *fixture) {
		tr.advance(time.Minute)
		tr.publish("bad")
		tr.advance(takes)
		down.Store(true)
		for range takes/time.Second + 2 {
			tr.publish("good")
			tr.advance(time.Second)
		}
		if tr.consumer.Health().Outage == "" {
			tr.Errorf("no outage has begun: %+v", tr.consumer.Books())
		}
	})
}
