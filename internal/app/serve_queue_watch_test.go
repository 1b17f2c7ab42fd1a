package app

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

func TestQueueWatch_tells_a_deleted_queue_from_one_that_it_cannot_see(t *testing.T) {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("orders")
	if err := b.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{}); err != nil {
		t.Fatal(err)
	}
	facts := &doctor.Facts{RabbitMQ: &management.Snapshot{Queues: []management.Queue{
		{Name: "down", State: "down"},
		{Name: "expiring", State: "running", Ready: 7, Arguments: management.Arguments{"x-expires": int64(60000)}},
	}}}
	current := console.Look{Facts: facts}
	outdated := console.Look{Facts: facts, Err: errors.New("no answer")}
	for i, c := range []struct {
		queue string
		look  console.Look
		ready int64
	}{
		{"orders", console.Look{}, 1},
		{"deleted", current, 0},
		{"deleted", outdated, incident.Unknown},
		{"deleted", console.Look{}, incident.Unknown},
		{"down", current, incident.Unknown},
		{"expiring", current, 7},
		{"expiring", outdated, incident.Unknown},
	} {
		w := &queueWatch{Broker: console.Broker{Name: "main", Driver: b}, nextAt: map[string]time.Time{}}
		got := w.poll(t.Context(), c.look, []incident.Source{{Broker: "main", Queue: c.queue}, {Broker: "other", Queue: "x"}})
		if len(got) != 1 || got[0].Ready != c.ready {
			t.Errorf("case %d: %+v, want %d ready", i, got, c.ready)
		}
	}
}
