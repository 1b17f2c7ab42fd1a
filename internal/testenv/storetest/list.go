package storetest

// These cases check [store.Outbox.List], with which an operator finds outbox rows.

import (
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var listCases = []testCase{
	{name: "each_filter_selects", run: listFilters},
	{name: "filters_are_all_to_hold", run: listTogether},
	{name: "pages_follow_each_other", run: listPages},
	{name: "an_id_that_is_no_id_is_not_found", run: listNoID},
}

// listIDs returns the ids of the rows that a filter selects.
func (fx *fixture) listIDs(f store.Filter) []string {
	fx.Helper()
	rows, err := fx.store.List(fx.ctx(), f)
	fx.must(err)
	return rowIDs(rows)
}

// rowsInEveryState adds four rows, and returns their ids in this order: published and failed, for destination "a", and
// then publishing and pending, for "b". r is the relay that has claimed the first three.
func rowsInEveryState(fx *fixture) (ids []string, r *fakeRelay) {
	fx.Helper()
	r = fx.relayHolding(lane5)
	ids = append(ids, fx.add(entryFor(lane5, "a"))...)
	r.publish(lane5)
	ids = append(ids, fx.add(entryFor(lane5, "a"))...)
	r.failRows(lane5, store.ClassMissing)
	ids = append(ids, fx.add(entryFor(lane5, "b"))...)
	r.claim(lane5)
	last := entryFor(lane5, "b")
	last.Type = "order.paid.v1"
	return append(ids, fx.add(last)...), r
}

func listFilters(fx *fixture) {
	ids, _ := rowsInEveryState(fx)
	fx.place.Backdate(fx.T, Created, ids[1], time.Hour) // the only old row
	equalSlices(fx, "all", fx.listIDs(store.Filter{}), ids)
	equalSlices(fx, "by id", fx.listIDs(store.Filter{IDs: []string{ids[3], newID(), ids[0]}}), []string{ids[0], ids[3]})
	equalSlices(fx, "by state", fx.listIDs(store.Filter{State: store.Failed}), ids[1:2])
	equalSlices(fx, "by destination", fx.listIDs(store.Filter{Destination: "b"}), ids[2:])
	equalSlices(fx, "by class", fx.listIDs(store.Filter{Class: store.ClassMissing}), ids[1:2])
	equalSlices(fx, "by type", fx.listIDs(store.Filter{Type: "order.paid.v1"}), ids[3:])
	equalSlices(fx, "by age", fx.listIDs(store.Filter{Before: time.Minute}), ids[1:2])
	equalSlices(fx, "by something that is not there", fx.listIDs(store.Filter{Destination: "c"}), nil)
	nameless := fx.add(entryFor(lane5, ""))
	equalSlices(fx, "without a destination", fx.listIDs(store.Filter{NoDestination: true}), nameless)
}

func listTogether(fx *fixture) {
	ids, _ := rowsInEveryState(fx)
	equalSlices(fx, "two filters", fx.listIDs(store.Filter{Destination: "b", State: store.Pending}), ids[3:])
	equalSlices(fx, "two that contradict", fx.listIDs(store.Filter{IDs: ids[:1], State: store.Pending}), nil)
}

func listPages(fx *fixture) {
	ids := fx.add(newEntries(5, lane5)...)
	var got []string
	f := store.Filter{Limit: 2}
	for range 3 {
		rows, err := fx.store.List(fx.ctx(), f)
		fx.must(err)
		got = append(got, rowIDs(rows)...)
		f.After = rows[len(rows)-1].Seq
	}
	equalSlices(fx, "all pages", got, ids)
	equal(fx, "after the last", len(fx.listIDs(f)), 0)
}

func listNoID(fx *fixture) {
	fx.add(newEntry(lane5))
	for _, id := range []string{newID(), "", "order-1", "'; --", "\x00"} {
		_, err := fx.store.Row(fx.ctx(), id)
		fx.wantError(err, store.ErrNotFound)
		equal(fx, "listed", len(fx.listIDs(store.Filter{IDs: []string{id}})), 0)
	}
}
