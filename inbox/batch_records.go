package inbox

// The inbox keeps a record of each message that a consumer has handled. A [Batch] first records all its messages, which
// shows the duplicates, and then calls the user's function on the others. This file writes those records, and removes
// the record of a message that the function has not applied after all.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// batchRecorder is a transaction that records many messages in one round trip. It returns each record as it is stored
// now: for a duplicate, the earlier record with its count of Duplicates raised.
type batchRecorder interface {
	RecordInboxMany(ctx context.Context, records []store.Handled) (was []store.Handled, err error)
}

// splitRepeatedIDs separates the first message with each id from the later ones. A later one must wait for another
// round, because it is a duplicate only if the first is applied.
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

// recordBatch records messages with distinct ids, and returns those that are not duplicates. If some ids have come from
// another place, the error is a [batching.RolledBack] that lists all of those messages.
func recordBatch(ctx context.Context, tx store.InboxTx, items []batchItem) (fresh []batchItem, err error) {
	stored, err := recordAll(ctx, tx, items)
	if err != nil {
		return nil, outageIfUnmigrated(fmt.Errorf("inbox: %s: recording a batch: %w", items[0].record.Consumer, err))
	}
	fresh = make([]batchItem, 0, len(items))
	var kept batching.RolledBack
	for i, item := range items {
		first := stored[i].Duplicates == 0
		if !first {
			first, err = addIfDifferentWork(ctx, tx, &item.record, stored[i])
			if errors.Is(err, store.ErrOtherPlace) {
				kept = append(kept, batching.Failure{Message: item.message, Err: recordingError(item.record, err)})
			} else if err != nil {
				return nil, recordingError(item.record, err)
			}
		}
		if first {
			fresh = append(fresh, item)
		}
	}
	if len(kept) > 0 {
		return nil, kept
	}
	return fresh, nil
}

// recordAll writes the records in the fastest way that tx offers, and returns them as a [batchRecorder] does.
func recordAll(ctx context.Context, tx store.InboxTx, items []batchItem) (stored []store.Handled, err error) {
	records := make([]store.Handled, len(items))
	for i, item := range items {
		records[i] = item.record
	}
	if recorder, ok := tx.(batchRecorder); ok {
		return recorder.RecordInboxMany(ctx, records)
	}
	for i, record := range records {
		if _, records[i], err = tx.RecordInbox(ctx, record); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// batchScope is one call of a Batch's Each or All. Its context carries it. That function may call [Once], and may check
// the order of the message's events with [Latest] or [Sequence]. Those two move a high-water mark if an event is in
// order.
type batchScope struct {
	recorded    []batchItem // the call's messages, which the Batch has just recorded
	takenByOnce sync.Map    // those of them for which Once was called
	usedOnce    atomic.Bool // Once was called for any of them
	outOfOrder  atomic.Bool // Latest or Sequence has found an event stale, or too early
}

type batchScopeKey struct{}

// inBatchScope runs fn on messages that are recorded already. fn may succeed without applying a message: it can set the
// message aside for later, or skip it as out of order. The record must then be removed, or the message would be a
// duplicate when it comes back. Among several messages nothing shows which one that is, so inBatchScope returns
// ErrRunAgain, and the consumer splits the batch.
func inBatchScope(ctx context.Context, tx store.InboxTx, items []batchItem, fn func(context.Context) error) error {
	// A memo is the state of one call, such as the marks that SetAside must move back. fn gets a fresh one, unless its
	// message came through HandleOne and has the consumer's own.
	memo := new(handlercall.Memo)
	keys := make([]messageKey, len(items))
	for i, item := range items {
		keys[i] = messageKey{item.record.Consumer, item.record.ID}
		memo.JoinBatch(item.message) // if an operator has replayed it, the broker must not deduplicate what fn publishes
	}
	scope := &batchScope{recorded: items}
	log := &batching.InboxLog{Shared: len(items) > 1} // the inbox's functions note here what they do for fn
	ctx = context.WithValue(ctx, batchScopeKey{}, scope)
	ctx = handlercall.WithMemo(batching.WithInboxLog(ctx, log), cmp.Or(items[0].memo, memo))
	ctx, call, end := beginCall(ctx, tx, keys...) // SetAside finds call, and sets its flag aside
	defer end()
	err := applyAndCheck(ctx, tx, fn) // on MySQL, also fails if fn has ignored an error that ended the transaction
	aside := call.aside.Load()
	outOfOrder := scope.outOfOrder.Load()
	record := items[0].record    // a record is only removed if there is just one
	hasRecord := record.ID != "" // false with Batch.NoRecords
	allApplied := !aside && !outOfOrder
	switch {
	case log.MustSplit.Load(): // SetAside has failed and asks for a smaller batch; fn may have ignored that error
		return batching.ErrRunAgain
	case err != nil, !hasRecord, allApplied: // the rollback removes the records, or there are none, or all must stay
		return err
	case log.Shared: // several messages, of which an unknown one may need its record removed
		return batching.ErrRunAgain
	case aside, !log.MovedMark.Load() && !scope.usedOnce.Load(): // set aside, or out of order and without any effect
		return forget(ctx, tx, record)
	default:
		// One of the message's events was out of order, but fn has moved a high-water mark or called Once. So the message
		// has had an effect, and keeps its record.
		return nil
	}
}

// takeBatchRecord is for a [Once] inside a Batch, which must not mistake the Batch's own record of the message for a
// duplicate. If the Batch has just made that record, it returns it. It does so only once for each message, because a
// second Once for it is a real duplicate.
func takeBatchRecord(ctx context.Context, key messageKey) (record store.Handled, found bool) {
	scope, ok := ctx.Value(batchScopeKey{}).(*batchScope)
	if !ok {
		return record, false
	}
	i := slices.IndexFunc(scope.recorded, func(item batchItem) bool { return key == messageKey{item.record.Consumer, item.record.ID} })
	if i < 0 {
		return record, false
	}
	scope.usedOnce.Store(true)
	_, taken := scope.takenByOnce.LoadOrStore(key, nil)
	return scope.recorded[i].record, !taken
}

// noteOutOfOrder tells the surrounding Batch, if there is one, that an event was not in order.
func noteOutOfOrder(ctx context.Context) {
	if scope, ok := ctx.Value(batchScopeKey{}).(*batchScope); ok {
		scope.outOfOrder.Store(true)
	}
}
