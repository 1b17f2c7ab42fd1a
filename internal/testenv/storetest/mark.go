package storetest

// These cases check high-water marks. A [store.Mark] records how far a consumer has come through the events of one
// aggregate, such as one order. It also counts the events that came too late (Stale) or too early (Gaps). A consumer
// locks the mark, and then sets it in the same transaction.

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var markCases = []testCase{
	{name: "a_mark_comes_back", run: eachTxKind(markReturns)},
	{name: "aggregates_and_consumers_have_marks_of_their_own", run: markOwn},
	{name: "a_rollback_leaves_the_old_mark", run: markRollback},
	{name: "a_locked_mark_is_waited_for", run: markWaitsForExisting},
	{name: "a_mark_that_is_not_there_yet_is_waited_for_too", run: markWaitsForMissing},
	{name: "many_who_add_one_lose_none", run: markAtOnce},
	{name: "a_lock_alone_makes_no_mark", run: markLockAlone},
	{name: "a_mark_that_cannot_be_stored_is_refused", run: markRefused},
}

func markReturns(fx *fixture, kind string) {
	want := store.Mark{Time: time.Now().UTC().Round(0), Sequence: 1 << 60, Stale: 3, Gaps: 4} // Round(0) drops the monotonic reading
	aggregate := newID()
	tx := fx.beginKind(kind)
	_, there, err := tx.LockMark(fx.ctx(), "billing", aggregate)
	fx.must(err)
	equal(fx, "there at first", there, false)
	fx.must(tx.SetMark(fx.ctx(), "billing", aggregate, want))
	got, there, err := tx.LockMark(fx.ctx(), "billing", aggregate)
	fx.must(err)
	equal(fx, "there in the same transaction", there, true)
	equal(fx, "the mark", got, want)
	fx.must(tx.Commit(fx.ctx()))
	got, err = fx.store.Mark(fx.ctx(), "billing", aggregate)
	fx.must(err)
	equal(fx, "the mark", got, want)
}

func (fx *fixture) setMark(consumer, aggregate string, sequence int64) {
	fx.Helper()
	fx.must(fx.store.WithInbox(fx.ctx(), func(tx store.InboxTx) error {
		return tx.SetMark(fx.ctx(), consumer, aggregate, store.Mark{Sequence: sequence})
	}))
}

func markOwn(fx *fixture) {
	fx.setMark("billing", "order-1", 1)
	fx.setMark("billing", "order-2", 2)
	fx.setMark("shipping", "order-1", 3)
	for i, key := range [][2]string{{"billing", "order-1"}, {"billing", "order-2"}, {"shipping", "order-1"}} {
		m, err := fx.store.Mark(fx.ctx(), key[0], key[1])
		fx.must(err)
		equal(fx, "the mark", m, store.Mark{Sequence: int64(i + 1)})
	}
}

func markRollback(fx *fixture) {
	fx.setMark("billing", "order-1", 1)
	tx := fx.begin()
	fx.must(tx.SetMark(fx.ctx(), "billing", "order-1", store.Mark{Sequence: 2}))
	fx.must(tx.Rollback(fx.ctx()))
	m, err := fx.store.Mark(fx.ctx(), "billing", "order-1")
	fx.must(err)
	equal(fx, "sequence", m.Sequence, 1)
}

const markExists, markIsMissing = true, false

func markWaitsForExisting(fx *fixture) { markWaits(fx, markExists) }
func markWaitsForMissing(fx *fixture)  { markWaits(fx, markIsMissing) }

// markWaits checks that a second LockMark waits for the first one's transaction, and then sees its write. exists says
// whether the aggregate has a mark at the start.
func markWaits(fx *fixture, exists bool) {
	if exists {
		fx.setMark("billing", "order-1", 1)
	}
	tx := fx.begin()
	_, found, err := tx.LockMark(fx.ctx(), "billing", "order-1")
	fx.must(err)
	equal(fx, "there", found, exists)
	other, ctx := fx.open(), fx.ctx()
	results := make(chan int64, 1)
	go func() { results <- sequenceOf(ctx, other) }()
	expectNoResult(fx, "the second who locks", results)
	fx.must(tx.SetMark(fx.ctx(), "billing", "order-1", store.Mark{Sequence: 2}))
	fx.must(tx.Commit(fx.ctx()))
	equal(fx, "sequence that the second saw", receive(fx, "the lock", results), 2)
}

// sequenceOf locks a mark and returns its sequence. A negative result means that this failed.
func sequenceOf(ctx context.Context, s Store) int64 {
	const notCalled, failed = -1, -2
	sequence := int64(notCalled)
	if err := s.WithInbox(ctx, func(tx store.InboxTx) error {
		m, _, err := tx.LockMark(ctx, "billing", "order-1")
		sequence = m.Sequence
		return err
	}); err != nil {
		return failed
	}
	return sequence
}

// markAtOnce checks that concurrent increments of one mark are all kept.
func markAtOnce(fx *fixture) {
	const workers, each = 4, 5
	ended := make(chan error, workers)
	stores := []Store{fx.store, fx.open()}
	for i := range workers {
		s, ctx := stores[i%len(stores)], fx.ctx()
		go func() {
			var err error
			for range each {
				if err == nil {
					err = s.WithInbox(ctx, func(tx store.InboxTx) error { return addOne(ctx, tx) })
				}
			}
			ended <- err
		}()
	}
	for range workers {
		fx.must(receive(fx, "the end of a worker", ended))
	}
	m, err := fx.store.Mark(fx.ctx(), "billing", "order-1")
	fx.must(err)
	equal(fx, "sequence", m.Sequence, workers*each)
}

func addOne(ctx context.Context, tx store.InboxTx) error {
	m, _, err := tx.LockMark(ctx, "billing", "order-1")
	if err != nil {
		return err
	}
	m.Sequence++
	return tx.SetMark(ctx, "billing", "order-1", m)
}

func markLockAlone(fx *fixture) {
	fx.commit(func(tx Tx) error {
		_, _, err := tx.LockMark(fx.ctx(), "billing", "order-1")
		return err
	})
	_, err := fx.store.Mark(fx.ctx(), "billing", "order-1")
	fx.wantError(err, store.ErrNotFound)
}

// markRefused checks that times out of range and keys that are not text are refused, and that the transaction can still
// commit.
func markRefused(fx *fixture) {
	fx.commit(func(tx Tx) error {
		for _, year := range []int{1600, 9999} {
			mark := store.Mark{Time: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
			fx.wantError(tx.SetMark(fx.ctx(), "billing", "deal", mark), store.ErrConfig)
		}
		for _, key := range []string{"a\x00", "a\xff"} {
			fx.wantError(tx.SetMark(fx.ctx(), "billing", key, store.Mark{}), store.ErrConfig)
			fx.wantError(tx.SetMark(fx.ctx(), key, "deal", store.Mark{}), store.ErrConfig)
		}
		return nil
	})
	_, err := fx.store.Mark(fx.ctx(), "billing", "deal")
	fx.wantError(err, store.ErrNotFound)
}
