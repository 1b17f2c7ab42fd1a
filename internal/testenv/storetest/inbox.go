package storetest

// These cases check the inbox, in which a consumer records the id of each message that it has handled, so that it can
// skip duplicates. "First" means that the message had no record yet. Some cases also touch a consumer's other tables:
// its high-water marks ([store.Mark]), which say how far it has come in a series of events, and the messages that it
// has set aside ([store.Aside]) until an operator replays them, that is, publishes them again.
//
// eachTxKind runs a case for each kind of application transaction, such as pgx.Tx. These runs share their tables, so
// such a case makes its keys unique with newID. fx.place.Backdate makes a row older, past the store.

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var inboxCases = []testCase{
	{name: "the_first_is_recorded_and_the_second_is_a_duplicate", run: inboxTwice},
	{name: "in_a_callers_transaction_too", run: eachTxKind(inboxInTx)},
	{name: "a_rollback_makes_the_next_one_the_first", run: inboxRollback},
	{name: "another_consumer_of_the_same_message_is_first", run: inboxOtherConsumer},
	{name: "ids_are_compared_byte_for_byte", run: eachTxKind(inboxSimilarIDs)},
	{name: "many_at_once_have_one_first", run: inboxAtOnce},
	{name: "who_comes_while_one_records_waits_for_its_commit", run: inboxWaitsForCommit},
	{name: "who_comes_while_one_records_waits_for_its_rollback", run: inboxWaitsForRollback},
	{name: "what_is_forgotten_is_handled_again", run: eachTxKind(inboxForget)},
	{name: "a_message_never_seen_is_not_found", run: inboxNotFound},
	{name: "consumers_are_counted", run: inboxCounts},
	{name: "prune_removes_the_oldest_of_one_consumer", run: inboxPrune},
	{name: "prune_keeps_what_a_replay_can_need", run: inboxPruneAside},
}

// recordInbox records a message in a transaction of the store's own. It returns whether the message was new, and
// otherwise the existing record.
func (fx *fixture) recordInbox(consumer, id string) (first bool, was store.Handled) {
	fx.Helper()
	fx.must(fx.store.WithInbox(fx.ctx(), func(tx store.InboxTx) (err error) {
		first, was, err = tx.RecordInbox(fx.ctx(), store.Handled{Consumer: consumer, ID: id})
		return err
	}))
	return first, was
}

// mustBeHandled returns the record of a message, and ends the case if there is none.
func (fx *fixture) mustBeHandled(consumer, id string) store.Handled {
	fx.Helper()
	h, err := fx.store.Handled(fx.ctx(), consumer, id)
	fx.must(err)
	return h
}

// inboxTwice checks that a duplicate is counted, and returns the first record unchanged. The record's Replay, the id of
// the replay that has brought the message, shows this: the duplicates come without one.
func inboxTwice(fx *fixture) {
	first := false
	fx.must(fx.store.WithInbox(fx.ctx(), func(tx store.InboxTx) (err error) {
		first, _, err = tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-1", Replay: "r-1"})
		return err
	}))
	equal(fx, "first", first, true)
	h := fx.mustBeHandled("billing", "m-1")
	equal(fx, "duplicates", h.Duplicates, 0)
	for i := range 2 {
		first, was := fx.recordInbox("billing", "m-1")
		equal(fx, "first", first, false)
		equal(fx, "replay of the first record", was.Replay, "r-1")
		equal(fx, "whose record", was.Consumer+" "+was.ID, "billing m-1")
		equal(fx, "time of the first record", was.At.Equal(h.At), true)
		equal(fx, "duplicates", fx.mustBeHandled("billing", "m-1").Duplicates, i+1)
	}
	if h.At.IsZero() || h.At.Location() != time.UTC {
		fx.Errorf("recorded at %v", h.At)
	}
}

// inboxInTx checks that a transaction sees its own record, and that others see it only after the commit.
func inboxInTx(fx *fixture, kind string) {
	tx := fx.beginKind(kind)
	id := newID()
	for i := range 2 {
		first, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: id})
		fx.must(err)
		equal(fx, "first", first, i == 0)
	}
	_, err := fx.store.Handled(fx.ctx(), "billing", id)
	fx.wantError(err, store.ErrNotFound)
	fx.must(tx.Commit(fx.ctx()))
	equal(fx, "duplicates", fx.mustBeHandled("billing", id).Duplicates, 1)
}

// inboxRollback checks that neither the caller's rollback nor a failed WithInbox leaves a record.
func inboxRollback(fx *fixture) {
	tx := fx.begin()
	first, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-1"})
	fx.must(err)
	equal(fx, "first", first, true)
	fx.must(tx.Rollback(fx.ctx()))
	failure := errors.New("the effect failed")
	fx.wantError(fx.store.WithInbox(fx.ctx(), func(tx store.InboxTx) error {
		first, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-1"})
		if err == nil && !first {
			return errors.New("a record that was rolled back is there")
		}
		return errors.Join(err, failure) // makes WithInbox roll back
	}), failure)
	first, _ = fx.recordInbox("billing", "m-1")
	equal(fx, "first, after two rollbacks", first, true)
}

// inboxOtherConsumer includes a name that differs only in case, and the empty one.
func inboxOtherConsumer(fx *fixture) {
	for _, consumer := range []string{"billing", "shipping", "Billing", ""} {
		first, _ := fx.recordInbox(consumer, "m-1")
		equal(fx, "first of "+consumer, first, true)
	}
}

// similarKeys would be confused by a database that ignores case, accents or trailing spaces, that takes all emoji for
// equal, or that cuts keys short of 1,024 bytes.
var similarKeys = []string{"aB", "Ab", "e", "é", "e ", "🐢", "🐇", strings.Repeat("x", 1023) + "1", strings.Repeat("x", 1023) + "2"}

// inboxSimilarIDs checks that all three tables keep similar keys apart.
func inboxSimilarIDs(fx *fixture, kind string) {
	consumer := newID()
	reason := consumer // any text that is unique to this run, by which to count its set-aside rows
	tx := fx.beginKind(kind)
	for _, key := range similarKeys {
		first, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: consumer, ID: key})
		fx.must(err)
		equal(fx, "first of "+key, first, true)
		_, there, err := tx.LockMark(fx.ctx(), consumer, key)
		fx.must(err)
		equal(fx, "there is a mark of "+key, there, false)
		fx.must(tx.SetMark(fx.ctx(), consumer, key, store.Mark{Sequence: 1}))
		fx.must(tx.PutAside(fx.ctx(), newAside(key, reason))) // key is its message id
	}
	fx.must(tx.Commit(fx.ctx()))
	for _, key := range similarKeys {
		equal(fx, "id", fx.mustBeHandled(consumer, key).ID, key)
	}
	equal(fx, "rows set aside", len(fx.listAsideIDs(store.AsideFilter{Reason: reason})), len(similarKeys))
}

func inboxAtOnce(fx *fixture) {
	const workers = 8
	type result struct {
		first bool
		err   error
	}
	results := make(chan result, workers)
	stores := []Store{fx.store, fx.open()} // as if in two processes
	for i := range workers {
		s, ctx := stores[i%len(stores)], fx.ctx()
		go func() {
			var r result
			r.err = s.WithInbox(ctx, func(tx store.InboxTx) (err error) {
				r.first, _, err = tx.RecordInbox(ctx, store.Handled{Consumer: "billing", ID: "m-1"})
				return err
			})
			results <- r
		}()
	}
	firsts := 0
	for range workers {
		r := receive(fx, "a record", results)
		fx.must(r.err)
		if r.first {
			firsts++
		}
	}
	equal(fx, "firsts", firsts, 1)
	equal(fx, "duplicates", fx.mustBeHandled("billing", "m-1").Duplicates, workers-1)
}

// How the transaction that records the message first ends, in inboxWaits.
const firstCommits, firstRollsBack = true, false

func inboxWaitsForCommit(fx *fixture)   { inboxWaits(fx, firstCommits) }
func inboxWaitsForRollback(fx *fixture) { inboxWaits(fx, firstRollsBack) }

// inboxWaits checks that a second record of a message waits for the open transaction of the first. It is then a
// duplicate if that transaction commits, and the first if it rolls back.
func inboxWaits(fx *fixture, commit bool) {
	tx := fx.begin()
	_, _, err := tx.RecordInbox(fx.ctx(), store.Handled{Consumer: "billing", ID: "m-1"})
	fx.must(err)
	other, ctx := fx.open(), fx.ctx()
	results := make(chan string, 1) // the error of the second transaction as text: "<nil>" for none
	go func() {
		results <- fmt.Sprint(other.WithInbox(ctx, func(tx store.InboxTx) error {
			first, _, err := tx.RecordInbox(ctx, store.Handled{Consumer: "billing", ID: "m-1"})
			wantFirst := !commit
			if err == nil && first != wantFirst {
				err = fmt.Errorf("first is %v", first)
			}
			return err
		}))
	}()
	expectNoResult(fx, "the second record", results)
	if commit {
		fx.must(tx.Commit(fx.ctx()))
	} else {
		fx.must(tx.Rollback(fx.ctx()))
	}
	equal(fx, "what came of the second", receive(fx, "the second record", results), "<nil>")
}

func inboxForget(fx *fixture, kind string) {
	id := newID()
	fx.recordInbox("billing", id)
	fx.recordInbox("shipping", id)
	tx := fx.beginKind(kind)
	fx.must(tx.ForgetInbox(fx.ctx(), "billing", id))
	fx.must(tx.ForgetInbox(fx.ctx(), "billing", id)) // a missing record is no error
	fx.must(tx.Commit(fx.ctx()))
	first, _ := fx.recordInbox("billing", id)
	equal(fx, "first", first, true)
	first, _ = fx.recordInbox("shipping", id)
	equal(fx, "first of another consumer", first, false)
}

func inboxNotFound(fx *fixture) {
	_, err := fx.store.Handled(fx.ctx(), "billing", "m-1")
	fx.wantError(err, store.ErrNotFound)
	_, err = fx.store.Mark(fx.ctx(), "billing", "order-1")
	fx.wantError(err, store.ErrNotFound)
}

func inboxCounts(fx *fixture) {
	for _, id := range []string{"m-1", "m-2", "m-1", "m-1"} {
		fx.recordInbox("billing", id)
	}
	fx.recordInbox("shipping", "m-1")
	fx.place.Backdate(fx.T, Handled, "m-2", time.Hour)
	inboxes, err := fx.store.Inboxes(fx.ctx())
	fx.must(err)
	equal(fx, "consumers", len(inboxes), 2)
	for _, in := range inboxes {
		switch in.Consumer {
		case "billing":
			equal(fx, "records", in.Count, 2)
			equal(fx, "duplicates", in.Duplicates, 2)
			if in.Oldest < time.Hour || in.Oldest > 2*time.Hour {
				fx.Errorf("the oldest is %v old", in.Oldest)
			}
		case "shipping":
			equal(fx, "records", in.Count, 1)
		default:
			fx.Errorf("there is a consumer %q", in.Consumer)
		}
	}
}

// inboxPrune gives billing records that are 4, 3, 2 and 1 hours old, so three are older than the 90 minutes to keep.
// Each call removes at most two, oldest first, so m-2 is gone after the first.
func inboxPrune(fx *fixture) {
	for i, id := range []string{"m-1", "m-2", "m-3", "m-4"} {
		fx.recordInbox("billing", id)
		fx.place.Backdate(fx.T, Handled, id, time.Duration(4-i)*time.Hour)
	}
	fx.recordInbox("shipping", "m-5")
	fx.place.Backdate(fx.T, Handled, "m-5", 9*time.Hour)
	const limit = 2
	for _, want := range []int{2, 1, 0} {
		n, err := fx.store.PruneInbox(fx.ctx(), "billing", 90*time.Minute, limit)
		fx.must(err)
		equal(fx, "removed", n, want)
		_, err = fx.store.Handled(fx.ctx(), "billing", "m-2")
		fx.wantError(err, store.ErrNotFound)
	}
	fx.mustBeHandled("billing", "m-4")
	fx.mustBeHandled("shipping", "m-5")
}

// inboxPruneAside checks that pruning keeps the records that the replay of a set-aside message may need: the retention,
// here one hour, counts back from the consumer's oldest such message. Billing set one aside three hours ago, so it
// loses only records older than four hours. Shipping has set nothing aside, and loses both of its records.
func inboxPruneAside(fx *fixture) {
	for id, age := range map[string]time.Duration{"long before": 5 * time.Hour, "since": 2 * time.Hour} {
		for _, consumer := range []string{"billing", "shipping"} {
			fx.recordInbox(consumer, id)
		}
		fx.place.Backdate(fx.T, Handled, id, age)
	}
	asideID := fx.putAsides(newAside("m-1", "invalid_state"))[0] // newAside's consumer is "billing"
	fx.place.Backdate(fx.T, SetAside, asideID, 3*time.Hour)
	for consumer, want := range map[string]int{"billing": 1, "shipping": 2} {
		n, err := fx.store.PruneInbox(fx.ctx(), consumer, time.Hour, ampleLimit)
		fx.must(err)
		equal(fx, "removed of "+consumer, n, want)
	}
	fx.mustBeHandled("billing", "since")
	_, err := fx.store.DropAside(fx.ctx(), asideID)
	fx.must(err)
	n, err := fx.store.PruneInbox(fx.ctx(), "billing", time.Hour, ampleLimit)
	fx.must(err)
	equal(fx, "removed once nothing is set aside", n, 1)
}
