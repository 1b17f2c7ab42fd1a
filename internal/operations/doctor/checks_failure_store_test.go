package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// drain lets a healthy failure store empty a queue.
func drain(f *Facts, name string) *FailureFacts {
	f.RabbitMQ.Exchanges = append(f.RabbitMQ.Exchanges, management.Exchange{VHost: "/", Name: topology.DrainMark(name).Name, Type: "fanout", Durable: true, Internal: true})
	q := named(f.RabbitMQ, name)
	q.Consumers, q.Totals.Acked, q.Messages, q.Unacked = 1, 100, 5, 5
	f.Failures = &FailureFacts{Name: "db", SQLite: true, Status: failures.Status{
		At: now, Served: true, Places: []failures.Place{{Broker: "default", Queue: name, Drained: true}},
	}}
	return f.Failures
}

func storedFor(d time.Duration) []failures.Backlog {
	return []failures.Backlog{{Broker: "default", Place: "orders.parked", Queue: "orders", Waiting: 2, Oldest: now.Add(-d)}}
}

func TestADrainedQueue(t *testing.T) {
	const month = 30 * 24 * time.Hour
	for name, c := range map[string]struct {
		change func(*Facts)
		want   string
	}{
		"with a batch under way":       {func(*Facts) {}, ""},
		"with a backlog":               {func(f *Facts) { named(f.RabbitMQ, "orders.parked").Ready = 5 }, "HF027"},
		"without the store":            {func(f *Facts) { f.Failures, f.Store.Inboxes[0].Oldest = nil, month }, "blind"},
		"with another store":           {func(f *Facts) { f.Failures.Places = nil }, "blind"},
		"and an inbox that forgets":    {func(f *Facts) { f.Failures.Backlogs = storedFor(month) }, "HF110 HF142"},
		"and an inbox that remembers":  {func(f *Facts) { f.Failures.Backlogs, f.Store.Inboxes[0].Oldest = storedFor(month), month }, "HF142"},
		"whose rows were deleted":      {func(f *Facts) { f.Failures.Differences = []string{"one is missing"} }, "HF140"},
		"that nobody serves":           {func(f *Facts) { f.Failures.Served, f.Failures.Places[0].Drained = false, false }, "HF141"},
		"that is no longer configured": {func(f *Facts) { f.Failures.Places[0].Drained = false }, "HF141"},
		"whose messages expire":        {func(f *Facts) { f.Failures.Expiring = 1 }, "HF142"},
		"that has left another broker": {func(f *Facts) {
			f.Failures.Places = append(f.Failures.Places, failures.Place{Broker: "old", Queue: "orders.parked"})
		}, ""},
		"whose messages get no group": {func(f *Facts) {
			f.Failures.Books, f.Failures.UnreadSince = failures.Books{Arrived: 1, Unread: 1}, now.Add(-time.Hour)
		}, "HF141"},
	} {
		f := healthyFacts()
		drain(f, "orders.parked")
		c.change(f)
		r := Examine(f)
		var got []string
		for _, found := range r.Findings {
			got = append(got, found.ID)
		}
		if strings.Join(got, " ")+strings.Repeat("blind", len(r.Blind)) != c.want {
			t.Errorf("%s: %+v %q, want %q", name, r.Findings, r.Blind, c.want)
		}
	}
}

func TestTheFailureStoreIsNoService(t *testing.T) {
	f := healthyFacts()
	q := queue(f.RabbitMQ, "leftovers", nil)
	drain(f, q.Name)
	q.Ready = 5
	if found := checkOf("HF027").run(f); f.RoleOf(q) != RoleDead || len(found) != 1 {
		t.Errorf("role %s, %+v", f.RoleOf(q), found)
	}
}
