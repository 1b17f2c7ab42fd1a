package gcppubsub

import (
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// A machine whose clock is an hour off gives nobody a hold that is an hour longer or
// shorter, once it has seen a message.
func TestClock_follows_the_service(t *testing.T) {
	t.Parallel()
	message := func(id string, at time.Time) *pubsubpb.PubsubMessage {
		return &pubsubpb.PubsubMessage{MessageId: id, PublishTime: timestamppb.New(at)}
	}
	near := func(c *serverClock, want time.Time) bool { return c.now().Sub(want).Abs() < 10*time.Second }
	for _, off := range []time.Duration{-time.Hour, 0, time.Hour} {
		service := time.Now().Add(off)
		c := newServerClock()
		c.recordPublish(message("own", time.Time{}))
		c.observe(message("other", service.Add(-2*time.Hour)))
		c.observe(message("own", service))
		if !near(c, service) {
			t.Errorf("%v off: it is %v late", off, service.Sub(c.now()))
		}
	}
	c := newServerClock()
	c.observe(message("other", time.Now().Add(time.Hour)))
	if !near(c, time.Now().Add(time.Hour)) {
		t.Error("it runs behind a message")
	}
}

func TestDueAt_is_reckoned_from_the_publication(t *testing.T) {
	t.Parallel()
	at := time.Unix(1_700_000_000, 0).UTC()
	m := &pubsubpb.PubsubMessage{PublishTime: timestamppb.New(at), Attributes: map[string]string{attrWait: "1500"}}
	if due := dueAt(m); !due.Equal(at.Add(1500 * time.Millisecond)) {
		t.Errorf("it is due at %v", due)
	}
}
