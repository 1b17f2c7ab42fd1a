package incident_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func TestRenameTeam_keeps_the_incident_of_a_lost_broker(t *testing.T) {
	var list incident.List
	lost := []incident.Verdict{{Source: incident.Source{Broker: "shop", Queue: "orders"}, Undecided: true, Unreachable: true}}
	now := time.Now()
	pollTwice := func(team string) {
		for range 2 {
			list.Observe(incident.Survey{}, lost, func(incident.Source) string { return team }, now)
			now = now.Add(time.Minute)
		}
	}

	pollTwice("hr")
	first := list.Entries()[0]
	id := first.ID()
	first.Tell("log", incident.Told{})
	first.Tell("log", first.Due("log")[0].Told)

	list.RenameTeam("hr", "people")
	pollTwice("people")

	all := list.Entries()
	if len(all) != 1 {
		t.Fatalf("the lost broker has %d incidents", len(all))
	}
	if e := all[0]; e.ID() != id || e.Team != "people" || len(e.Due("log")) > 0 {
		t.Errorf("the incident %s has changed, or is announced again: %+v", id, e)
	}
}
