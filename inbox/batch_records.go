package inbox

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// batchRecorder is a transaction that records many messages in one round trip.
type batchRecorder interface {
	RecordInboxMany(ctx context.Context, records []store.Handled) (was []store.Handled, err error)
}

// plainBatchRecorder does the same, but does not return the records of duplicates. A program's own wrapper may have only this.
type plainBatchRecorder interface {
	RecordInboxBatch(ctx context.Context, records []store.Handled) (first []bool, err error)
}

// splitRepeatedIDs puts off each message whose id an earlier one has. It is a duplicate only if that one is applied.
func splitRepeatedIDs(items []batchItem) (distinct, repeated []batchItem) {
	seen := make(map[string]bool, len(items))
	distinct = make([]batchItem, 0, len(items))
	for _, item := range items {
		if seen[item.record.ID] {
			repeated = append(repeated, item)
		} else {
			distinct = append(distinct, item)
		}
		seen[item.record.ID] = true
	}
	return distinct, repeated
}

// recordBatch records messages with distinct ids, and returns those that are not duplicates.
func recordBatch(ctx context.Context, tx store.InboxTx, items []batchItem) (fresh []batchItem, err error) {
	records := make([]store.Handled, len(items))
	for i, item := range items {
		records[i] = item.record
	}
	first, err := recordAll(ctx, tx, records)
	fresh = make([]batchItem, 0, len(first))
	for i := range first {
		if first[i] {
			fresh = append(fresh, items[i])
		}
	}
	return fresh, err
}

func recordAll(ctx context.Context, tx store.InboxTx, records []store.Handled) (first []bool, err error) {
	switch recorder := tx.(type) {
	case batchRecorder:
		return recordTogether(ctx, recorder, records)
	case plainBatchRecorder:
		return recorder.RecordInboxBatch(ctx, records)
	}
	for _, record := range records {
		isFirst, was, err := tx.RecordInbox(ctx, record)
		if err != nil {
			return nil, err
		}
		if !isFirst {
			warnOfTwoPlaces(ctx, was, record)
		}
		first = append(first, isFirst)
	}
	return first, nil
}

func recordTogether(ctx context.Context, tx batchRecorder, records []store.Handled) (first []bool, err error) {
	stored, err := tx.RecordInboxMany(ctx, records)
	if err != nil {
		return nil, err
	}
	for i, was := range stored {
		isFirst := was.Duplicates == 0
		if !isFirst {
			warnOfTwoPlaces(ctx, was, records[i])
		}
		first = append(first, isFirst)
	}
	return first, nil
}

// batchScope is one call of a Batch's Each or All. Its context carries it.
type batchScope struct {
	recorded   []reservation
	taken      sync.Map // those of them for which Once was called
	usedOnce   atomic.Bool
	outOfOrder atomic.Bool
}

type batchScopeKey struct{}

// inBatchScope runs fn on recorded messages, and removes the record of one that fn has not applied. Among several it cannot
// tell which that is, so it fails, and the consumer splits the batch.
func inBatchScope(ctx context.Context, tx store.InboxTx, items []batchItem, fn func(context.Context) error) error {
	memo := new(handlercall.Memo)
	keys := make([]reservation, len(items))
	for i, item := range items {
		keys[i] = reservation{item.record.Consumer, item.record.ID}
		memo.JoinBatch(item.message)
	}
	scope := &batchScope{recorded: keys}
	ctx, call, end := beginCall(ctx, keys...)
	defer end()
	log := &batching.InboxLog{Shared: len(items) > 1}
	ctx = context.WithValue(ctx, batchScopeKey{}, scope)
	ctx = handlercall.WithMemo(batching.WithInboxLog(ctx, log), cmp.Or(items[0].memo, memo))
	err := applyAndCheck(ctx, tx, fn)
	aside := call.aside.Load()
	outOfOrder := scope.outOfOrder.Load()
	switch record := items[0].record; {
	case log.MustSplit.Load():
		return batching.ErrRunAgain
	case err != nil, record.ID == "", !aside && !outOfOrder:
		return err
	case log.Shared:
		return batching.ErrRunAgain
	case aside, !log.MovedMark.Load() && !scope.usedOnce.Load():
		return tx.ForgetInbox(ctx, record.Consumer, record.ID)
	default:
		return nil
	}
}

// takeBatchRecord reports whether a Batch has just recorded the message. A Once inside it must not take that for a duplicate.
func takeBatchRecord(ctx context.Context, key reservation) bool {
	scope, ok := ctx.Value(batchScopeKey{}).(*batchScope)
	if !ok || !slices.Contains(scope.recorded, key) {
		return false
	}
	scope.usedOnce.Store(true)
	_, taken := scope.taken.LoadOrStore(key, nil)
	return !taken
}

func noteOutOfOrder(ctx context.Context) {
	if scope, ok := ctx.Value(batchScopeKey{}).(*batchScope); ok {
		scope.outOfOrder.Store(true)
	}
}
