package inbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// recordTimeout limits how long it may take to record an applied effect, even if the handler's context has ended.
const recordTimeout = 5 * time.Second

var errNoInbox = errors.New("in must not be nil")

// After runs fn, which applies the message. Then it records, in a transaction of its
// own, that consumer has handled the message. If the message was handled before, the
// outcome is [Duplicate], which is not an error, and fn does not run.
//
// Each effect of fn must be idempotent, for example through a unique key or a
// conditional update. fn runs again in two cases:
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
// the context that it receives. Ids work as in [Once].
func After(ctx context.Context, in store.Inbox, consumer string, id ID, fn func(context.Context) error) (Result, error) {
	if err := errors.Join(checkKey(consumer, id), require(in != nil, errNoInbox), require(fn != nil, errNoFn)); err != nil {
		return Result{}, err
	}
	release, err := reserve(ctx, reservation{consumer, id.Message})
	if err != nil {
		return Result{}, fmt.Errorf("inbox: %s: waiting for another delivery of %s: %w", consumer, id.Message, err)
	}
	defer release()
	defer endEvent(ctx)
	h := newRecord(consumer, id, handlercall.MemoOf(ctx).Message())
	was, err := in.Handled(ctx, consumer, id.Message)
	switch {
	case err == nil:
		warnOfTwoPlaces(ctx, was, h)
		return Result{Outcome: Duplicate, Earlier: countDuplicate(ctx, in, h, was)}, nil
	case !errors.Is(err, store.ErrNotFound):
		return Result{}, fmt.Errorf("inbox: %s: looking for %s: %w", consumer, id.Message, err)
	}
	inner, run, end := beginCall(ctx, reservation{consumer, id.Message})
	defer end()
	if err := fn(inner); err != nil {
		return Result{}, err
	}
	if run.aside.Load() {
		return Result{Outcome: Aside}, nil
	}
	return recordApplied(ctx, in, h)
}

// countDuplicate returns the updated record. A duplicate that could not be counted is a duplicate all the same.
func countDuplicate(ctx context.Context, in store.Inbox, h, was store.Handled) store.Handled {
	if first, now, err := record(ctx, in, h); err == nil && !first {
		return now
	}
	return was
}

func recordApplied(ctx context.Context, in store.Inbox, h store.Handled) (Result, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	first, was, err := record(ctx, in, h)
	switch {
	case err != nil:
		return Result{}, fmt.Errorf("inbox: %s: %s was applied and could not be recorded, so it will be applied again: %w",
			h.Consumer, h.ID, err)
	case !first:
		warnOfTwoPlaces(ctx, was, h)
		return Result{Outcome: Overlapped, Earlier: was}, nil
	default:
		return Result{Outcome: Applied}, nil
	}
}

func record(ctx context.Context, in store.Inbox, h store.Handled) (first bool, was store.Handled, err error) {
	err = in.WithInbox(ctx, func(tx store.InboxTx) (err error) {
		first, was, err = tx.RecordInbox(ctx, h)
		return err
	})
	return first, was, err
}
