package engine

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/consumer/slots"
)

// The broker takes a message away, and its handler ends before anybody can look at it. What
// runs beside it says nothing of the broker's timeout.
func TestTimeoutsDoNotAdaptToAQuickHandler(t *testing.T) {
	t.Parallel()
	for ran, learns := range map[time.Duration]bool{time.Second: false, time.Hour: true} {
		c := newTestConsumer(membroker.New(), Config{Policy: Policy{Timeout: 24 * time.Hour}, Concurrency: 1})
		c.timeouts.longestSettled.Store(int64(time.Minute))
		synctest.Test(t, func(*testing.T) { adaptAfter(c, ran) })
		if learned := c.handlerTimeout() < 24*time.Hour; learned != learns {
			t.Errorf("after %v a handler gets %v", ran, c.handlerTimeout())
		}
	}
}

// A queue that is deleted, declared again and filled at once can look like a timeout. A limit learned
// from that would fail every message.
func TestAnImplausibleTimeoutIsIgnoredOnce(t *testing.T) {
	t.Parallel()
	c := newTestConsumer(membroker.New(), Config{Policy: Policy{Timeout: 24 * time.Hour}, Concurrency: 1})
	c.timeouts.longestSettled.Store(int64(time.Hour))
	for before, learns := range []bool{false, true} {
		synctest.Test(t, func(*testing.T) { adaptAfter(c, 50*time.Minute) })
		if learned := c.handlerTimeout() < 24*time.Hour; learned != learns {
			t.Errorf("after %d timeouts a handler gets %v", before+1, c.handlerTimeout())
		}
	}
}

func TestALoweredTimeoutSaysWhy(t *testing.T) {
	t.Parallel()
	for learned, lowered := range map[time.Duration]bool{0: false, time.Second: true, time.Hour: false} {
		var slot handlerSlot
		ctx := slot.Context(t.Context())
		slot.Begin(&job{}, slots.Call{Timeout: time.Minute})
		slot.CheckTimeout(time.Now().Add(time.Minute), learned)
		if cause := context.Cause(ctx); cause == nil || errors.Is(cause, handlercall.ErrTimeoutLowered) != lowered {
			t.Errorf("with a limit of %v: %v", learned, cause)
		}
	}
}

func TestABatchEndsInTimeForItsHealthyMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := membroker.New()
		defer b.Close()
		b.DeclareQueue("orders")
		for _, id := range []string{"a", "slow", "b", "c"} {
			if err := b.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{ID: id}); err != nil {
				t.Fatal(err)
			}
		}
		c := newTestConsumer(b, Config{Policy: Policy{Ladder: []time.Duration{}, Timeout: time.Minute}, Concurrency: 1, Batch: BatchConfig{
			Size: 100, Wait: batching.DefaultWait,
			Handler: func(ctx context.Context, batch []*broker.Message) error {
				if slices.ContainsFunc(batch, func(m *broker.Message) bool { return m.ID == "slow" }) {
					<-ctx.Done()
				}
				return ctx.Err()
			},
		}})
		c.timeouts.maxAttempt.Store(int64(30 * time.Second))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		if err := c.Run(ctx); err != nil {
			t.Fatal(err)
		}
		if got := c.Books(); got.Done != 3 || got.Parked != 1 || got.Held != 0 {
			t.Errorf("%+v", got)
		}
	})
}

// adaptAfter has the broker take a message back from a handler that has run for so long.
func adaptAfter(c *Consumer, ran time.Duration) {
	slot := c.slots.List()[0]
	*slot = handlerSlot{} // its timer belongs to one bubble
	slot.Begin(&job{}, slots.Call{Timeout: c.cfg.Policy.Timeout})
	time.Sleep(ran)
	c.adaptTimeouts()
}
