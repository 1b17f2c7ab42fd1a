package rabbitmq

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestADrainsPrefetchFollowsTheSizeOfItsMessages(t *testing.T) {
	for largest, want := range map[int]int{0: 4, 1 << 10: 1000, 1 << 20: 62, 16 << 20: 4, 512 << 20: 4} {
		if got := (&queueDrain{batchLimits: broker.Batch{Messages: 500, Bytes: 8 << 20}, largestRecent: largest}).prefetch(); got != want {
			t.Errorf("for %d bytes it is %d, not %d", largest, got, want)
		}
	}
}

// One acknowledgement covers all before it, so a message behind a forgotten one would lose that.
func TestDrainBufferDeliversNothingAfterOverflow(t *testing.T) {
	feed, body := make(chan amqp.Delivery, 21), make([]byte, 150)
	for range 20 {
		feed <- amqp.Delivery{Body: body}
	}
	feed <- amqp.Delivery{}
	close(feed)
	in := &drainBuffer{ready: make(chan bufferedMessage, 1000), maxBytes: 1280}
	in.fill(feed, func(*amqp.Delivery) *broker.Stored { return nil })
	if len(in.ready) != 8 || !in.overflowed.Load() {
		t.Errorf("%d messages are in memory, flooded %v", len(in.ready), in.overflowed.Load())
	}
}
