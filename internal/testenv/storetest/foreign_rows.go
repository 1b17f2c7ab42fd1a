package storetest

// These cases check how a store copes with "foreign" outbox rows, which no version of it would write: see
// [Place].Foreign.

import (
	"github.com/holdfast-mq/holdfast/store"
)

var foreignCases = []testCase{
	{name: "a_foreign_row_stops_no_other", run: foreignStopsNobody},
	{name: "a_foreign_row_is_seen", run: foreignSeen},
}

// foreignStopsNobody checks that the rows before and after foreign ones are published, and that polling, pruning and
// retrying failed rows still work.
func foreignStopsNobody(fx *fixture) {
	first := fx.add(keyedEntry(lane5, "k"))
	fx.place.Foreign(fx.T, lane5)
	ids := append(first, fx.add(keyedEntry(lane5, "k"), newEntry(lane5))...)
	r := fx.relayHolding(lane5)
	published := map[string]bool{}
	for _, row := range r.publish(lane5) {
		published[row.ID] = true
	}
	for _, id := range ids {
		equal(fx, "published", published[id], true)
		equal(fx, "state", fx.row(id).State, store.Published)
	}
	equal(fx, "places", len(r.poll().Places), 0)
	_, err := fx.store.Prune(fx.ctx(), anyAge, ampleLimit, func([]store.Row) error { return nil })
	fx.must(err)
	fx.rearm(store.Filter{})
}

// foreignSeen checks that an operator can list and count foreign rows.
func foreignSeen(fx *fixture) {
	n := fx.place.Foreign(fx.T, lane5)
	equal(fx, "listed", len(fx.listIDs(store.Filter{})), n)
	count := 0
	for _, g := range fx.groups() {
		count += g.Count
	}
	equal(fx, "counted", count, n)
}
