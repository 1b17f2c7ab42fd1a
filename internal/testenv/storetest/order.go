package storetest

// These cases check that outbox rows with the same ordering key and destination are claimed in order. A row "holds" its
// key while the later rows of that key must wait for it. It does so, for example, while it waits for a retry, while it
// is locked, or if it has failed with [store.Outcome].Holds. An operator can retry a failed row (rearm), or let the
// rows behind it go on without it (release).
//
// r is a relay, the worker that claims and publishes the rows of a lane, which is a partition of the outbox. All cases
// use one lane, lane4, and fx.relayHolding returns a relay that has its lease. r.claim polls and claims a whole lane,
// whereas r.claimWith makes exactly one claim, without a poll. r.record writes the outcomes of claimed rows. In those,
// Confirmed: firstKeyBit says that the broker has confirmed the row's one routing key.

import (
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// A case with rowLocks runs only on a database that locks single rows, and one with wholeLocks only where a writer
// locks everything.
var orderCases = []testCase{
	{name: "a_wait_holds_its_key_and_nobody_else", run: waitHoldsKey},
	{name: "a_wait_without_a_key_holds_nobody", run: waitWithoutKey},
	{name: "after_the_wait_the_key_goes_on_in_order", run: waitEnds},
	{name: "a_long_queue_behind_a_wait_starves_nobody", run: waitStarvesNobody},
	{name: "what_goes_back_unpublished_stays_behind_a_wait", run: backBehindWait},
	{name: "a_row_of_the_future_holds_nobody", run: futureHoldsNobody},
	{name: "a_failed_row_holds_nobody", run: failedHoldsNobody},
	{name: "a_failed_row_that_holds_stops_its_key_until_it_is_published", run: failedHoldsKey},
	{name: "rows_that_are_armed_again_keep_the_order_of_their_key", run: rearmedInOrder},
	{name: "a_row_that_holds_overtakes_no_earlier_one", run: holderOvertakesNobody},
	{name: "a_released_row_stops_its_key_no_more", run: releaseEnds},
	{name: "a_released_row_lets_its_key_go_on_in_order", run: releaseInOrder},
	{name: "a_locked_row_holds_its_key_and_nobody_else", rowLocks: true, run: lockHoldsKey},
	{name: "a_long_queue_behind_a_locked_row_starves_nobody", rowLocks: true, run: lockStarvesNobody},
	{name: "a_locked_row_is_claimed_when_it_is_free", rowLocks: true, run: lockEnds},
	{name: "a_claim_waits_for_who_writes", wholeLocks: true, run: claimWaits},
}

// retryAfter records that the broker has refused a claimed row, which must wait for d before its retry.
func (r *fakeRelay) retryAfter(row store.Row, d time.Duration) {
	r.Helper()
	o := store.Outcome{ID: row.ID, State: store.Pending, Class: store.ClassRefused, Error: "full", Refused: true, Wait: d}
	equalSlices(r.fixture, "recorded", r.record(o), []string{row.ID})
}

func waitHoldsKey(fx *fixture) {
	fx.add(keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	r.retryAfter(r.claim(lane4)[0], time.Hour)
	sameKey := keyedEntry(lane4, "k")
	otherKey := keyedEntry(lane4, "other")
	noKey := newEntry(lane4)
	otherDestination := keyedEntry(lane4, "k")
	otherDestination.Destination = "elsewhere"
	fx.add(sameKey, otherKey, noKey, otherDestination)
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), []string{otherKey.ID, noKey.ID, otherDestination.ID})
	equal(fx, "state of the row of the same key", fx.row(sameKey.ID).State, store.Pending)
}

func waitWithoutKey(fx *fixture) {
	fx.add(newEntry(lane4))
	r := fx.relayHolding(lane4)
	r.retryAfter(r.claim(lane4)[0], time.Hour)
	ids := fx.add(newEntry(lane4), keyedEntry(lane4, "k"))
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), ids)
}

// waitEnds checks that the row that has waited is claimed alone, and the later rows only once it is published. Until
// then it still holds its key.
func waitEnds(fx *fixture) {
	ids := fx.add(keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	ids = append(ids, fx.add(keyedEntry(lane4, "k"), keyedEntry(lane4, "k"))...)
	first := r.claimRequest(lane4)
	first.Limit = 1
	r.retryAfter(r.claimWith(first)[0], time.Second)
	var got []string
	fx.eventually("the row is claimed", func() bool {
		got = rowIDs(r.claim(lane4))
		return len(got) > 0
	})
	equalSlices(fx, "claimed first", got, ids[:1])
	equal(fx, "claimed meanwhile", len(r.claim(lane4)), 0)
	r.record(store.Outcome{ID: ids[0], State: store.Published, Confirmed: firstKeyBit})
	equalSlices(fx, "claimed then", rowIDs(r.claim(lane4)), ids[1:])
}

// waitStarvesNobody checks that a claim finds a free row behind more held rows than its limit.
func waitStarvesNobody(fx *fixture) {
	fx.add(keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	r.retryAfter(r.claim(lane4)[0], time.Hour)
	held := newEntries(300, lane4) // many more than the limit below
	for i := range held {
		held[i].OrderingKey = "k"
	}
	fx.add(held...)
	free := fx.add(keyedEntry(lane4, "free"))
	c := r.claimRequest(lane4)
	c.Limit = 10
	equalSlices(fx, "claimed", rowIDs(r.claimWith(c)), free)
}

// backBehindWait checks that claimed rows which go back unpublished stay behind an earlier row that waits for a retry.
//
// If a relay dies after a claim, nobody knows whether its rows were published. A row with Leave then fails, and if the
// claim was Strict, it holds its key. This case uses both options, to check that they do not let the later rows pass
// the first.
func backBehindWait(fx *fixture) {
	rows := []store.Entry{keyedEntry(lane4, "k"), keyedEntry(lane4, "k"), keyedEntry(lane4, "k")}
	for i := range rows {
		rows[i].Leave = true
	}
	ids := fx.add(rows...)
	r := fx.relayHolding(lane4)
	strict := r.claimRequest(lane4)
	strict.Strict = true
	claimed := r.claimWith(strict)
	equalSlices(fx, "claimed", rowIDs(claimed), ids)
	r.retryAfter(claimed[0], time.Hour)
	// They go back unpublished.
	r.record(store.Outcome{ID: ids[1], State: store.Pending}, store.Outcome{ID: ids[2], State: store.Pending})
	r.poll()
	equalSlices(fx, "claimed past the one that waits", rowIDs(r.claimWith(strict)), nil)
}

// futureHoldsNobody checks that a row which is scheduled for later, unlike one that waits for a retry, does not hold
// its key.
func futureHoldsNobody(fx *fixture) {
	future := keyedEntry(lane4, "k")
	future.NotBefore = time.Now().Add(time.Hour)
	ids := fx.add(future, keyedEntry(lane4, "k"))
	equalSlices(fx, "claimed", rowIDs(fx.relayHolding(lane4).claim(lane4)), ids[1:])
}

func failedHoldsNobody(fx *fixture) {
	fx.add(keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	r.failRows(lane4, store.ClassUnrouted) // without Holds
	ids := fx.add(keyedEntry(lane4, "k"))
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), ids)
}

// blockedKey adds two rows with one key, and fails the first so that it holds the second. It checks that another key
// goes on.
func blockedKey(fx *fixture) (ids []string, r *fakeRelay) {
	fx.Helper()
	ids = fx.add(keyedEntry(lane4, "k"), keyedEntry(lane4, "k"))
	r = fx.relayHolding(lane4)
	c := r.claimRequest(lane4)
	c.Limit = 1
	r.claimWith(c)
	r.record(store.Outcome{ID: ids[0], State: store.Failed, Class: store.ClassInvalid, Error: "too large", Holds: true})
	other := fx.add(keyedEntry(lane4, "other"))
	equalSlices(fx, "claimed of other keys", rowIDs(r.claim(lane4)), other)
	return ids, r
}

// failedHoldsKey checks that the second row waits until the first is retried and published.
func failedHoldsKey(fx *fixture) {
	ids, r := blockedKey(fx)
	equal(fx, "rows that were armed again", fx.rearm(store.Filter{IDs: ids}), 1) // only the first has failed
	var got []string
	fx.eventually("it is claimed", func() bool {
		got = rowIDs(r.claim(lane4))
		return len(got) > 0
	})
	equalSlices(fx, "claimed", got, ids[:1])
	r.record(store.Outcome{ID: ids[0], State: store.Published, Confirmed: firstKeyBit})
	equalSlices(fx, "claimed then", rowIDs(r.claim(lane4)), ids[1:])
}

// rearmedInOrder checks that retried rows keep their order if every row of a key has failed and holds it. That happens
// when a relay dies after a strict claim of rows with Leave: nobody knows whether the rows were published
// (ClassUnknown).
func rearmedInOrder(fx *fixture) {
	ids := fx.add(keyedEntry(lane4, "k"), keyedEntry(lane4, "k"), keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	for _, row := range r.claim(lane4) {
		r.record(store.Outcome{ID: row.ID, State: store.Failed, Holds: true, Class: store.ClassUnknown})
	}
	equal(fx, "rows that were armed again", fx.rearm(store.Filter{IDs: ids[:2]}), 2) // the third stays failed
	first := r.claimRequest(lane4)
	first.Limit = 1
	var got []store.Row
	fx.eventually("the first is claimed", func() bool {
		r.poll()
		got = r.claimWith(first)
		return len(got) > 0
	})
	equalSlices(fx, "claimed", rowIDs(got), ids[:1])
	r.retryAfter(got[0], time.Hour)
	equalSlices(fx, "claimed past the one that waits", rowIDs(r.claim(lane4)), nil)
}

// holderOvertakesNobody checks that two retried rows which hold their key do not overtake an earlier row that went back
// unpublished.
func holderOvertakesNobody(fx *fixture) {
	ids := fx.add(keyedEntry(lane4, "k"), keyedEntry(lane4, "k"), keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), ids)
	for _, id := range ids[1:] {
		r.record(store.Outcome{ID: id, State: store.Failed, Holds: true, Class: store.ClassUnknown})
	}
	// The first is still claimed, not failed.
	equal(fx, "rows that were armed again", fx.rearm(store.Filter{IDs: ids}), 2)
	r.record(store.Outcome{ID: ids[0], State: store.Pending})
	var got []string
	fx.eventually("all are published", func() bool {
		for _, row := range r.claim(lane4) {
			// record returns the ids that it has written.
			got = append(got, r.record(store.Outcome{ID: row.ID, State: store.Published, Confirmed: firstKeyBit})...)
		}
		return len(got) == len(ids)
	})
	equalSlices(fx, "published", got, ids)
}

func releaseEnds(fx *fixture) {
	ids, r := blockedKey(fx)
	for _, want := range []int{1, 0} { // a second release finds nothing
		n, err := fx.store.Release(fx.ctx(), store.Filter{IDs: ids}) // it counts the failed rows that held their key
		fx.must(err)
		equal(fx, "rows that were released", n, want)
	}
	var got []string
	fx.eventually("the row behind it is claimed", func() bool {
		got = rowIDs(r.claim(lane4))
		return len(got) > 0
	})
	equalSlices(fx, "claimed", got, ids[1:])
	equal(fx, "state of the first", fx.row(ids[0]).State, store.Failed)
}

// releaseInOrder checks that a key goes on in order after its first row was refused, has failed, and is released.
// Between those steps other rows are published for a while. A store may meanwhile advance the position at which its
// claims begin to search, as PostgreSQL's does, but must still find the key's rows.
func releaseInOrder(fx *fixture) {
	ids := fx.add(keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	r.retryAfter(r.claim(lane4)[0], 2*time.Second)
	ids = append(ids, fx.add(keyedEntry(lane4, "k"))...)
	// publishOthers claims only rows that were never refused, so it leaves the first row alone, which holds the second.
	publishOthers := func() {
		end := time.Now().Add(2200 * time.Millisecond) // longer than the retry's wait; PostgreSQL advances once a second
		fx.eventually("others have gone on for a while", func() bool {
			fx.add(newEntry(lane4))
			r.poll()
			for _, row := range r.claimWith(r.claimRequest(lane4)) {
				r.record(store.Outcome{ID: row.ID, State: store.Published, Confirmed: firstKeyBit})
			}
			return time.Now().After(end)
		})
	}
	publishOthers()
	refused := r.claimRequest(lane4)
	refused.Refused = true // asks for refused rows instead of new ones
	fx.eventually("the first is claimed again", func() bool { r.poll(); return len(r.claimWith(refused)) > 0 })
	r.record(store.Outcome{ID: ids[0], State: store.Failed, Class: store.ClassInvalid, Error: "too large", Holds: true})
	publishOthers()
	n, err := fx.store.Release(fx.ctx(), store.Filter{IDs: ids[:1]})
	fx.must(err)
	equal(fx, "rows that were released", n, 1)
	ids = append(ids, fx.add(keyedEntry(lane4, "k"))...)
	// The row that was held, and then the new one.
	equalSlices(fx, "claimed", rowIDs(r.claimWith(r.claimRequest(lane4))), ids[1:])
}

func lockHoldsKey(fx *fixture) {
	locked, behind, free := keyedEntry(lane4, "k"), keyedEntry(lane4, "k"), keyedEntry(lane4, "free")
	noKey := newEntry(lane4)
	fx.add(locked, behind, free, noKey)
	unlock := fx.place.LockRow(fx.T, locked.ID)
	defer unlock()
	r := fx.relayHolding(lane4)
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), []string{free.ID, noKey.ID})
	equal(fx, "state of the row behind", fx.row(behind.ID).State, store.Pending)
}

// lockStarvesNobody checks that a claim finds free rows behind more held rows than its limit. The first "hot" row is
// locked, and holds the others. The second row of key "a", free[3], is locked too, which must not hold back its first.
func lockStarvesNobody(fx *fixture) {
	hot := newEntries(300, lane4)
	for i := range hot {
		hot[i].OrderingKey = "hot"
	}
	fx.add(hot...)
	free := fx.add(keyedEntry(lane4, "a"), newEntry(lane4), keyedEntry(lane4, "b"), keyedEntry(lane4, "a"), newEntry(lane4))
	defer fx.place.LockRow(fx.T, hot[0].ID)() // locks now, and unlocks at the end
	defer fx.place.LockRow(fx.T, free[3])()
	r := fx.relayHolding(lane4)
	c := r.claimRequest(lane4)
	c.Limit = 3
	r.poll()
	equalSlices(fx, "claimed", rowIDs(r.claimWith(c)), free[:3])
	few := r.claimWith(c)
	equalSlices(fx, "claimed then", rowIDs(few), free[4:])
	// The claim took fewer rows than its limit, which would normally mean that the lane is empty. But rows remain
	// behind the locks.
	equal(fx, "there may be more", few[0].More, true)
	equalSlices(fx, "claimed at last", rowIDs(r.claimWith(c)), nil)
}

func lockEnds(fx *fixture) {
	ids := fx.add(keyedEntry(lane4, "k"), keyedEntry(lane4, "k"))
	unlock := sync.OnceFunc(fx.place.LockRow(fx.T, ids[0]))
	defer unlock()
	r := fx.relayHolding(lane4)
	equal(fx, "claimed while it is locked", len(r.claim(lane4)), 0)
	unlock()
	equalSlices(fx, "claimed", rowIDs(r.claim(lane4)), ids)
}

// claimWaits checks that, where a writer locks the whole database, a claim waits for the writer and then sees its rows.
func claimWaits(fx *fixture) {
	ids := fx.add(keyedEntry(lane4, "k"))
	r := fx.relayHolding(lane4)
	tx := fx.begin()
	next := keyedEntry(lane4, "k")
	fx.must(tx.AddOutbox(fx.ctx(), []store.Entry{next}))
	type claimed struct {
		rows []store.Row
		err  error
	}
	results, ctx := make(chan claimed, 1), fx.ctx()
	go func() {
		rows, err := r.store.Claim(ctx, r.claimRequest(lane4))
		results <- claimed{rows, err}
	}()
	expectNoResult(fx, "the claim", results) // it must still be waiting
	fx.must(tx.Commit(fx.ctx()))
	got := receive(fx, "the claim", results)
	fx.must(got.err)
	equalSlices(fx, "claimed", rowIDs(got.rows), append(ids, next.ID))
}
