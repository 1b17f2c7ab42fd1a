package storetest

// These cases check [store.Outbox.Status], which counts outbox rows in groups: by state, destination and class of
// failure. r is a relay, the worker that claims and publishes the rows of a lane, or partition.

import (
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var statusCases = []testCase{
	{name: "an_empty_outbox_has_no_groups", run: statusEmpty},
	{name: "rows_are_counted_by_state_destination_and_class", run: statusGroups},
	{name: "failed_rows_that_hold_others_back_are_counted", run: statusHolding},
	{name: "the_oldest_is_since_it_may_be_published", run: statusOldest},
	{name: "a_publishing_row_is_as_old_as_its_claim", run: statusClaimed},
}

// groups returns the status groups. A key is a group with only its state, destination and class set.
func (fx *fixture) groups() map[store.Group]store.Group {
	fx.Helper()
	status, err := fx.store.Status(fx.ctx())
	fx.must(err)
	groups := map[store.Group]store.Group{}
	for _, g := range status.Groups {
		key := store.Group{State: g.State, Destination: g.Destination, Class: g.Class}
		if _, twice := groups[key]; twice {
			fx.Errorf("a group comes twice: %v", key)
		}
		groups[key] = g
	}
	return groups
}

func statusEmpty(fx *fixture) {
	equal(fx, "groups", len(fx.groups()), 0)
}

func statusGroups(fx *fixture) {
	r := fx.relayHolding(lane5)
	fx.add(entryFor(lane5, "a"), entryFor(lane5, "a"))
	r.publish(lane5)
	fx.add(entryFor(lane5, "a"))
	r.failRows(lane5, store.ClassMissing)
	fx.add(entryFor(lane5, "a"))
	r.failRows(lane5, store.ClassPermission)
	fx.add(entryFor(lane5, "b"))
	r.claim(lane5)
	fx.add(entryFor(lane5, "a"), entryFor(lane5, "b"), entryFor(lane5, "b"), entryFor(lane5, "b"))
	groups := fx.groups()
	equal(fx, "groups", len(groups), 6)
	for key, want := range map[store.Group]int{
		{State: store.Published, Destination: "a"}:                            2,
		{State: store.Failed, Destination: "a", Class: store.ClassMissing}:    1,
		{State: store.Failed, Destination: "a", Class: store.ClassPermission}: 1,
		{State: store.Publishing, Destination: "b"}:                           1,
		{State: store.Pending, Destination: "a"}:                              1,
		{State: store.Pending, Destination: "b"}:                              3,
	} {
		equal(fx, "count of "+string(key.State)+" "+key.Destination+" "+string(key.Class), groups[key].Count, want)
	}
}

// statusHolding fails two rows, of which one makes the later rows of its ordering key wait (Holds).
func statusHolding(fx *fixture) {
	r := fx.relayHolding(lane5)
	ids := fx.add(keyedEntry(lane5, "a"), keyedEntry(lane5, "b"))
	r.claim(lane5)
	r.record(store.Outcome{ID: ids[0], State: store.Failed, Class: store.ClassInvalid, Holds: true})
	r.record(store.Outcome{ID: ids[1], State: store.Failed, Class: store.ClassInvalid})
	for _, g := range fx.groups() {
		equal(fx, "failed rows", g.Count, 2)
		equal(fx, "of them hold others back", g.Holding, 1)
	}
}

// statusOldest checks that a pending row's age counts from its creation, or from a later NotBefore.
func statusOldest(fx *fixture) {
	early, future := entryFor(lane5, "a"), entryFor(lane5, "b")
	early.NotBefore = time.Now().Add(-2 * time.Hour)
	future.NotBefore = time.Now().Add(time.Hour)
	plain := entryFor(lane5, "c")
	dueBeforeAdded := entryFor(lane5, "d")
	dueBeforeAdded.NotBefore = time.Now().Add(-9 * time.Hour)
	ids := fx.add(early, future, plain, dueBeforeAdded, entryFor(lane5, "c"))
	for _, id := range ids[:4] {
		fx.place.Backdate(fx.T, Created, id, 5*time.Hour)
	}
	groups := fx.groups()
	for destination, want := range map[string]time.Duration{"a": 2 * time.Hour, "b": 0, "c": 5 * time.Hour, "d": 5 * time.Hour} {
		got := groups[store.Group{State: store.Pending, Destination: destination}].Oldest
		if got < want-time.Second || got > want+time.Hour {
			fx.Errorf("the oldest of %s is %v old, want %v", destination, got, want)
		}
	}
}

func statusClaimed(fx *fixture) {
	id := fx.add(entryFor(lane5, "a"))[0]
	fx.relayHolding(lane5).claim(lane5)
	fx.place.Backdate(fx.T, Created, id, 5*time.Hour)
	fx.place.Backdate(fx.T, Claimed, id, 3*time.Hour)
	got := fx.groups()[store.Group{State: store.Publishing, Destination: "a"}].Oldest
	if got < 3*time.Hour || got > 4*time.Hour {
		fx.Errorf("the oldest is %v old, want 3h", got)
	}
}
