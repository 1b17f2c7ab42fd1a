package storetest

// These cases check what happens when a relay (the worker that publishes an outbox) dies after it has claimed rows, and
// another one takes over its lane, or partition. fx.relayHolding starts such a successor.
//
// Nobody knows whether the claimed rows were published. They are "orphans", and their Unknowns goes up by one. An
// orphan is claimed again, unless it has [store.Entry].Leave: then it fails, and is left to a person. If its claim was
// Strict, it also holds its ordering key, so that later rows with that key wait.

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var takeoverCases = []testCase{
	{name: "claims_again_what_was_never_recorded", run: takeoverReclaims},
	{name: "keeps_order_with_what_came_since", run: takeoverInOrder},
	{name: "keeps_order_with_what_somebody_has_locked", rowLocks: true, run: takeoverLocked},
	{name: "keeps_what_was_confirmed", run: takeoverConfirmed},
	{name: "fails_what_is_to_be_left_and_nothing_else", run: takeoverLeaves},
	{name: "holds_the_key_of_what_is_to_be_left", run: takeoverStrict},
	{name: "holds_no_key_that_has_waited_before", run: takeoverAfterRefusal},
	{name: "leaves_what_a_live_relay_works_on", run: takeoverLive},
	{name: "counts_each_time", run: takeoverCounts},
	{name: "is_the_same_after_a_yield", run: takeoverAfterYield},
}

// sameSet ends the case unless both have the same elements in any order.
func sameSet(fx *fixture, what string, got, want []string) {
	fx.Helper()
	equalSlices(fx, what, slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
}

func takeoverReclaims(fx *fixture) {
	ids := fx.add(newEntries(3, lane5)...)
	dead := fx.relayHolding(lane5)
	dead.claim(lane5)
	dead.record(store.Outcome{ID: ids[1], State: store.Published, Confirmed: firstKeyBit})
	next := fx.relayHolding(lane5)
	rows := next.claim(lane5)
	equalSlices(fx, "claimed", rowIDs(rows), []string{ids[0], ids[2]})
	for _, row := range append(rows, fx.row(ids[0])) {
		equal(fx, "unknowns", row.Unknowns, 1)
		equal(fx, "relay", row.Relay, next.id)
		equal(fx, "token", row.Token, next.held[lane5].Token)
	}
}

func takeoverInOrder(fx *fixture) {
	ids := fx.add(keyedEntry(lane5, "k"), keyedEntry(lane5, "k"))
	fx.relayHolding(lane5).claim(lane5)
	ids = append(ids, fx.add(keyedEntry(lane5, "k"))...)
	equalSlices(fx, "claimed", rowIDs(fx.relayHolding(lane5).claim(lane5)), ids)
}

// takeoverLocked checks that an orphan which another transaction has locked holds back its own key, and no other.
func takeoverLocked(fx *fixture) {
	ids := fx.add(keyedEntry(lane5, "k"))
	fx.relayHolding(lane5).claim(lane5)
	unlock := sync.OnceFunc(fx.place.LockRow(fx.T, ids[0]))
	defer unlock()
	free := fx.add(keyedEntry(lane5, "free"))
	ids = append(ids, fx.add(keyedEntry(lane5, "k"))...)
	next := fx.relayHolding(lane5)
	equalSlices(fx, "claimed while it is locked", rowIDs(next.claim(lane5)), free)
	unlock()
	var got []string
	fx.eventually("the key goes on", func() bool {
		got = rowIDs(next.claim(lane5))
		return len(got) > 0
	})
	equalSlices(fx, "claimed then", got, ids)
}

// takeoverConfirmed checks that an orphan keeps the bits for the routing keys that the broker has confirmed.
func takeoverConfirmed(fx *fixture) {
	e := newEntry(lane5)
	e.Keys = []string{"v2", "v1"}
	fx.add(e)
	dead := fx.relayHolding(lane5)
	dead.claim(lane5)
	dead.record(store.Outcome{ID: e.ID, State: store.Pending, Confirmed: 0b10})
	dead.claim(lane5)
	equal(fx, "confirmed", fx.relayHolding(lane5).claim(lane5)[0].Confirmed, 0b10)
}

// takeoverLeaves checks that rows with Leave and an unknown outcome fail at once, and that unclaimed rows
// are still published.
func takeoverLeaves(fx *fixture) {
	left, again, fresh := newEntry(lane5), newEntry(lane5), newEntry(lane5)
	left.Leave, fresh.Leave = true, true
	fx.add(left, again)
	equal(fx, "claimed before the crash", len(fx.relayHolding(lane5).claim(lane5)), 2)
	fx.add(fresh)
	next := fx.relayHolding(lane5)
	sameSet(fx, "rows that nobody can speak for", rowIDs(next.poll().Orphans), []string{left.ID, again.ID})
	equal(fx, "such rows at the next look", len(next.poll().Orphans), 0)
	row := fx.row(left.ID)
	equal(fx, "state", row.State, store.Failed)
	equal(fx, "class", row.Class, store.ClassUnknown)
	equal(fx, "unknowns", row.Unknowns, 1)
	if !strings.HasSuffix(row.Error, store.Doubt) || row.ErrorAt.IsZero() { // Doubt says that a person must decide
		fx.Errorf("at %v the error is %q", row.ErrorAt, row.Error)
	}
	equalSlices(fx, "claimed", rowIDs(next.claim(lane5)), []string{again.ID, fresh.ID})
}

// takeoverStrict checks that a failed orphan of a strict claim holds its key until an operator releases it.
func takeoverStrict(fx *fixture) {
	left := keyedEntry(lane5, "k")
	left.Leave = true
	fx.add(left)
	dead := fx.relayHolding(lane5)
	strict := dead.claimRequest(lane5)
	strict.Strict = true
	equal(fx, "claimed before the crash", len(dead.claimWith(strict)), 1)
	ids := fx.add(keyedEntry(lane5, "k"), keyedEntry(lane5, "another"))
	next := fx.relayHolding(lane5)
	equalSlices(fx, "claimed beside it", rowIDs(next.claim(lane5)), ids[1:])
	equal(fx, "state", fx.row(left.ID).State, store.Failed)
	n, err := fx.store.Release(fx.ctx(), store.Filter{IDs: []string{left.ID}})
	fx.must(err)
	equal(fx, "rows released", n, 1)
	fx.eventually("the one behind it is claimed", func() bool { return len(next.claim(lane5)) == 1 })
}

// takeoverAfterRefusal checks that a row which held its key while it waited for a retry stops holding it when it fails
// as an orphan. The claim is not strict.
func takeoverAfterRefusal(fx *fixture) {
	left, behind := keyedEntry(lane5, "k"), keyedEntry(lane5, "k")
	left.Leave = true
	fx.add(left)
	dead := fx.relayHolding(lane5)
	dead.retryAfter(dead.claim(lane5)[0], time.Microsecond)
	fx.add(behind)
	fx.eventually("the refused row is claimed again", func() bool { return slices.Contains(rowIDs(dead.claim(lane5)), left.ID) })
	equalSlices(fx, "claimed by the next", rowIDs(fx.relayHolding(lane5).claim(lane5)), []string{behind.ID})
	equal(fx, "state of the first", fx.row(left.ID).State, store.Failed)
}

// takeoverLive checks that the claimed rows of a relay which still holds its lane are not orphans.
func takeoverLive(fx *fixture) {
	e := newEntry(lane5)
	e.Leave = true
	fx.add(e, newEntry(lane6))
	r := fx.relayHolding(lane5)
	r.claim(lane5)
	other := fx.relayHolding(lane6)
	equal(fx, "orphans", len(r.poll().Orphans)+len(other.poll().Orphans), 0)
	equal(fx, "state", fx.row(e.ID).State, store.Publishing)
}

func takeoverCounts(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	for crashes := range 4 {
		equal(fx, "unknowns", fx.relayHolding(lane5).claim(lane5)[0].Unknowns, crashes)
	}
	equal(fx, "unknowns", fx.row(id).Unknowns, 3)
}

// takeoverAfterYield checks that claimed rows also become orphans if their relay gives up its lease itself.
func takeoverAfterYield(fx *fixture) {
	ids := fx.add(newEntry(lane5))
	a := fx.relayHolding(lane5)
	a.claim(lane5)
	fx.must(a.store.Yield(fx.ctx(), a.id, []store.Lease{a.held[lane5]}, removeRelay))
	rows := fx.relayHolding(lane5).claim(lane5)
	equalSlices(fx, "claimed", rowIDs(rows), ids)
	equal(fx, "unknowns", rows[0].Unknowns, 1)
}
