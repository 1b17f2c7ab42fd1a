package storetest

// A relay is the worker that publishes an outbox. The outbox is partitioned into lanes. A relay leases lanes, polls
// them, claims their rows, and records the outcome of each publication. A [store.Place] is the rows of one destination
// in one lane, with the rows that the broker has refused counted as a place of their own.

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// fakeRelay calls a store as a relay does, but publishes nothing.
type fakeRelay struct {
	*fixture
	store Store
	id    string
	held  map[int]store.Lease // by lane; kept after a lease is lost, so that a case can act on a stale one

	// pending has the places that may have rows to claim. A poll may report a place only once, so the relay must
	// remember it.
	pending   map[store.Place]bool
	placeByID map[string]store.Place // the places of the claimed rows, by row id
}

// newRelay returns a relay on s that has sent one heartbeat.
func (fx *fixture) newRelay(s Store) *fakeRelay {
	fx.Helper()
	r := &fakeRelay{fixture: fx, store: s, id: newID(), held: map[int]store.Lease{}, pending: map[store.Place]bool{}, placeByID: map[string]store.Place{}}
	r.beat()
	return r
}

// relayHolding returns a new relay that has taken the lanes, from whichever relay had them.
func (fx *fixture) relayHolding(lanes ...int) *fakeRelay {
	fx.Helper()
	r := fx.newRelay(fx.store)
	r.take(lanes...)
	return r
}

// beat sends a heartbeat, and returns all relays and leases.
func (r *fakeRelay) beat() store.Standing {
	r.Helper()
	standing, err := r.store.Beat(r.ctx(), store.Relay{ID: r.id, Name: "relay of the suite", Lease: time.Minute})
	r.must(err)
	return standing
}

// currentLeases reads the leases of these lanes from the store.
func (fx *fixture) currentLeases(lanes ...int) []store.Lease {
	fx.Helper()
	status, err := fx.store.Status(fx.ctx())
	fx.must(err)
	leases := make([]store.Lease, len(lanes))
	for i, lane := range lanes {
		leases[i] = leaseOf(fx, status.Standing, lane)
	}
	return leases
}

func leaseOf(fx *fixture, standing store.Standing, lane int) store.Lease {
	fx.Helper()
	for _, l := range standing.Leases {
		if l.Lane == lane {
			return l
		}
	}
	fx.Fatalf("there is no lease of lane %d", lane)
	panic("unreachable")
}

// take takes the lanes from whoever has them.
func (r *fakeRelay) take(lanes ...int) {
	r.Helper()
	taken, err := r.store.Take(r.ctx(), r.id, r.currentLeases(lanes...))
	r.must(err)
	equal(r.fixture, "leases taken", len(taken), len(lanes))
	for _, l := range taken {
		r.held[l.Lane] = l
	}
}

// claimRequest returns a request for the lane's rows for "orders", under the lease that the relay believes it holds.
func (r *fakeRelay) claimRequest(lane int) store.Claim { return r.claimRequestFor("orders", lane) }

func (r *fakeRelay) claimRequestFor(destination string, lane int) store.Claim {
	lease := store.Lease{Lane: lane, Relay: r.id, Token: r.held[lane].Token}
	return store.Claim{Destination: destination, Leases: []store.Lease{lease}, Limit: 100}
}

// poll polls all lanes that the relay believes it holds, and remembers the places that it finds.
func (r *fakeRelay) poll() store.Found {
	r.Helper()
	found, err := r.store.Look(r.ctx(), r.id, slices.Collect(maps.Values(r.held)))
	r.must(err)
	for _, p := range found.Places {
		r.pending[p] = true
	}
	return found
}

// claim polls, claims once in each pending place of a lane, and returns the rows in the order in which they were added.
func (r *fakeRelay) claim(lane int) (rows []store.Row) {
	r.Helper()
	r.poll()
	for p := range r.pending {
		if p.Lane == lane {
			c := r.claimRequestFor(p.Destination, lane)
			c.Refused = p.Refused
			claimed := r.claimWith(c)
			r.pending[p] = len(claimed) > 0 // a place stays pending until a claim finds it empty
			rows = append(rows, claimed...)
		}
	}
	maps.DeleteFunc(r.pending, func(_ store.Place, more bool) bool { return !more })
	slices.SortFunc(rows, func(a, b store.Row) int { return cmp.Compare(a.Seq, b.Seq) })
	return rows
}

// claimWith makes one claim, without a poll.
func (r *fakeRelay) claimWith(c store.Claim) []store.Row {
	r.Helper()
	rows, err := r.store.Claim(r.ctx(), c)
	r.must(err)
	for _, row := range rows {
		r.placeByID[row.ID] = store.Place{Destination: row.Destination, Lane: row.Lane}
	}
	return rows
}

// record records outcomes and returns the ids that were written. A written row may be claimed again, and others may
// have waited for it. So record marks both places of its destination and lane as pending: for new rows and for refused
// ones.
func (r *fakeRelay) record(outcomes ...store.Outcome) []string {
	r.Helper()
	written, busy, err := r.store.Record(r.ctx(), r.id, outcomes)
	r.must(err)
	equal(r.fixture, "rows that are locked", len(busy), 0)
	for _, id := range written {
		place := r.placeByID[id]
		r.pending[place] = true
		place.Refused = true
		r.pending[place] = true
	}
	return written
}

// publish claims a lane and records all of it as published.
func (r *fakeRelay) publish(lane int) []store.Row {
	r.Helper()
	rows := r.claim(lane)
	outcomes := make([]store.Outcome, len(rows))
	for i, row := range rows {
		outcomes[i] = store.Outcome{ID: row.ID, State: store.Published, Confirmed: firstKeyBit}
	}
	equal(r.fixture, "rows recorded", len(r.record(outcomes...)), len(rows))
	return rows
}

// failRows claims the rows of a lane and records them as failed.
func (r *fakeRelay) failRows(lane int, class store.Class) {
	r.Helper()
	for _, row := range r.claim(lane) {
		r.record(store.Outcome{ID: row.ID, State: store.Failed, Class: class, Error: "said the broker", Refused: true})
	}
}
