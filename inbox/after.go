package inbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// recordTimeout limits a write to the inbox's tables that must happen even if the handler's context has ended.
const recordTimeout = 5 * time.Second

var errNoInbox = errors.New("in must not be nil")

// After skips duplicates for work that does not fit into one transaction, such as a call of another service.
//
// It runs fn, which applies the message. Then it records in the inbox's table, in a transaction of its own, that
// consumer has handled the message. If the message was handled before, the outcome is [Duplicate], which is not an
// error, and fn does not run.
//
// Each effect of fn must be idempotent, for example through a unique key or a conditional update. fn runs again if it
// has failed or set the message aside. Even after a success, it runs again in two cases:
//
//   - The process ends, or the record fails, between the effect and the record. If
//     After can still return, it returns the error, and the message is redelivered.
//   - Another process handles the same message at the same time. The one that finishes
//     last gets [Overlapped].
//
// If one transaction can hold the record and the effect, use [Once]. After never writes
// the record before the effect, because a crash in between would lose the effect.
//
// Within one process, a second delivery of the message waits until the first is over or
// ctx ends. Then it is a duplicate, or it runs if the first has failed. So fn must not
// call After for the same message.
//
// If fn returns an error, After returns it unchanged and records nothing. fn must use
// the context that it receives. Ids, and one id from two places, work as in [Once].
func After(ctx context.Context, in store.Inbox, consumer string, id ID, fn func(context.Context) error) (Result, error) {
	if err := errors.Join(checkKey(consumer, id), require(in != nil, errNoInbox), require(fn != nil, errNoFn)); err != nil {
		return Result{}, err
	}
	release, err := reserve(ctx, messageKey{consumer, id.Message})
	if err != nil {
		return Result{}, fmt.Errorf("inbox: %s: waiting for another delivery of %s: %w", consumer, id.Message, err)
	}
	defer release()
	defer endEvent(ctx) // a message may have several events, and SetAside undoes the order checks of the last one only
	handled := newRecord(consumer, id, handlercall.MemoOf(ctx).Message())
	earlier, duplicate, err := findDuplicate(ctx, in, handled)
	if err != nil {
		return Result{}, recordingError(handled, err)
	}
	if duplicate {
		return Result{Outcome: Duplicate, Earlier: countDuplicate(ctx, in, handled, earlier)}, nil
	}
	inner, call, end := beginCall(ctx, nil, messageKey{consumer, id.Message})
	defer end()
	if err := fn(inner); err != nil {
		return Result{}, err
	}
	if call.aside.Load() { // fn has put the message off with SetAside, and a record would keep it from running later
		return Result{Outcome: Aside}, nil
	}
	return recordApplied(ctx, in, handled)
}

// findDuplicate reports whether the message is a duplicate of the record earlier. It writes nothing.
func findDuplicate(ctx context.Context, in store.Inbox, handled store.Handled) (earlier store.Handled, duplicate bool, err error) {
	earlier, err = in.Handled(ctx, handled.Consumer, handled.ID)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return earlier, false, nil
	case err != nil, hasPlaceOf(earlier, handled):
		return earlier, err == nil, err
	}
	err = in.WithInbox(ctx, func(tx store.InboxTx) (err error) {
		duplicate, err = tx.ComparePlaces(ctx, earlier, handled.Place())
		return err
	})
	return earlier, duplicate, err
}

// countDuplicate adds one to the duplicates of the earlier record, and returns the updated record. If that fails, it
// returns the earlier record: the message is a duplicate all the same.
func countDuplicate(ctx context.Context, in store.Inbox, handled, earlier store.Handled) store.Handled {
	var first bool
	var updated store.Handled
	err := in.WithInbox(ctx, func(tx store.InboxTx) (err error) {
		first, updated, err = tx.RecordInbox(ctx, handled)
		return err
	})
	if err != nil || first {
		return earlier
	}
	return updated
}

// recordApplied records a message whose effect has happened. It does so even if ctx has ended, because without the
// record the effect would be repeated.
func recordApplied(ctx context.Context, in store.Inbox, handled store.Handled) (Result, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	var first bool
	var earlier store.Handled
	err := in.WithInbox(ctx, func(tx store.InboxTx) (err error) {
		first, earlier, err = recordMessage(ctx, tx, &handled)
		if errors.Is(err, store.ErrOtherPlace) { // the other place came while fn ran, and a held message could only run again
			return addPlace(ctx, tx, &handled, earlier)
		}
		return err
	})
	switch {
	case err != nil:
		return Result{}, fmt.Errorf("inbox: %s: %s was applied and could not be recorded, so it will be applied again: %w",
			handled.Consumer, handled.ID, err)
	case !first:
		return Result{Outcome: Overlapped, Earlier: earlier}, nil
	default:
		return Result{Outcome: Applied}, nil
	}
}
