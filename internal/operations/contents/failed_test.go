package contents

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestFailed(t *testing.T) {
	for name, c := range map[string]struct {
		place Place
		want  string
	}{
		"empty":                                {Place{}, "0"},
		"a dead-letter queue needs no read":    {Place{Failed: 2, Unread: 5}, "7"},
		"a shared one may have others":         {Place{Unread: 5, MayBeTooHigh: true}, "at most 5"},
		"a filter has not seen the rest":       {Place{Failed: 2, Unread: 5, IsFiltered: true}, "at least 2"},
		"only live work":                       {Place{Live: 432, IsDoubtful: true}, "0"},
		"live work, and more behind it":        {Place{Live: 432, Unread: 70, IsDoubtful: true}, "?"},
		"live work among failures":             {Place{Failed: 3, Live: 1, Unread: 70, IsDoubtful: true}, "at least 3"},
		"a doubtful queue that nobody read":    {Place{Unread: 432, IsDoubtful: true}, "?"},
		"a doubtful queue with only failures":  {Place{Failed: 3, Unread: 4, IsDoubtful: true}, "at most 7"},
		"letters without an origin stay apart": {Place{Failed: 6, Unassigned: 3}, "6"},
		"but they prevent an all-clear":        {Place{Unassigned: 3}, "?"},
	} {
		if got := Failed(c.place).FailedText(); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestCount_takes_no_unread_message_of_a_doubtful_queue_for_failed(t *testing.T) {
	d, counter := newBug()
	d.queues["orders.failed"] = messagesAt(1, 432)
	l := placesOfOrders[0]
	l.Queues = append([]queues.FailureQueue{{Name: "orders.failed", Role: queues.RoleDead, Evidence: queues.EvidenceName}}, l.Queues...)
	if got := counter.Count(t.Context(), []queues.Listing{l}, nil)[0].Failed().FailedText(); got != "at least 86" {
		t.Error(got)
	}
}

func stateOf(queue string) *queuestate.Status {
	return &queuestate.Status{Source: incident.Source{Broker: "main", Queue: queue}, FailedParts: queuestate.FailedParts{Listed: true}}
}

func TestKept_counts_a_letter_without_an_origin_only_for_its_owner(t *testing.T) {
	var k Kept
	for _, b := range []Backlog{
		{Place: "orders.dlq", Waiting: 25, Owner: "orders"},
		{Place: "orders.parked", Queue: "orders", Waiting: 2},
		{Place: "graveyard", Queue: "pay", Waiting: 6},
		{Place: "graveyard", Waiting: 3},
		{Place: "events-dlt", Queue: "events", Waiting: 4},
		{Place: "events-dlt", Waiting: 1, Owner: "events"},
	} {
		b.Broker = "main"
		k.Add(b)
	}
	k.Add(Backlog{Broker: "other", Place: "orders.dlq", Waiting: 1000, Owner: "orders"})
	ofTwoGroups := stateOf("events/billing")
	ofTwoGroups.FailedParts.HasOtherGroups = true
	for s, want := range map[*queuestate.Status]string{
		stateOf("orders"):         "27 []",
		stateOf("pay"):            "6 [3 more in graveyard do not name their queue]",
		stateOf("events/billing"): "5 []",
		ofTwoGroups:               "? [4 more in events-dlt do not name their group 1 more in events-dlt does not name its queue]",
		stateOf("bills"):          "0 []",
	} {
		k.Count(s)
		if got := fmt.Sprint(s.FailedText(), " ", s.Unnamed); got != want {
			t.Errorf("%s has %s, want %s", s.Queue, got, want)
		}
	}
	if got := k.Total([]*queuestate.Status{stateOf("pay")}, nil, false).FailedText(); got != "1,041" {
		t.Errorf("%s in all", got)
	}
}

func TestKept_counts_no_live_work_that_a_copy_has_left_out(t *testing.T) {
	s := stateOf("payments")
	s.DeadLetterQueues = []string{"payments.failed"}
	s.FailedParts.OnBroker = map[string]queuestate.DeadLetterCount{"payments.failed": {Messages: 434, MayBeLive: true}}
	place := incident.Source{Broker: "main", Queue: "payments.failed"}
	k := Kept{Copies: map[incident.Source]Copy{place: {Live: 432, ReadAt: time.Now()}}}
	k.Add(Backlog{Broker: "main", Place: place.Queue, Queue: "payments", Waiting: 2})
	k.Count(s)
	if total := k.Total([]*queuestate.Status{s}, nil, false); s.FailedText() != "2" || total != s.FailedCount {
		t.Errorf("%s, and %s in all", s.FailedText(), total.FailedText())
	}
}
