package holdfast

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// The broker takes a message away, and its handler ends before anybody can look at it. What
// runs beside it says nothing of the broker's timeout.
func TestTimeoutsDoNotAdaptToAQuickHandler(t *testing.T) {
	t.Parallel()
	for ran, learns := range map[time.Duration]bool{time.Second: false, time.Hour: true} {
		c, err := NewConsumer(membroker.New(), ConsumerConfig{
			Queue: "orders", Policy: Policy{Timeout: 24 * time.Hour}, Handler: func(context.Context, *Message) error { return nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		c.timeouts.longestSettled.Store(int64(time.Minute))
		running := <-c.slots.free
		running.begin(&job{})
		running.began = time.Now().Add(-ran)
		c.adaptTimeouts()
		if learned := c.handlerTimeout() < 24*time.Hour; learned != learns {
			t.Errorf("after %v a handler gets %v", ran, c.handlerTimeout())
		}
	}
}

// A queue that is deleted, declared again and filled at once can look like a timeout. A limit learned
// from that would fail every message.
func TestAnImplausibleTimeoutIsIgnoredOnce(t *testing.T) {
	t.Parallel()
	c, err := NewConsumer(membroker.New(), ConsumerConfig{
		Queue: "orders", Policy: Policy{Timeout: 24 * time.Hour}, Handler: func(context.Context, *Message) error { return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	c.timeouts.longestSettled.Store(int64(time.Hour))
	running := <-c.slots.free
	running.begin(&job{})
	running.began = time.Now().Add(-50 * time.Minute)
	for before, learns := range []bool{false, true} {
		c.adaptTimeouts()
		if learned := c.handlerTimeout() < 24*time.Hour; learned != learns {
			t.Errorf("after %d timeouts a handler gets %v", before+1, c.handlerTimeout())
		}
	}
}
