package storetest

// These cases check [store.Outbox.Claim], by which a relay (the worker that publishes an outbox) takes pending rows.
// The rows are partitioned into lanes, and a relay may claim only in the lanes that it has leased. Each lease has a
// fencing token, a number that grows whenever a relay takes the lane.
//
// In the cases, r is a [fakeRelay], and fx.relayHolding starts one that takes the given lanes from whoever holds them.
// r.poll asks the store which places may have rows: a [store.Place] is the rows of one destination in one lane. r.claim
// polls and claims in all places of a lane. r.claimWith makes exactly one call, with a request such as that from
// r.claimRequest: for one lane's rows for "orders", the destination of newEntry. r.record stores the outcomes of
// claimed rows. A row that the broker has refused can become pending again, to be claimed after a wait.

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var claimCases = []testCase{
	{name: "returns_the_rows_of_its_lane_in_order", run: claimInOrder},
	{name: "moves_them_to_publishing", run: claimMoves},
	{name: "takes_no_more_than_the_limit", run: claimLimit},
	{name: "ends_when_its_payloads_weigh_enough", run: claimBytes},
	{name: "takes_nothing_twice", run: claimTwice},
	{name: "takes_the_rows_of_its_destination_alone", run: claimDestination},
	{name: "takes_of_several_lanes_at_once", run: claimLanes},
	{name: "takes_what_was_refused_apart_and_seldom_refused_rows_first", run: claimRefused},
	{name: "waits_for_not_before", run: claimNotBefore},
	{name: "takes_neither_published_nor_failed_rows", run: claimEnded},
	{name: "takes_nothing_without_the_lease", run: claimWithoutLease},
	{name: "does_not_see_what_is_not_committed", run: claimUncommitted},
}

// claimInOrder interleaves the rows of three lanes. Within a lane, they have one ordering key, and Seq is their order.
func claimInOrder(fx *fixture) {
	var byLane [3][]string
	for range 20 {
		for lane := range byLane {
			byLane[lane] = append(byLane[lane], fx.add(keyedEntry(lane, "k"))...)
		}
	}
	r := fx.relayHolding(lane0, lane1, lane2)
	for lane, ids := range byLane {
		rows := r.claim(lane)
		equalSlices(fx, "claimed", rowIDs(rows), ids)
		for i := 1; i < len(rows); i++ {
			if rows[i].Seq <= rows[i-1].Seq {
				fx.Fatalf("seq %d after %d", rows[i].Seq, rows[i-1].Seq)
			}
		}
	}
}

// claimMoves checks that both the returned row and the stored one show the claim.
func claimMoves(fx *fixture) {
	id := fx.add(newEntry(lane4))[0]
	r := fx.relayHolding(lane4)
	for what, row := range map[string]store.Row{"claimed": r.claim(lane4)[0], "stored": fx.row(id)} {
		fx.Log(what)
		equal(fx, "state", row.State, store.Publishing)
		equal(fx, "relay", row.Relay, r.id)
		equal(fx, "token", row.Token, r.held[lane4].Token)
		equal(fx, "unknowns", row.Unknowns, 0) // publications whose outcome is unknown
		if row.PublishingSince.Before(row.CreatedAt) {
			fx.Fatalf("publishing since %v, created at %v", row.PublishingSince, row.CreatedAt)
		}
	}
}

func claimLimit(fx *fixture) {
	ids := fx.add(newEntries(5, lane4)...)
	r := fx.relayHolding(lane4)
	c := r.claimRequest(lane4)
	c.Limit = 2
	equalSlices(fx, "the first", rowIDs(r.claimWith(c)), ids[:2])
	equalSlices(fx, "the next", rowIDs(r.claimWith(c)), ids[2:4])
	equalSlices(fx, "the last", rowIDs(r.claimWith(c)), ids[4:])
	equalSlices(fx, "no more", rowIDs(r.claimWith(c)), nil)
}

// claimBytes checks that the byte limit covers all lanes together, and that a single larger row is still claimed. It
// then checks the same for rows that the broker has refused.
func claimBytes(fx *fixture) {
	all := []store.Entry{keyedEntry(lane4, "k"), keyedEntry(lane4, "k"), keyedEntry(lane4, "k"), keyedEntry(lane4, "k"), newEntry(lane5)}
	for i, size := range []int{10, 10, 1000, 10, 10} {
		all[i].Payload = make([]byte, size)
	}
	ids := fx.add(all...)
	r := fx.relayHolding(lane4, lane5)
	c := r.claimRequest(lane4)
	c.Leases = append(c.Leases, r.claimRequest(lane5).Leases...)
	c.Bytes = 15 // a claim ends with the row that reaches the limit: 10+10, then 1000, then 10+10
	equalSlices(fx, "the first", rowIDs(r.claimWith(c)), ids[:2])
	equalSlices(fx, "the next", rowIDs(r.claimWith(c)), ids[2:3])
	equalSlices(fx, "the last", rowIDs(r.claimWith(c)), ids[3:])
	refused := make([]store.Outcome, len(ids))
	for i, id := range ids {
		refused[i] = store.Outcome{ID: id, State: store.Pending, Refused: true, Wait: time.Microsecond}
	}
	r.record(refused...)
	c.Refused = true // asks for refused rows instead of new ones
	var claimSizes []int
	fx.eventually("all are claimed again", func() bool {
		r.poll() // a store may need a poll to notice that a row's wait is over
		if rows := r.claimWith(c); len(rows) > 0 {
			claimSizes = append(claimSizes, len(rows))
		}
		return len(claimSizes) == 3
	})
	equalSlices(fx, "claimed of what was refused", claimSizes, []int{2, 1, 2})
}

func claimTwice(fx *fixture) {
	fx.add(newEntries(5, lane4)...)
	r := fx.relayHolding(lane4)
	equal(fx, "claimed", len(r.claim(lane4)), 5)
	equal(fx, "claimed again under the same lease", len(r.claim(lane4)), 0)
}

func claimDestination(fx *fixture) {
	ids := fx.add(entryFor(lane4, "a"), entryFor(lane4, "b"), entryFor(lane4, "c"), entryFor(lane4, "a"))
	r := fx.relayHolding(lane4)
	equalSlices(fx, "claimed of b", rowIDs(r.claimWith(r.claimRequestFor("b", lane4))), ids[1:2])
	equalSlices(fx, "claimed of a", rowIDs(r.claimWith(r.claimRequestFor("a", lane4))), []string{ids[0], ids[3]})
}

// claimLanes checks that the row limit is per lane, and that a lost lane does not prevent claims in the
// others.
func claimLanes(fx *fixture) {
	ids := fx.add(newEntry(lane1), newEntry(lane2), newEntry(lane1), newEntry(lane2), newEntry(lane3))
	r := fx.relayHolding(lane1, lane2, lane3)
	c := r.claimRequest(lane1)
	c.Leases = append(c.Leases, r.claimRequest(lane2).Leases[0], r.claimRequest(lane3).Leases[0])
	c.Limit = 1
	fx.relayHolding(lane3)                                      // another relay takes this lane away
	equalSlices(fx, "claimed", rowIDs(r.claimWith(c)), ids[:2]) // the first row of lane 1, and that of lane 2
}

// claimRefused checks that rows which the broker has refused are claimed apart from new ones, and those with the fewest
// refusals first.
func claimRefused(fx *fixture) {
	ids := fx.add(newEntries(3, lane4)...)
	r := fx.relayHolding(lane4)
	// refuse records a refusal for claimed rows, and waits until a poll shows refused rows that may be claimed.
	refuse := func(ids ...string) {
		var refused []store.Outcome
		for _, id := range ids {
			refused = append(refused, store.Outcome{ID: id, State: store.Pending, Refused: true, Wait: time.Microsecond})
		}
		r.record(refused...) // together, so that all are due when one is
		refusedRows := store.Place{Destination: "orders", Lane: lane4, Refused: true}
		fx.eventually("it may be tried again", func() bool { return slices.Contains(r.poll().Places, refusedRows) })
	}
	r.claim(lane4)
	refuse(ids...)
	c := r.claimRequest(lane4)
	c.Refused = true
	c.Limit = 1
	equalSlices(fx, "claimed of what was refused", rowIDs(r.claimWith(c)), ids[:1])
	refuse(ids[0]) // the oldest row now has two refusals, and so comes after the others
	fresh := fx.add(newEntry(lane4))
	equalSlices(fx, "claimed of what was not", rowIDs(r.claimWith(r.claimRequest(lane4))), fresh)
	c.Limit = 2
	equalSlices(fx, "claimed of what was refused", rowIDs(r.claimWith(c)), ids[1:])
	// The other two rows may have ended the wait in refuse(ids[0]). That row's own microsecond may not be over yet on a
	// clock that counts milliseconds, as SQLite's does.
	var last []store.Row
	fx.eventually("the row that was refused twice is claimed", func() bool {
		r.poll() // a store may need a poll to notice that a row is due
		last = r.claimWith(c)
		return len(last) > 0
	})
	equalSlices(fx, "claimed then", rowIDs(last), ids[:1])
}

// claimNotBefore checks that no row is claimed before its NotBefore, and that a row in the future blocks no other.
func claimNotBefore(fx *fixture) {
	past, soon, far := newEntry(lane4), newEntry(lane4), newEntry(lane4)
	past.NotBefore = time.Now().Add(-time.Hour)
	soon.NotBefore = time.Now().Add(2 * time.Second)
	far.NotBefore = time.Now().Add(time.Hour)
	fx.add(far, soon, past)
	r := fx.relayHolding(lane4)
	var got []string
	fx.eventually("both that may be published are claimed", func() bool {
		for _, row := range r.claim(lane4) {
			if row.NotBefore.After(row.PublishingSince) {
				fx.Fatalf("claimed at %v, which is before %v", row.PublishingSince, row.NotBefore)
			}
			got = append(got, row.ID)
		}
		return len(got) >= 2
	})
	equal(fx, "state of the one of the future", fx.row(far.ID).State, store.Pending)
}

// claimEnded checks that neither the relay itself nor its successor claims a row that has ended.
func claimEnded(fx *fixture) {
	r := fx.relayHolding(lane4)
	fx.add(newEntry(lane4))
	r.publish(lane4) // claims the row, and records it as published
	fx.add(newEntry(lane4))
	r.failRows(lane4, store.ClassMissing) // claims it, and records that its destination does not exist
	equal(fx, "claimed", len(r.claim(lane4)), 0)
	next := fx.newRelay(fx.open())
	next.take(lane4)
	equal(fx, "claimed under the next lease", len(next.claim(lane4)), 0)
}

// claimWithoutLease checks that a relay without the lease claims nothing, even with the holder's fencing token.
func claimWithoutLease(fx *fixture) {
	id := fx.add(newEntry(lane4))[0]
	r := fx.newRelay(fx.store)
	equal(fx, "claimed", len(r.claim(lane4)), 0)
	other := fx.relayHolding(lane4)
	stolen := other.claimRequest(lane4)
	stolen.Leases[0].Relay = r.id
	equal(fx, "claimed with another's token", len(r.claimWith(stolen)), 0)
	equal(fx, "state", fx.row(id).State, store.Pending)
}

// claimUncommitted checks that a poll does not report an uncommitted row, and that the row is not missed after its
// commit.
func claimUncommitted(fx *fixture) {
	r := fx.relayHolding(lane4)
	first, second := newEntry(lane4), newEntry(lane4)
	tx := fx.begin()
	fx.must(tx.AddOutbox(fx.ctx(), []store.Entry{first}))
	equal(fx, "places", len(r.poll().Places), 0)
	fx.must(tx.Commit(fx.ctx()))
	fx.add(second)
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), []string{first.ID, second.ID})
}
