package storetest

// These cases check how relays, the workers that publish an outbox, share it. The outbox is partitioned into lanes, and
// each lane has a lease with a fencing token, which grows whenever a relay takes it. To yield a lease is to give it up.
// A beat is a relay's heartbeat. It registers the relay, and returns the "standing": all relays and leases. A relay
// claims rows before it publishes them, and then records their outcomes.
//
// fx.newRelay registers a [fakeRelay], and fx.relayHolding one that also takes the given lanes from whoever holds them.
// Its field held keeps each lease as it was taken, even after it is lost, whereas fx.currentLeases asks the store. Its
// method record returns the ids of the rows that the store has really changed. fx.open opens a second store on the same
// tables, as another process would.

import (
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var leaseCases = []testCase{
	{name: "every_lane_has_a_lease_and_nobody_has_it_at_first", run: leasesAtFirst},
	{name: "each_beat_adds_one_and_shows_all_relays", run: beats},
	{name: "the_token_grows_with_each_change_of_hands", run: tokensGrow},
	{name: "two_who_take_one_get_it_once", run: takeAtOnce},
	{name: "a_stale_view_takes_nothing", run: takeStale},
	{name: "yield_frees_what_is_still_held_and_nothing_else", run: yields},
	{name: "yield_with_gone_removes_the_relay", run: yieldsGone},
	{name: "forget_removes_who_holds_nothing", run: forgets},
	{name: "a_paused_relay_that_wakes_late_changes_nothing", run: staleLeaseIsFenced},
	{name: "a_lease_given_up_claims_and_records_nothing", run: yieldedLeaseIsFenced},
	{name: "a_new_lease_records_nothing_that_the_old_one_claimed", run: retakenLeaseIsFenced},
	{name: "a_destination_keeps_its_first_broker_until_it_is_moved", run: owners},
}

func owners(fx *fixture) {
	first, second := store.Broker{Kind: "RabbitMQ", VirtualHost: "it's {shop}"}, store.Broker{Kind: "Kafka"}
	for _, to := range []store.Broker{first, second} {
		owner, err := fx.open().Assign(fx.ctx(), "", to)
		fx.must(err)
		equal(fx, "owner", owner, first)
	}
	fx.must(fx.store.Move(fx.ctx(), "orders", first))
	fx.must(fx.store.Move(fx.ctx(), "Orders", first))
	fx.must(fx.store.Move(fx.ctx(), "orders", second))
	read, err := fx.store.Standing(fx.ctx())
	fx.must(err)
	equal(fx, "relays after a read", len(read.Relays), 0)
	id := newID()
	beaten, err := fx.store.Beat(fx.ctx(), store.Relay{ID: id, Broker: first})
	fx.must(err)
	equal(fx, "the relay's broker", mustFindRelay(fx, beaten, id).Broker, first)
	for _, standing := range []store.Standing{read, beaten} {
		equal(fx, "owners", len(standing.Owners), 3)
		equal(fx, "owner of the default exchange", standing.Owners[""], first)
		equal(fx, "owner after a move", standing.Owners["orders"], second)
	}
}

func leasesAtFirst(fx *fixture) {
	standing := fx.newRelay(fx.store).beat()
	lanes := map[int]bool{}
	for _, l := range standing.Leases {
		lanes[l.Lane] = true
		equal(fx, "who holds a lane at first", l.Relay, "")
		if l.Lane < 0 || l.Lane >= store.Lanes {
			fx.Errorf("there is a lane %d", l.Lane)
		}
	}
	equal(fx, "lanes", len(lanes), store.Lanes)
	equal(fx, "leases", len(standing.Leases), store.Lanes)
}

// beats checks that a heartbeat counts up, and updates what its relay reports: its name, its lease time, and the
// destinations to which it cannot publish (Closed).
func beats(fx *fixture) {
	other := fx.open()
	a, b := newID(), newID()
	first, err := fx.store.Beat(fx.ctx(), store.Relay{ID: a, Name: "a", Lease: time.Second})
	fx.must(err)
	_, err = other.Beat(fx.ctx(), store.Relay{ID: b, Name: "b", Lease: time.Minute})
	fx.must(err)
	closed := store.Closed{Destination: "x", State: "missing", Since: time.Unix(7, 0).UTC()} // any values
	second, err := fx.store.Beat(fx.ctx(), store.Relay{ID: a, Name: "a2", Lease: time.Hour, Closed: []store.Closed{closed}})
	fx.must(err)
	equal(fx, "relays", len(second.Relays), 2)
	aBefore, aAfter, bAfter := mustFindRelay(fx, first, a), mustFindRelay(fx, second, a), mustFindRelay(fx, second, b)
	equal(fx, "beat", aAfter.Beat, aBefore.Beat+1)
	equal(fx, "name and lease", aAfter.Name+" "+aAfter.Lease.String(), "a2 1h0m0s")
	equalSlices(fx, "closed destinations", aAfter.Closed, []store.Closed{closed})
	equal(fx, "name and lease of the other", bAfter.Name+" "+bAfter.Lease.String(), "b 1m0s")
	if aAfter.SeenAt.IsZero() || aAfter.SeenAt.Before(aBefore.SeenAt) {
		fx.Errorf("seen at %v, after %v", aAfter.SeenAt, aBefore.SeenAt)
	}
	status, err := other.Status(fx.ctx())
	fx.must(err)
	equal(fx, "beat in the status", mustFindRelay(fx, status.Standing, a).Beat, aAfter.Beat)
}

func mustFindRelay(fx *fixture, standing store.Standing, id string) store.Relay {
	fx.Helper()
	for _, r := range standing.Relays {
		if r.ID == id {
			return r
		}
	}
	fx.Fatalf("relay %s is not among %v", id, standing.Relays)
	panic("unreachable")
}

func tokensGrow(fx *fixture) {
	last := fx.currentLeases(lane5)[0].Token
	for range 3 {
		r := fx.relayHolding(lane5)
		if got := r.held[lane5].Token; got <= last {
			fx.Fatalf("token %d after %d", got, last)
		}
		last = r.held[lane5].Token
		equal(fx, "holder", fx.currentLeases(lane5)[0], store.Lease{Lane: lane5, Relay: r.id, Token: last})
	}
}

// takeAtOnce lets several relays race for all lanes, from the same snapshot of the leases.
func takeAtOnce(fx *fixture) {
	const relays = 6
	lanes := make([]int, store.Lanes)
	for i := range lanes {
		lanes[i] = i
	}
	seen := fx.currentLeases(lanes...)
	type taken struct {
		leases []store.Lease
		err    error
	}
	results := make(chan taken, relays)
	for range relays {
		r, ctx := fx.newRelay(fx.open()), fx.ctx()
		go func() {
			leases, err := r.store.Take(ctx, r.id, seen)
			results <- taken{leases, err}
		}()
	}
	timesTaken := map[int]int{} // by lane
	for range relays {
		got := receive(fx, "the taking", results)
		fx.must(got.err)
		for _, l := range got.leases {
			timesTaken[l.Lane]++
			equal(fx, "the lease", fx.currentLeases(l.Lane)[0], l)
		}
	}
	for lane := range store.Lanes {
		equal(fx, "how often a lane was taken", timesTaken[lane], 1)
	}
}

// takeStale checks that Take skips a lease that has changed since the relay's snapshot, and takes the others.
func takeStale(fx *fixture) {
	stale := fx.currentLeases(lane5, lane6)
	first := fx.relayHolding(lane5)
	second := fx.newRelay(fx.open())
	taken, err := second.store.Take(fx.ctx(), second.id, stale)
	fx.must(err)
	equal(fx, "taken", len(taken), 1)
	equal(fx, "lane taken", taken[0].Lane, lane6)
	equal(fx, "holder of the other", fx.currentLeases(lane5)[0].Relay, first.id)
	taken, err = second.store.Take(fx.ctx(), second.id, nil)
	fx.must(err)
	equal(fx, "taken of nothing", len(taken), 0)
}

// yields lets relay a give up two lanes, of which it has lost one to b. Relay a stays registered. The freed lane's
// token must not start again from 0, or a's old lease could become valid once more.
func yields(fx *fixture) {
	a := fx.relayHolding(lane5, lane6)
	b := fx.relayHolding(lane6)
	fx.must(a.store.Yield(fx.ctx(), a.id, []store.Lease{a.held[lane5], a.held[lane6]}, keepRelay))
	equal(fx, "holder of the lane given up", fx.currentLeases(lane5)[0].Relay, "")
	equal(fx, "holder of the lane lost before", fx.currentLeases(lane6)[0].Relay, b.id)
	if got := fx.currentLeases(lane5)[0].Token; got < a.held[lane5].Token {
		fx.Errorf("the token fell from %d to %d", a.held[lane5].Token, got)
	}
	mustFindRelay(fx, b.beat(), a.id)
	c := fx.relayHolding(lane5)
	if c.held[lane5].Token <= a.held[lane5].Token {
		fx.Errorf("token %d after %d", c.held[lane5].Token, a.held[lane5].Token)
	}
}

// yieldsGone checks Yield's last argument, gone, by which a relay that stops also removes itself. Only b remains.
func yieldsGone(fx *fixture) {
	a, b := fx.relayHolding(lane5), fx.newRelay(fx.store)
	fx.must(a.store.Yield(fx.ctx(), a.id, []store.Lease{a.held[lane5]}, removeRelay))
	equal(fx, "relays", len(b.beat().Relays), 1)
	equal(fx, "holder", fx.currentLeases(lane5)[0].Relay, "")
}

// forgets checks that Forget, which removes dead relays, keeps one that still holds a lease.
func forgets(fx *fixture) {
	holder, dead, alive := fx.relayHolding(lane5), fx.newRelay(fx.store), fx.newRelay(fx.store)
	fx.must(fx.store.Forget(fx.ctx(), []string{holder.id, dead.id}))
	standing := alive.beat()
	equal(fx, "relays", len(standing.Relays), 2)
	mustFindRelay(fx, standing, holder.id)
	fx.must(fx.store.Forget(fx.ctx(), nil))
	equal(fx, "relays", len(alive.beat().Relays), 2)
}

// staleLeaseIsFenced checks that a relay which lost its lane during a pause can neither record outcomes nor claim.
func staleLeaseIsFenced(fx *fixture) {
	ids := fx.add(newEntries(2, lane5)...)
	paused := fx.relayHolding(lane5)
	oneRow := paused.claimRequest(lane5)
	oneRow.Limit = 1
	equal(fx, "claimed before the pause", len(paused.claimWith(oneRow)), 1)
	next := fx.newRelay(fx.open())
	next.take(lane5)
	// The next relay gets both rows: its poll makes the row that the paused one has claimed pending again.
	equalSlices(fx, "claimed by the next", rowIDs(next.claim(lane5)), ids)
	for _, state := range []store.State{store.Published, store.Failed, store.Pending} {
		// The other fields are set so that a write would leave traces in the row.
		written := paused.record(store.Outcome{ID: ids[0], State: state, Confirmed: firstKeyBit, Class: store.ClassRefused, Error: "late", Unknown: true})
		equal(fx, "rows written late as "+string(state), len(written), 0)
	}
	fx.add(newEntry(lane5))
	equal(fx, "rows claimed late", len(paused.claim(lane5)), 0)
	row := fx.row(ids[0])
	equal(fx, "state", row.State, store.Publishing)
	equal(fx, "relay", row.Relay, next.id)
	equal(fx, "class", row.Class, store.ClassUnknown) // from the takeover: the paused relay may have published the row
	equal(fx, "unknowns", row.Unknowns, 1)            // counts such doubtful publications
	equal(fx, "rows written by the next", len(next.record(store.Outcome{ID: ids[0], State: store.Published, Confirmed: firstKeyBit})), 1)
}

// yieldedLeaseIsFenced claims one of two rows before the yield. Afterwards, the relay can neither claim the second nor
// record the outcome of the first.
func yieldedLeaseIsFenced(fx *fixture) {
	ids := fx.add(newEntries(2, lane5)...)
	r := fx.relayHolding(lane5)
	oneRow := r.claimRequest(lane5)
	oneRow.Limit = 1
	r.claimWith(oneRow)
	fx.must(r.store.Yield(fx.ctx(), r.id, []store.Lease{r.held[lane5]}, keepRelay))
	equal(fx, "claimed", len(r.claim(lane5)), 0)
	equal(fx, "recorded", len(r.record(store.Outcome{ID: ids[0], State: store.Published, Confirmed: firstKeyBit})), 0)
}

// retakenLeaseIsFenced lets a relay lose its lane and take it again. The row and the lease then name the same relay, so
// only the token shows that the lease was interrupted.
func retakenLeaseIsFenced(fx *fixture) {
	id := fx.add(newEntry(lane5))[0]
	r := fx.relayHolding(lane5)
	equalSlices(fx, "claimed", rowIDs(r.claim(lane5)), []string{id})
	fx.relayHolding(lane5)
	r.take(lane5)
	equal(fx, "recorded", len(r.record(store.Outcome{ID: id, State: store.Published, Confirmed: firstKeyBit})), 0)
	equal(fx, "state", fx.row(id).State, store.Publishing)
}
