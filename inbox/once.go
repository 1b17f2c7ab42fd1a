package inbox

// The inbox is a table in the service's own database, with a record of each message that a consumer has handled. A
// record that commits together with the message's effect makes that effect happen once, however often the message is
// delivered.

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast"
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
// The caller must commit if the error is nil, and roll back otherwise. A rollback removes the record together with the
// effect, so the next delivery runs and is not taken for a duplicate of itself. If fn returns an error, Once returns it
// unchanged, so a verdict such as [holdfast.Park] still applies. In case the caller commits anyway, Once also removes
// the record, and undoes the order checks for this event: [Latest] and [Sequence] store the newest position that they
// have seen (a high-water mark), and Once moves that back.
//
// If another transaction is handling the same message, in this process or in another,
// Once waits until it ends. Then it runs fn, or finds the record. Only what fn does in
// this transaction happens once. Anything outside, such as a mail or a call, may happen
// again after a rollback: put it into an outbox.
//
// If the handler fails after the commit, and its retry finds only duplicates and publishes nothing, the consumer parks the
// message as possibly half done. [DoneAtCommit] turns that off. ctx must come from the handler's context.
//
// If the id's record has another queue or type, fn does not run, and the error is a [holdfast.Hold] that wraps
// [store.ErrOtherPlace]. It names the commands that declare whether the two do the same work. After one of them, the
// message is a duplicate, or it runs.
//
// A message without an id is refused with [store.ErrConfig], and the consumer parks it for a person. If the tables
// need holdfast migrate, the error wraps [store.ErrSchema], and the consumer treats it as an outage: fn has not run, and
// the message spends no attempt.
func Once(ctx context.Context, tx store.InboxTx, consumer string, id ID, fn func(context.Context) error, options ...OnceOption) (Result, error) {
	if err := errors.Join(checkKey(consumer, id), require(tx != nil, errNoTx), require(fn != nil, errNoFn)); err != nil {
		return Result{}, err
	}
	defer endEvent(ctx) // a message may have several events, and SetAside undoes the order checks of the last one only
	key := messageKey{consumer, id.Message}
	memo := callMemo(ctx, options)
	handled, recorded := takeBatchRecord(ctx, key) // a surrounding Batch may have written the record already
	if !recorded {
		handled = newRecord(consumer, id, handlercall.MemoOf(ctx).Message())
		first, earlier, err := recordMessage(ctx, tx, &handled)
		if err != nil {
			return Result{}, recordingError(handled, err)
		}
		if !first && !memo.InboxUse().Has(handlercall.RunAgain) {
			memo.AddInboxUse(handlercall.Duplicate)
			return Result{Outcome: Duplicate, Earlier: earlier}, nil
		}
	}
	ctx, call, end := beginCall(ctx, tx, key)
	defer end()
	if err := applyOrUndo(ctx, tx, handled, memo, fn); err != nil {
		return Result{}, err
	}
	if !call.aside.Load() { // SetAside sets it, if fn calls that
		batching.InboxLogOf(ctx).AddWrite()
		memo.AddInboxUse(handlercall.Recorded)
		return Result{Outcome: Applied}, nil
	}
	// fn has put the message off with SetAside. With a record, it would be a duplicate when it comes back.
	if err := forget(ctx, tx, handled); err != nil {
		return Result{}, fmt.Errorf("inbox: %s: setting %s aside: %w", consumer, id.Message, err)
	}
	memo.AddInboxUse(handlercall.RolledBack)
	return Result{Outcome: Aside}, nil
}

// applyOrUndo runs fn. If fn fails or panics, it removes the record and moves the event's marks back, so that the next
// delivery does not look handled. It ignores errors of this cleanup: they mean that the transaction cannot commit
// anyway.
func applyOrUndo(ctx context.Context, tx store.InboxTx, handled store.Handled, memo *handlercall.Memo, fn func(context.Context) error) error {
	applied := false
	defer func() {
		if applied {
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
		defer cancel()
		err := forget(ctx, tx, handled)
		memo.AddInboxUse(afterForgetting(err))
		if err == nil {
			// openEvent returns the undo log of the event that has not ended yet, if there is one.
			_ = openEvent(ctx).undoAll(ctx, tx, handled.Consumer)
		}
	}()
	// A message that fn marks as failed must lose its record too.
	err := batching.MarkAsError(ctx, func(ctx context.Context) error { return applyAndCheck(ctx, tx, fn) })
	applied = err == nil
	return err
}

// outageIfUnmigrated makes an outage of an error that says that the tables are missing or too old. The inbox first sees
// the database inside a handler, where a plain error would spend the attempts of good messages, and park some of them.
func outageIfUnmigrated(err error) error {
	if !errors.Is(err, store.ErrSchema) {
		return err
	}
	return handlercall.WithHint(holdfast.Hold(err), handlercall.Outage)
}

// require returns nil if ok is true. Otherwise it returns err, wrapped so that the message is parked.
func require(ok bool, err error) error {
	if ok {
		return nil
	}
	return parkAsInvalid(err)
}
