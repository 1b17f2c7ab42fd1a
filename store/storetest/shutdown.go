package storetest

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

// callEveryMethod calls the store's methods that read or write existing data, and returns their errors.
func callEveryMethod(ctx context.Context, s Store, r *fakeRelay, id string) map[string]error {
	_, beat := s.Beat(ctx, store.Relay{ID: newID()})
	_, take := s.Take(ctx, newID(), []store.Lease{r.held[5]})
	_, look := s.Look(ctx, r.id, []store.Lease{r.held[5]})
	_, claim := s.Claim(ctx, r.claimRequest(5))
	_, _, record := s.Record(ctx, r.id, []store.Outcome{{ID: id, State: store.Published, Confirmed: 1}})
	_, status := s.Status(ctx)
	_, list := s.List(ctx, store.Filter{})
	_, row := s.Row(ctx, id)
	_, rearm := s.Rearm(ctx, store.Filter{})
	_, release := s.Release(ctx, store.Filter{})
	_, republish := s.Republish(ctx, store.Filter{})
	_, prune := s.Prune(ctx, 0, 1, nil)
	_, handled := s.Handled(ctx, "billing", "m-1")
	_, inboxes := s.Inboxes(ctx)
	replay := s.ReplayAsides(ctx, []string{id}, allSent)
	return map[string]error{
		"Check": s.Check(ctx), "Beat": beat, "Take": take, "Look": look, "Claim": claim, "Record": record, "Release": release, "Republish": republish,
		"Status": status, "List": list, "Row": row, "Rearm": rearm, "Prune": prune, "Handled": handled,
		"Inboxes": inboxes, "ReplayAsides": replay, "Forget": s.Forget(ctx, []string{r.id}),
		"Yield":     s.Yield(ctx, r.id, []store.Lease{r.held[5]}, true),
		"WithInbox": s.WithInbox(ctx, func(store.InboxTx) error { return nil }),
	}
}

// claimedRow sets up the claimed row that callEveryMethod expects.
func claimedRow(fx *fixture) (r *fakeRelay, id string) {
	fx.Helper()
	id = fx.add(newEntry(5))[0]
	r = fx.relayHolding(5)
	r.claim(5)
	return r, id
}

func cancelledDoesNothing(fx *fixture) {
	r, id := claimedRow(fx)
	before := fx.row(id)
	ctx, cancel := context.WithCancel(fx.ctx())
	cancel()
	for call, err := range callEveryMethod(ctx, fx.s, r, id) {
		if !errors.Is(err, context.Canceled) {
			fx.Errorf("%s: %v", call, err)
		}
	}
	now := fx.row(id)
	equal(fx, "state", now.State, before.State)
	equal(fx, "token", now.Token, before.Token)
	equal(fx, "holder", fx.currentLeases(5)[0], r.held[5])
	equal(fx, "relays", len(r.beat().Relays), 1)
}

func cancelInCallback(fx *fixture) {
	ctx, cancel := context.WithCancel(fx.ctx())
	err := fx.s.WithInbox(ctx, func(tx store.InboxTx) error {
		_, _, err := tx.RecordInbox(ctx, store.Handled{Consumer: "billing", ID: "m-1"})
		cancel()
		return err
	})
	fx.wantError(err, context.Canceled)
	_, err = fx.s.Handled(fx.ctx(), "billing", "m-1")
	fx.wantError(err, store.ErrNotFound)
	first, _ := fx.record("billing", "m-1")
	equal(fx, "first", first, true)
}

func closedStore(fx *fixture) {
	r, id := claimedRow(fx)
	s, end := fx.place.Open(fx.T)
	end()
	end()
	for call, err := range callEveryMethod(fx.ctx(), s, r, id) {
		if err == nil {
			fx.Errorf("%s: no error", call)
		}
	}
}

func closedAlone(fx *fixture) {
	_, end := fx.place.Open(fx.T)
	end()
	id := fx.add(newEntry(5))[0]
	equal(fx, "state", fx.row(id).State, store.Pending)
}

// panicInCallback proves that a callback that panics neither keeps a lock nor
// commits.
func panicInCallback(fx *fixture) {
	id := fx.aside(newAside("m-1", "gap"))[0]
	panics := func(call func()) {
		defer func() {
			if recover() == nil {
				fx.Error("the panic did not reach the caller")
			}
		}()
		call()
	}
	panics(func() {
		_ = fx.s.WithInbox(fx.ctx(), func(tx store.InboxTx) error {
			_, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-1"})
			fx.must(err)
			panic("of the suite")
		})
	})
	panics(func() {
		_ = fx.s.ReplayAsides(fx.ctx(), []string{id}, func([]store.Aside) []string { panic("of the suite") })
	})
	first, _ := fx.record("billing", "m-1")
	equal(fx, "first", first, true)
	equalSlices(fx, "rows set aside", fx.asides(store.AsideFilter{}), []string{id})
}
