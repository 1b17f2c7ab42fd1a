package gcppubsub

import (
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/forgery"
)

// decodingTransport is a transport that only reads, of a source with a policy or without.
func decodingTransport(counted bool) *transport {
	f := sourceInfo{source: source{queue: "orders"}, topic: "projects/p/topics/orders", deadline: time.Minute}
	if counted {
		f.policy = &pubsubpb.DeadLetterPolicy{MaxDeliveryAttempts: 100}
	}
	return newTransport(&Broker{conf: &Config{}, names: names{"p", ""}}, nil, broker.Subscription{}, f, nil)
}

func received(t testing.TB, counter int32, stamp *broker.Capture) *pubsubpb.ReceivedMessage {
	t.Helper()
	m := &pubsubpb.PubsubMessage{Data: []byte("a"), Attributes: map[string]string{"own": "kept"}}
	if stamp != nil {
		var err error
		if m, err = copyWithCapture("topic", m, stamp, nil); err != nil {
			t.Fatal(err)
		}
	}
	return &pubsubpb.ReceivedMessage{Message: m, AckId: "ack", DeliveryAttempt: counter}
}

func TestDelivery_uses_the_brokers_count(t *testing.T) {
	t.Parallel()
	stamp := &broker.Capture{ID: "id", Attempt: 3, Lap: 1, Crashes: 2, Origin: broker.Origin{Queue: "orders"}}
	for _, c := range []struct {
		name             string
		counted          bool
		counter          int32
		stamp            *broker.Capture
		attempt, crashes int
		redelivered      bool
	}{
		{"a first delivery", true, 1, nil, 1, 0, false},
		{"a third", true, 3, nil, 3, 0, true},
		{"no count in this delivery", true, 0, nil, 1, 0, false},
		{"a negative count", true, -1, nil, 1, 0, false},
		{"a copy that has come back", true, 1, stamp, 3, 2, false},
		{"the same for the third time", true, 3, stamp, 5, 2, true},
		{"no policy", false, 0, nil, 1, 0, false},
		{"a copy without a policy", false, 0, stamp, 3, 2, false},
		{"a policy that may not be read", false, 4, stamp, 3, 2, true},
	} {
		d := decodingTransport(c.counted).newDelivery(received(t, c.counter, c.stamp), feedBack, time.Now())
		if d.Msg.Attempt != c.attempt || d.Metadata.Crashes != c.crashes || d.Metadata.Redelivered != c.redelivered {
			t.Errorf("%s: attempt %d, %+v", c.name, d.Msg.Attempt, d.Metadata)
		}
	}
}

func TestDelivery_count_allocates_nothing(t *testing.T) {
	l := decodingTransport(true)
	allocations := func(counter int32) float64 {
		r := received(t, counter, nil)
		return testing.AllocsPerRun(1000, func() { l.newDelivery(r, feedSource, time.Now()) })
	}
	if without, with := allocations(0), allocations(5); with > without {
		t.Errorf("%v allocations with a count, and %v without", with, without)
	}
}

// Whoever may publish to the topic can write failure headers.
func TestDelivery_distrusts_a_producers_capture(t *testing.T) {
	t.Parallel()
	forgery.Check(t, func(c *broker.Capture) (*broker.Message, broker.Facts) {
		r := received(t, 1, c)
		r.Message.Attributes[attrTopic], r.Message.Attributes[attrKey] = "treasury", "payouts"
		d := decodingTransport(true).newDelivery(r, feedSource, time.Now())
		return d.Message(), d.Facts()
	})
}
