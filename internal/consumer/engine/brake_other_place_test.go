package engine_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/store"
)

// After a rename, the inbox keeps every message that the old queue has handled. The new ones must go on.
func TestBrake_does_not_count_messages_that_the_inbox_keeps(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		err    error
		isKept bool
	}{
		"in Go":          {holdfast.Hold(store.ErrOtherPlace), true},
		"in SQL":         {fmt.Errorf("500: ERROR: %v. Inbox 'shop' has it", store.ErrOtherPlace), true}, //nolint:errorlint // only the text arrives
		"any other hold": {holdfast.Hold(errors.New("the tariffs are missing")), false},
	} {
		for kind, opts := range brokerKinds {
			t.Run(name+", "+kind, func(t *testing.T) { keepMany(t, c.err, c.isKept, opts) })
		}
	}
}

func keepMany(t *testing.T, err error, isKept bool, opts []membroker.Option) {
	cfg := new(verdictHandler).config() // a brake of the user's, which counts even poison
	cfg.Policy.Laps = 2
	var calls atomic.Int64
	cfg.Handler = func(_ context.Context, m *holdfast.Message) error {
		if calls.Add(1); string(m.Body) == "good" {
			return nil
		}
		return err
	}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publishMany(200, "old")
		tr.advance(time.Hour)
		if braked := tr.count(holdfast.EventBraked) > 0; braked == isKept {
			tr.Fatalf("braked: %t, books: %+v", braked, tr.consumer.Books())
		}
		if !isKept {
			return
		}
		tr.publishMany(10, "good")
		tr.advance(time.Second)
		if b := tr.consumer.Books(); b.Done != 10 || b.Held != 400 || b.Parked != 200 || calls.Load() != 610 {
			tr.Errorf("%d calls, books: %+v", calls.Load(), b)
		}
	}, opts...)
}
