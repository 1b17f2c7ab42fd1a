package app

import (
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestQueueWatch_tells_a_deleted_queue_from_one_that_it_cannot_see(t *testing.T) {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("orders")
	if err := b.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{}); err != nil {
		t.Fatal(err)
	}
	facts := &doctor.Facts{RabbitMQ: &management.Snapshot{Queues: []management.Queue{
		{VHost: "/", Name: "down", State: "down"},
		{VHost: "/", Name: "expiring", State: "running", Ready: 7, Arguments: management.Arguments{"x-expires": int64(60000)}},
	}}}
	current := console.Look{Facts: facts}
	outdated := console.Look{Facts: facts, Err: errors.New("no answer")}
	for i, c := range []struct {
		queue   string
		look    console.Look
		ready   int64
		trouble incident.Trouble
	}{
		{"orders", console.Look{}, 1, ""},
		{"deleted", current, incident.Unknown, incident.Deleted},
		{"deleted", outdated, incident.Unknown, incident.Missing},
		{"deleted", console.Look{}, incident.Unknown, incident.Missing},
		{"down", current, incident.Unknown, incident.Missing},
		{"expiring", current, 7, ""},
		{"expiring", outdated, incident.Unknown, ""},
	} {
		c.look.VHost = "/"
		c.look.Sources = []string{c.queue}
		w := newQueueWatch(console.Broker{Name: "main", Driver: b})
		got := w.poll(t.Context(), c.look, storedOn("main", queuestate.Directory{}, []incident.Source{{Broker: "main", Queue: c.queue}, {Broker: "other", Queue: "x"}}))
		if len(got) != 1 || got[0].Ready != c.ready || got[0].Trouble != c.trouble {
			t.Errorf("case %d: %+v, want %d ready", i, got, c.ready)
		}
	}
}

func TestQueueWatch_notices_new_dead_letters_between_two_incomplete_lists(t *testing.T) {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	b.DeclareQueue("orders-dlq")
	finder := &queueFinder{driver: b}
	finder.neighbours = []*queueFinder{finder}
	finder.latest.Store(&foundQueues{left: []queues.FailureQueue{{Name: "orders-dlq"}}, err: errors.New("no permission to list functions")})
	w := newQueueWatch(console.Broker{Name: "main", Driver: b})
	w.onlyWatches = true
	w.failureSources = func() failureSources { return failureSources{deadLetterQueues: []string{"orders-dlq"}} }
	list := func() incident.Listing {
		finder.recount(t.Context())
		return w.listing(console.Look{Untaken: finder.current().untaken, Unlisted: finder.current().err})
	}
	list()
	if err := b.Publish(t.Context(), broker.Target{Queue: "orders-dlq"}, &broker.Message{}); err != nil {
		t.Fatal(err)
	}
	if l := list(); len(l.Untaken) != 1 || l.Old["orders-dlq"] != 0 {
		t.Errorf("%+v", l)
	}
}
