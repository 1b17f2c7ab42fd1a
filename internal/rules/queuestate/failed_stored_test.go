package queuestate

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/incident"
)

func TestStored_counts_letters_that_name_no_queue_for_the_owner_of_their_place(t *testing.T) {
	on := func(queue string) incident.Source { return incident.Source{Broker: "main", Queue: queue} }
	var s Stored
	s.Add(on(""), "orders.dlq", 25)
	s.Add(on("orders"), "orders.parked", 2)
	s.Add(on("pay"), "graveyard", 6)
	s.Add(on(""), "graveyard", 3)
	s.Add(on("mail"), "shared", 1)
	s.Add(on("pay"), "shared", 10)
	s.Add(on(""), "shared", 100)
	s.Add(on("events"), "events-dlt", 4)
	s.Add(on(""), "events-dlt", 1)
	s.Add(incident.Source{Broker: "other"}, "orders.dlq", 1000)
	for queue, want := range map[string]int64{"orders": 27, "pay": 19, "mail": 1, "events/billing": 5, "bills": 0} {
		if got := s.Of(on(queue)); got != want {
			t.Errorf("%s has %d, want %d", queue, got, want)
		}
	}
}
