package storetest

// These cases check how an operator sends outbox rows again: [store.Outbox.Rearm] retries failed rows, and
// [store.Outbox.Republish] repeats published ones. A row's Unknowns counts how often the broker may have stored it. If
// that is not 0, the next publication is marked as a possible duplicate. r is a relay, the worker that claims and
// publishes the rows of a lane, or partition.

import (
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var rearmCases = []testCase{
	{name: "a_failed_row_starts_over", run: rearmFailed},
	{name: "only_failed_rows_are_taken", run: rearmOnlyFailed},
	{name: "a_published_row_is_published_again_and_marked", run: republish},
	{name: "filters_and_the_limit_select", run: rearmFilters},
}

// rearm retries the failed rows that f selects, and returns how many.
func (fx *fixture) rearm(f store.Filter) int {
	fx.Helper()
	n, err := fx.store.Rearm(fx.ctx(), f)
	fx.must(err)
	return n
}

// rearmFailed checks that a retry clears a row's failure and its confirmed routing keys.
func rearmFailed(fx *fixture) {
	e := newEntry(lane5)
	e.Keys = []string{"v2", "v1"}
	fx.add(e)
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	r.record(store.Outcome{ID: e.ID, State: store.Failed, Confirmed: firstKeyBit, Refused: true, Unknown: true, Class: store.ClassRefused, Error: "full"})
	equal(fx, "rows", fx.rearm(store.Filter{IDs: []string{e.ID}}), 1)
	row := fx.row(e.ID)
	equal(fx, "state", row.State, store.Pending)
	equal(fx, "confirmed", row.Confirmed, 0)
	equal(fx, "refusals", row.Refusals, 0)
	equal(fx, "unknowns, by which a repetition is marked", row.Unknowns, 2) // one for Unknown, and one because the broker has confirmed a key
	equal(fx, "class", row.Class, store.ClassNone)
	equal(fx, "error", row.Error, "")
	fx.eventually("it is published", func() bool { return len(r.publish(lane5)) == 1 })
}

func rearmOnlyFailed(fx *fixture) {
	ids, _ := rowsInEveryState(fx) // published, failed, publishing, pending
	equal(fx, "rows", fx.rearm(store.Filter{IDs: ids}), 1)
	for i, want := range []store.State{store.Published, store.Pending, store.Publishing, store.Pending} {
		equal(fx, "state", fx.row(ids[i]).State, want)
	}
}

func rearmFilters(fx *fixture) {
	r := fx.relayHolding(lane5)
	a := fx.add(entryFor(lane5, "a"), entryFor(lane5, "a"), entryFor(lane5, "a"))
	r.failRows(lane5, store.ClassMissing)
	b := fx.add(entryFor(lane5, "b"))
	r.failRows(lane5, store.ClassRefused)
	fx.place.Backdate(fx.T, Created, a[2], time.Hour)
	equal(fx, "by age", fx.rearm(store.Filter{Before: time.Minute}), 1)
	equal(fx, "by destination and limit", fx.rearm(store.Filter{Destination: "a", Limit: 1}), 1)
	equal(fx, "state of the first", fx.row(a[0]).State, store.Pending)
	equal(fx, "by class", fx.rearm(store.Filter{Class: store.ClassRefused}), 1)
	equal(fx, "state", fx.row(b[0]).State, store.Pending)
	equal(fx, "state of the one that is left", fx.row(a[1]).State, store.Failed)
}

// republish checks that Republish takes only the published rows that match its filter and have not expired, and that it
// adds its header to rows with and without headers of their own.
func republish(fx *fixture) {
	otherType := keyedEntry(lane5, "k")
	otherType.Type = "order.paid.v1"
	expired := keyedEntry(lane5, "k")
	expired.Expires = time.Now().Add(-time.Hour)
	noHeaders, traced := keyedEntry(lane5, "k"), keyedEntry(lane5, "k")
	noHeaders.Headers = nil
	traced.Headers = map[string]string{"traceparent": "t"}
	ids := fx.add(keyedEntry(lane5, "k"), noHeaders, otherType, traced, expired)
	r := fx.relayHolding(lane5)
	r.publish(lane5)
	failed := fx.add(newEntry(lane5))
	r.failRows(lane5, store.ClassInvalid)
	fx.place.Backdate(fx.T, Created, ids[0], 2*time.Hour) // too old for the filter
	n, err := fx.store.Republish(fx.ctx(), store.Filter{Type: "order.placed.v1", Since: time.Hour})
	fx.must(err)
	equal(fx, "rows", n, 2)
	var rows []store.Row
	fx.eventually("they are claimed", func() bool {
		rows = append(rows, r.claim(lane5)...)
		return len(rows) == 2
	})
	equalSlices(fx, "claimed", rowIDs(rows), []string{ids[1], ids[3]})
	equal(fx, "unknowns, by which a repetition is marked", rows[0].Unknowns, 1)
	for _, row := range rows {
		equal(fx, "the header of a republished row", row.Headers[store.HeaderRepublished], "1")
	}
	equal(fx, "the producer's header", rows[1].Headers["traceparent"], "t")
	equal(fx, "state of a failed row", fx.row(failed[0]).State, store.Failed)
	equal(fx, "state of one that has expired", fx.row(ids[4]).State, store.Published)
}
