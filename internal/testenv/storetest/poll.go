package storetest

// These cases check [store.Outbox.Look], the poll by which a relay (the worker that publishes an outbox) finds work in
// the lanes, or partitions, that it has leased. A poll returns places: a [store.Place] is the rows of one destination
// in one lane. r.claim polls before it claims, whereas r.claimWith does not.

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var pollCases = []testCase{
	{name: "names_the_places_that_have_rows", run: pollReportsPlaces},
	{name: "names_no_place_whose_rows_wait", run: pollHeldBack},
	{name: "tells_a_new_holder_of_everything", run: pollNewLease},
	{name: "tells_of_what_is_new", run: pollNewRows},
	{name: "finds_what_is_committed_late_before_what_came_after_it", rowLocks: true, run: pollLateCommit},
	{name: "finds_what_somebody_changed_by_hand", run: pollManualChange},
	{name: "opens_no_row_of_a_lane_that_is_lost", run: pollWithoutLease},
}

// polledPlaces returns the places that a poll reports, sorted by lane.
func polledPlaces(r *fakeRelay) []store.Place {
	r.Helper()
	places := r.poll().Places
	slices.SortFunc(places, func(a, b store.Place) int { return a.Lane - b.Lane })
	return slices.Compact(places)
}

func pollReportsPlaces(fx *fixture) {
	r := fx.relayHolding(lane1, lane2, lane3, lane4)
	equal(fx, "places of an empty outbox", len(r.poll().Places), 0)
	fx.add(entryFor(lane2, "a"), entryFor(lane2, "a"), entryFor(lane3, "b"), entryFor(lane9, "a"))
	equalSlices(fx, "places", polledPlaces(r), []store.Place{{Destination: "a", Lane: lane2}, {Destination: "b", Lane: lane3}})
	r.publish(lane2)
	for _, p := range r.poll().Places {
		equal(fx, "destination after the other is empty", p.Destination, "b")
	}
}

// pollHeldBack has one row that is not due yet, one that waits for a retry, and one that is claimed.
func pollHeldBack(fx *fixture) {
	future := newEntry(lane1)
	future.NotBefore = time.Now().Add(time.Hour)
	fx.add(future, newEntry(lane2), newEntry(lane3))
	r := fx.relayHolding(lane1, lane2, lane3)
	r.retryAfter(r.claim(lane2)[0], time.Hour)
	r.claim(lane3)
	equal(fx, "places", len(r.poll().Places), 0)
}

// pollNewLease checks that a new holder hears of rows that were already reported to the previous one.
func pollNewLease(fx *fixture) {
	fx.add(newEntry(lane4))
	first := fx.relayHolding(lane4)
	for range 3 {
		first.poll()
	}
	equalSlices(fx, "places of who takes the lane", polledPlaces(fx.relayHolding(lane4)), []store.Place{{Destination: "orders", Lane: lane4}})
	fx.must(first.store.Yield(fx.ctx(), first.id, nil, keepRelay))
}

func pollNewRows(fx *fixture) {
	r := fx.relayHolding(lane4)
	r.poll()
	id := fx.add(newEntry(lane4))
	equal(fx, "places", len(r.poll().Places), 1)
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), id)
	equal(fx, "places after the claim", len(r.poll().Places), 0)
}

// pollLateCommit checks that rows are not missed if their transaction draws its sequence numbers early, and commits
// after many later rows were published. In a busy lane, a claim must find the late row without a poll. In a lane that
// has become idle, it must be claimed after some polls.
//
// Each phase lasts more than a second. That is how often PostgreSQL's store advances the position at which its claims
// begin to search.
func pollLateCommit(fx *fixture) {
	r := fx.relayHolding(lane4, lane5)
	late := []store.Entry{keyedEntry(lane4, "k"), keyedEntry(lane5, "k")}
	next := []store.Entry{keyedEntry(lane4, "k"), keyedEntry(lane5, "k")}
	tx := fx.begin()
	fx.must(tx.AddOutbox(fx.ctx(), late))
	publishOthersFor := func(d time.Duration, lanes ...int) {
		end := time.Now().Add(d)
		fx.eventually("others have been published for a while", func() bool {
			for _, lane := range lanes {
				fx.add(newEntry(lane))
				equal(fx, "rows published", len(r.publish(lane)), 1)
			}
			return time.Now().After(end)
		})
	}
	publishOthersFor(1500*time.Millisecond, lane4, lane5)
	publishOthersFor(1500*time.Millisecond, lane4) // lane 5 becomes idle
	fx.must(tx.Commit(fx.ctx()))
	fx.add(next...)
	equalSlices(fx, "claimed before a look", rowIDs(r.claimWith(r.claimRequest(lane4))), []string{late[0].ID, next[0].ID})
	end := time.Now().Add(1100 * time.Millisecond)
	fx.eventually("looks have seen that it ended", func() bool { r.poll(); return time.Now().After(end) })
	equalSlices(fx, "claimed after them", rowIDs(r.claimWith(r.claimRequest(lane5))), []string{late[1].ID, next[1].ID})
}

func pollManualChange(fx *fixture) {
	ids := fx.add(newEntry(lane4))
	r := fx.relayHolding(lane4)
	r.publish(lane4)
	fx.place.Reset(fx.T, ids[0])
	fx.eventually("it is published again", func() bool { return len(r.publish(lane4)) == 1 })
}

// pollWithoutLease checks that a poll by a lane's former holder does not make rows claimable that an operator has
// retried. The new holder's claims have moved past the first of those rows, so it would not learn that this row may be
// claimed again.
func pollWithoutLease(fx *fixture) {
	ids := fx.add(keyedEntry(lane4, "waits"), keyedEntry(lane4, "k"))[1:] // ids has only the rows of key "k"
	former := fx.relayHolding(lane4)
	r := fx.relayHolding(lane4)
	r.retryAfter(r.claim(lane4)[0], time.Hour)
	r.record(store.Outcome{ID: ids[0], State: store.Failed})
	r.claim(lane4)
	ids = append(ids, fx.add(keyedEntry(lane4, "k"))...)
	r.record(store.Outcome{ID: r.claim(lane4)[0].ID, State: store.Failed})
	equal(fx, "rows armed again", fx.rearm(store.Filter{}), 2) // an operator retries both failed rows
	former.store = fx.open()
	former.poll()
	var got []string
	fx.eventually("the key goes on", func() bool {
		got = rowIDs(r.claim(lane4))
		return len(got) > 0
	})
	equalSlices(fx, "claimed", got, ids)
}
