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
// have seen (a high-water mark), and Once moves that back. A handler that ignores the error, and returns nil without
// having applied the message or set it aside, has failed all the same.
//
// In a [holdfast.BatchHandler], fn runs in a savepoint, so an error also undoes its writes, and the handler may go on with
// its other messages. A Once inside fn shares that savepoint. Use tx from one goroutine at a time.
//
// If another transaction is handling the same message, in this process or in another,
// Once waits until it ends. Then it runs fn, or finds the record. Only what fn does in
// this transaction happens once. Anything outside, such as a mail or a call, may happen
// again after a rollback: put it into an outbox.
//
// If the handler fails after the commit, and its retry finds only duplicates, the consumer parks the message with
// [holdfast.ReasonHalfDone]. It does not if publishing had failed, and the retry publishes. [DoneAtCommit] turns that off.
// ctx must come from the handler's context.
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
	report := reportOf(ctx, key, options)
	handled, recorded := takeBatchRecord(ctx, key) // a surrounding Batch may have written the record already
	if !recorded {
		handled = newRecord(consumer, id, handlercall.MemoOf(ctx).Message())
		first, earlier, err := recordMessage(ctx, tx, &handled)
		if err != nil {
			return Result{}, recordingError(handled, err)
		}
		if !first && !report.runsAgain() {
			report.add(handlercall.Duplicate)
			return Result{Outcome: Duplicate, Earlier: earlier}, nil
		}
	}
	ctx, call, end := beginCall(ctx, tx, key)
	defer end()
	if err := applyOrUndo(ctx, tx, call, handled, report, fn); err != nil {
		return Result{}, err
	}
	if !call.aside.Load() { // SetAside sets it, if fn calls that
		batching.InboxLogOf(ctx).AddWrite()
		report.add(handlercall.Recorded)
		return Result{Outcome: Applied}, nil
	}
	// fn has put the message off with SetAside. With a record, it would be a duplicate when it comes back.
	if err := forget(ctx, tx, handled); err != nil {
		return Result{}, fmt.Errorf("inbox: %s: setting %s aside: %w", consumer, id.Message, err)
	}
	return Result{Outcome: Aside}, nil
}

// applyOrUndo runs fn. If fn fails or panics, it removes the record and moves the event's marks back, so that the next
// delivery does not look handled. It returns no error of this cleanup, which usually means that the transaction cannot
// commit anyway. If fn's writes cannot be undone, the record stays with them, so that no retry repeats them.
func applyOrUndo(ctx context.Context, tx store.InboxTx, call *activeCall, handled store.Handled, report onceReport, fn func(context.Context) error) error {
	var before savepoint
	applied := false
	defer func() {
		if applied {
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
		defer cancel()
		err := before.end(ctx, true)
		if err == nil {
			err = forget(ctx, tx, handled)
		}
		report.add(afterForgetting(err))
		if err == nil {
			// openEvent returns the undo log of the event that has not ended yet, if there is one.
			_ = openEvent(ctx).undoAll(ctx, tx, handled.Consumer)
		}
	}()
	before, err := setSavepoint(ctx, tx, call)
	if err != nil {
		return err
	}
	// A message that fn marks as failed must lose its record too.
	err = batching.MarkAsError(ctx, func(ctx context.Context) error { return applyAndCheck(ctx, tx, fn) })
	if err == nil {
		err = before.end(ctx, false) // fails on PostgreSQL if fn has ignored a statement's error
	}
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
