package app

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/telemetry"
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

func TestQueueWatch_gives_dead_letters_to_their_only_queue_or_a_state_of_their_own(t *testing.T) {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	left := []queues.FailureQueue{{Name: "refunds-dlt"}, {Name: "orders-dlt"}, {Name: "dead", Sources: []string{"mail"}}}
	for i, q := range left {
		b.DeclareQueue(q.Name)
		left[i].Evidence = queues.EvidenceRoute
	}
	finder := &queueFinder{driver: b}
	finder.neighbours = []*queueFinder{finder}
	finder.latest.Store(&foundQueues{left: left, listErr: errors.New("no permission to list functions")})
	if err := b.Publish(t.Context(), broker.Target{Queue: "dead"}, &broker.Message{}); err != nil {
		t.Fatal(err)
	}
	finder.recount(t.Context(), time.Minute)
	w := newQueueWatch(console.Broker{Name: "main", Driver: b})
	w.onlyWatches = true
	w.lastScan = finder.current
	var watched []incident.Queue
	for _, name := range []string{"refunds/pay", "orders/ship", "orders/bill", "mail"} {
		watched = append(watched, incident.Queue{Source: incident.Source{Broker: "main", Queue: name}})
	}
	listing, all := w.addDeadLetters(watched, storedQueues{deadLetterQueuesWithState: []string{"unlisted"}})
	want := []incident.FailureQueue{{Queue: "refunds-dlt", Source: "refunds/pay"}, {Queue: "orders-dlt", Source: "orders-dlt"}, {Queue: "dead", Source: "mail", Messages: 1}}
	if !slices.Equal(listing.Untaken, want) {
		t.Errorf("%+v", listing)
	}
	if added := all[len(watched):]; len(added) != 2 || added[0].Queue != "orders-dlt" || added[1].Ready != incident.Unknown {
		t.Errorf("%+v", added)
	}
}

func TestHostOfHasNoLoginAndNoParameters(t *testing.T) {
	for url, want := range map[string]string{
		"amqp://anna:s3cret@rabbit:5672/shop?heartbeat=5": "rabbit:5672/shop",
		"amqps://anna:s3cret@rabbit:5671/":                "rabbit:5671",
		"kafka://anna:s3cret@k1:9092,k2:9092?sasl=plain":  "k1:9092",
		"nats://s3cret@events:4222":                       "events:4222",
		"sqs://eu-west-1?endpoint=http://127.0.0.1:1":     "sqs eu-west-1",
	} {
		if got := hostOf(url); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// denyingBroker refuses to count one queue.
type denyingBroker struct {
	*listingBroker
	denied string
}

func (b *denyingBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if queue == b.denied {
		return broker.Depth{}, broker.ErrPermission
	}
	return b.listingBroker.Depth(ctx, queue)
}

func TestQueueWatch_reports_dead_letters_that_it_can_no_longer_count(t *testing.T) {
	b := &denyingBroker{listingBroker: newListingBroker(t, "dead")}
	finder := &queueFinder{driver: b}
	finder.neighbours = []*queueFinder{finder}
	finder.latest.Store(&foundQueues{left: []queues.FailureQueue{{Name: "dead"}}})
	w := newQueueWatch(console.Broker{Name: "main", Driver: b})
	w.lastScan = finder.current
	served := &siteBroker{ServedBroker: &ServedBroker{finder: finder, watch: w}}
	for i, step := range []struct {
		denied   string
		reported bool
	}{{"dead", false}, {"", false}, {"dead", true}, {"dead", true}, {"", false}} {
		b.denied = step.denied
		finder.recount(t.Context(), time.Minute)
		w.poll(t.Context(), console.Look{}, storedQueues{})
		later := time.Now().Add(time.Hour)
		look := telemetry.BrokerSnapshot{ExaminedAt: later}
		served.reportUnseenQueues(&look)
		if gaps := w.lastCoverage().gaps; len(gaps) > 0 != step.reported || look.ExaminedAt.Before(later) != step.reported {
			t.Errorf("count %d has the gaps %q, and was complete at %v", i, gaps, look.ExaminedAt)
		}
	}
}
