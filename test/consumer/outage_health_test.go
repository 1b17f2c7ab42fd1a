package consumer_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

func TestAnOutageShowsTheErrorOfTheHealthCheck(t *testing.T) {
	t.Parallel()
	f := fleet{answer: failsUntil(time.Hour, errors.New("out of range")), healthy: unhealthyUntil(time.Hour)}
	f.run(t, func() {
		f.send(1, "")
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
		f.send(1, "")
		f.advance(time.Second)
		if shown := f.consumer.Health().Outage; shown != "" {
			t.Errorf("it has begun an outage: %s", shown)
		}
	})
}
