package storetest

// These cases check what a store does when a context is cancelled, when it is closed, and when a callback panics. r is
// a relay, the worker that claims and publishes the outbox rows of a lane, or partition.

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/store"
)

var shutdownCases = []testCase{
	{name: "a_cancelled_context_does_nothing", run: cancelledDoesNothing},
	{name: "a_context_cancelled_within_a_transaction_rolls_it_back", run: cancelInCallback},
	{name: "a_closed_store_answers_with_an_error", run: closedStore},
	{name: "closing_leaves_the_others_open", run: closedAlone},
	{name: "a_panic_in_a_callback_leaves_nothing_locked", run: panicInCallback},
}

// callEveryMethod calls the main methods of s, on the relay r and its claimed row id. It returns each one's error.
func callEveryMethod(ctx context.Context, s Store, r *fakeRelay, id string) map[string]error {
	_, beat := s.Beat(ctx, store.Relay{ID: newID()})
	_, take := s.Take(ctx, newID(), []store.Lease{r.held[lane5]})
	_, look := s.Look(ctx, r.id, []store.Lease{r.held[lane5]})
	_, claim := s.Claim(ctx, r.claimRequest(lane5))
	_, _, record := s.Record(ctx, r.id, []store.Outcome{{ID: id, State: store.Published, Confirmed: firstKeyBit}})
	_, status := s.Status(ctx)
	_, list := s.List(ctx, store.Filter{})
	_, row := s.Row(ctx, id)
	_, rearm := s.Rearm(ctx, store.Filter{})
	_, release := s.Release(ctx, store.Filter{})
	_, republish := s.Republish(ctx, store.Filter{})
	_, prune := s.Prune(ctx, anyAge, 1, nil)
	_, handled := s.Handled(ctx, "billing", "m-1")
	_, inboxes := s.Inboxes(ctx)
	replay := s.ReplayAsides(ctx, []string{id}, allSent)
	return map[string]error{
		"Check": s.Check(ctx), "Beat": beat, "Take": take, "Look": look, "Claim": claim, "Record": record, "Release": release, "Republish": republish,
		"Status": status, "List": list, "Row": row, "Rearm": rearm, "Prune": prune, "Handled": handled,
		"Inboxes": inboxes, "ReplayAsides": replay, "Forget": s.Forget(ctx, []string{r.id}),
		"Yield":     s.Yield(ctx, r.id, []store.Lease{r.held[lane5]}, removeRelay),
		"WithInbox": s.WithInbox(ctx, func(store.InboxTx) error { return nil }),
	}
}

// claimedRow sets up the claimed row that callEveryMethod expects.
func claimedRow(fx *fixture) (r *fakeRelay, id string) {
	fx.Helper()
	id = fx.add(newEntry(lane5))[0]
	r = fx.relayHolding(lane5)
	r.claim(lane5)
	return r, id
}

func cancelledDoesNothing(fx *fixture) {
	r, id := claimedRow(fx)
	before := fx.row(id)
	ctx, cancel := context.WithCancel(fx.ctx())
	cancel()
	for call, err := range callEveryMethod(ctx, fx.store, r, id) {
		if !errors.Is(err, context.Canceled) {
			fx.Errorf("%s: %v", call, err)
		}
	}
	after := fx.row(id)
	equal(fx, "state", after.State, before.State)
	equal(fx, "token", after.Token, before.Token)
	equal(fx, "holder", fx.currentLeases(lane5)[0], r.held[lane5])
	equal(fx, "relays", len(r.beat().Relays), 1)
}

func cancelInCallback(fx *fixture) {
	ctx, cancel := context.WithCancel(fx.ctx())
	err := fx.store.WithInbox(ctx, func(tx store.InboxTx) error {
		_, _, err := tx.RecordInbox(ctx, store.Handled{Consumer: "billing", ID: "m-1"})
		cancel()
		return err
	})
	fx.wantError(err, context.Canceled)
	_, err = fx.store.Handled(fx.ctx(), "billing", "m-1")
	fx.wantError(err, store.ErrNotFound)
	first, _ := fx.recordInbox("billing", "m-1")
	equal(fx, "first", first, true)
}

func closedStore(fx *fixture) {
	r, id := claimedRow(fx)
	s, closeStore := fx.place.Open(fx.T)
	closeStore()
	closeStore() // closing twice is allowed
	for call, err := range callEveryMethod(fx.ctx(), s, r, id) {
		if err == nil {
			fx.Errorf("%s: no error", call)
		}
	}
}

func closedAlone(fx *fixture) {
	_, closeStore := fx.place.Open(fx.T)
	closeStore()
	id := fx.add(newEntry(lane5))[0]
	equal(fx, "state", fx.row(id).State, store.Pending)
}

// panicInCallback checks that a callback's panic reaches the caller, and neither keeps a lock nor commits.
func panicInCallback(fx *fixture) {
	id := fx.putAsides(newAside("m-1", "gap"))[0]
	mustPanic := func(call func()) {
		defer func() {
			if recover() == nil {
				fx.Error("the panic did not reach the caller")
			}
		}()
		call()
	}
	mustPanic(func() {
		_ = fx.store.WithInbox(fx.ctx(), func(tx store.InboxTx) error {
			_, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-1"})
			fx.must(err)
			panic("of the suite")
		})
	})
	mustPanic(func() {
		_ = fx.store.ReplayAsides(fx.ctx(), []string{id}, func([]store.Aside) []string { panic("of the suite") })
	})
	first, _ := fx.recordInbox("billing", "m-1")
	equal(fx, "first", first, true)
	equalSlices(fx, "rows set aside", fx.listAsideIDs(store.AsideFilter{}), []string{id})
}
