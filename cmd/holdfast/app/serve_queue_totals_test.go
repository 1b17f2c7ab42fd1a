package app

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

func lookAtRabbitMQ(all ...management.Queue) console.Look {
	for i := range all {
		all[i].VHost = "/"
		all[i].State = "running"
		all[i].Type = "quorum"
	}
	snapshot := &management.Snapshot{AskedAt: time.Now(), Queues: all, Overview: management.Overview{RatesMode: "basic"}}
	return console.Look{VHost: "/", Facts: &doctor.Facts{RabbitMQ: snapshot}}
}

func TestQueueWatch_counts_the_queues_that_expire_into_a_source(t *testing.T) {
	type counts struct{ copies, delayed, retrying, aside, overdue int64 }
	for name, want := range map[string]counts{
		"orders.retry":               {copies: 40, retrying: 5, overdue: 3},
		"orders.scheduled":           {delayed: 40, overdue: 3},
		"holdfast.retry.1000.orders": {copies: 40, aside: 5, overdue: 3},
	} {
		look := lookAtRabbitMQ(management.Queue{Name: "orders", Consumers: 1}, management.Queue{
			Name: name, Messages: 5, DeadLetter: 3, Totals: management.QueueTotals{Published: 40},
			Arguments: management.Arguments{"x-message-ttl": 1000.0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"},
		})
		all := watchOf(t, `default: {}`, newListingBroker(t).Broker).poll(t.Context(), look, storedQueues{})
		if namesOf(all) != "orders" {
			t.Fatalf("it watches %s", namesOf(all))
		}
		if n := all[0].Totals; (counts{n.Copies, n.Delayed, n.Retrying, n.DelayedOrHeld, n.Overdue}) != want {
			t.Errorf("%s: %+v, want %+v", name, n, want)
		}
	}
}

func TestQueueWatch_takes_no_renewed_hold_for_a_failure(t *testing.T) {
	look := lookAtRabbitMQ(
		management.Queue{Name: "orders", Consumers: 1},
		management.Queue{Name: "orders.hold", Messages: 40, Totals: management.QueueTotals{Published: 1636}},
	)
	look.Facts.RabbitMQ.Bindings = []management.Binding{{VHost: "/", Source: "holdfast", Destination: "orders.hold", Key: "orders.hold"}}
	all := watchOf(t, `default: {}`, newListingBroker(t).Broker).poll(t.Context(), look, storedQueues{})
	if n := all[0].Totals; namesOf(all) != "orders" || n.Copies != 0 || n.DelayedOrHeld != 40 {
		t.Errorf("%s: %+v", namesOf(all), n)
	}
}

func TestQueueWatch_takes_no_absent_counter_for_zero(t *testing.T) {
	for name, c := range map[string]struct {
		totals management.QueueTotals
		want   int64
	}{
		"AMQP 1.0":              {management.QueueTotals{Published: 1500}, -1},
		"a consumer that hangs": {management.QueueTotals{Delivered: 10}, 0},
		"one that works":        {management.QueueTotals{Delivered: 10, Acked: 7}, 7},
	} {
		look := lookAtRabbitMQ(management.Queue{Name: "orders", Consumers: 1, Ready: 668, Totals: c.totals})
		q := watchOf(t, `default: {}`, newListingBroker(t).Broker).poll(t.Context(), look, storedQueues{})[0]
		if q.Totals.Finished.Or(-1) != c.want || q.Ready != 668 {
			t.Errorf("%s: %d ready, %+v", name, q.Ready, q.Totals)
		}
	}
}

func TestQueueWatch_asks_over_AMQP_if_the_broker_has_no_statistics(t *testing.T) {
	look := lookAtRabbitMQ(management.Queue{Name: "orders", Ready: 5, Brief: true})
	look.Facts.RabbitMQ.Overview.StatsOff = true
	b := newListingBroker(t, "orders")
	if q := watchOf(t, `default: {}`, b).poll(t.Context(), look, storedQueues{})[0]; q.Stalled() || b.questions.Load() != 1 {
		t.Errorf("%+v after %d questions", q, b.questions.Load())
	}
}

func TestQueueWatch_keeps_a_work_queue_that_is_named_for_failures(t *testing.T) {
	look := lookAtRabbitMQ(management.Queue{Name: "client.errors", Ready: 9}, management.Queue{Name: "orders.dlq", Ready: 9})
	w := watchOf(t, `default: {queues: ["*"]}`, membroker.New())
	if got := namesOf(w.poll(t.Context(), look, storedQueues{tracked: []string{"client.errors", "orders.dlq"}})); got != "client.errors" {
		t.Errorf("it watches %q", got)
	}
}
