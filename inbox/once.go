package inbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

var (
	errNoTx = errors.New("tx must not be nil")
	errNoFn = errors.New("fn must not be nil")
)

// Once records in the caller's transaction that consumer has handled the message. Then
// it runs fn, which applies the message in the same transaction. If the message was
// handled before, the outcome is [Duplicate], which is not an error, and fn does not
// run. Acknowledge the delivery then, too.
//
// The caller must commit if the error is nil, and roll back otherwise. A rollback
// removes the record together with the effect, so the next delivery runs and is not
// taken for a duplicate of itself. If fn returns an error, Once returns it unchanged,
// with its verdict. It also removes the record and moves the event's marks back, in case the caller commits.
//
// If another transaction is handling the same message, in this process or in another,
// Once waits until it ends. Then it runs fn, or finds the record. Only what fn does in
// this transaction happens once. Anything outside, such as a mail or a call, may happen
// again after a rollback: put it into an outbox.
//
// If you replay a message whose effect was never committed, it runs. If the effect was
// committed, the replay is a duplicate. fn must use the context that it receives.
//
// Give each queue its own consumer name. If a duplicate comes from another queue than the
// first message did, or has another type, [log/slog.Default] gets one warning for that pair.
//
// A message without an id is refused with [store.ErrConfig] and the verdict park.
func Once(ctx context.Context, tx store.InboxTx, consumer string, id ID, fn func(context.Context) error) (Result, error) {
	if err := errors.Join(checkKey(consumer, id), require(tx != nil, errNoTx), require(fn != nil, errNoFn)); err != nil {
		return Result{}, err
	}
	defer endEvent(ctx)
	key := reservation{consumer, id.Message}
	if !takeBatchRecord(ctx, key) {
		h := newRecord(consumer, id, handlercall.MemoOf(ctx).Message())
		first, was, err := tx.RecordInbox(ctx, h)
		if err != nil {
			return Result{}, fmt.Errorf("inbox: %s: recording %s: %w", consumer, id.Message, err)
		}
		if !first {
			warnOfTwoPlaces(ctx, was, h)
			return Result{Outcome: Duplicate, Earlier: was}, nil
		}
	}
	ctx, run, end := beginCall(ctx, key)
	defer end()
	if err := applyOrUndo(ctx, tx, key, fn); err != nil {
		return Result{}, err
	}
	if !run.aside.Load() {
		batching.InboxLogOf(ctx).AddWrite(key)
		return Result{Outcome: Applied}, nil
	}
	if err := tx.ForgetInbox(ctx, consumer, id.Message); err != nil {
		return Result{}, fmt.Errorf("inbox: %s: setting %s aside: %w", consumer, id.Message, err)
	}
	return Result{Outcome: Aside}, nil
}

// applyOrUndo runs fn. If that fails or panics, it removes all that would make the next delivery look handled. It ignores the errors
// of that: they mean that the transaction cannot commit anyway.
func applyOrUndo(ctx context.Context, tx store.InboxTx, key reservation, fn func(context.Context) error) error {
	applied := false
	defer func() {
		if applied {
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
		defer cancel()
		if tx.ForgetInbox(ctx, key.consumer, key.id) == nil {
			_ = openEvent(ctx).undoAll(ctx, tx, key.consumer)
		}
	}()
	err := applyAndCheck(ctx, tx, fn)
	applied = err == nil
	return err
}

func require(ok bool, err error) error {
	if ok {
		return nil
	}
	return parkAsInvalid(err)
}
