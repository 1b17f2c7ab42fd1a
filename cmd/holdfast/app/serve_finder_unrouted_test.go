package app

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestQueueWatch_names_a_retry_that_could_not_return(t *testing.T) {
	for name, c := range map[string]struct {
		isHidden      bool // by another reader
		orders, bills string
	}{
		"read":   {false, "holdfast.unrouted has retries of orders that could not return", ""},
		"hidden": {true, "holdfast.unrouted may have retries of orders that could not return", ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newListingBroker(t, "orders", "orders.parked", "bills", "holdfast.unrouted")
			if !c.isHidden {
				if err := b.Publish(t.Context(), broker.Target{Queue: "holdfast.unrouted"}, &broker.Message{}); err != nil {
					t.Fatal(err)
				}
			}
			catalog := catalogOf(b, []queues.FailureQueue{
				{Name: "orders.parked", Role: queues.RoleParked, Evidence: queues.EvidenceOurs, Counted: true},
				{Name: "holdfast.unrouted", Role: queues.RoleStrays, Evidence: queues.EvidenceOurs, Counted: true, Messages: 1},
			}, nil)
			catalog.Read = func(*broker.Stored) (bool, string) { return true, "orders" }
			f := newFinderOf(b)
			f.scan(t.Context(), catalog, time.Minute)
			w := newQueueWatch(console.Broker{Name: "main", Driver: b, Queues: []string{"orders", "bills"}})
			w.lastScan = f.current
			_, watched := w.addDeadLetters(w.poll(t.Context(), console.Look{}, storedQueues{}), storedQueues{})
			warnings := map[string]string{}
			for _, seen := range watched {
				q := queuestate.Queue{Source: seen.Source}
				q.Observe(seen, 0, time.Now())
				status, _ := q.Judge(nil, time.Now())
				warnings[seen.Queue] = strings.Join(status.Warnings, "; ")
			}
			if !strings.HasPrefix(warnings["orders"], c.orders) || warnings["bills"] != c.bills {
				t.Errorf("%q", warnings)
			}
		})
	}
}
