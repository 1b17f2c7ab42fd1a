package inbox

// The caller of [Once] owns the transaction, so it can commit the record and then fail. Its retry would be skipped as a
// duplicate. The consumer parks such a message as possibly half done, and this file gives it the facts for that. The same
// happens if the function of a [Batch] commits, although it must not.

import (
	"context"
	"database/sql"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// OnceOption is an option of [Once].
type OnceOption uint8

// DoneAtCommit says that the transaction has all the work that must not be lost. Use it if the handler goes on after
// the commit on purpose, with work that may be skipped, or that it also does for a duplicate. If that work fails, a
// retry that finds the duplicate is then done, and not parked as possibly half done.
const DoneAtCommit OnceOption = 1

// onceReport tells the consumer what one call of Once has found.
type onceReport struct {
	memo         *handlercall.Memo // nil if it reports nothing
	doneAtCommit bool
}

// reportOf begins the report on a record. Inside another function of the inbox there is none, because that one decides
// when the message is handled.
func reportOf(ctx context.Context, key messageKey, options []OnceOption) onceReport {
	if callIn(ctx) != nil {
		return onceReport{}
	}
	r := onceReport{memo: handlercall.MemoOf(ctx), doneAtCommit: slices.Contains(options, DoneAtCommit)}
	if !r.doneAtCommit {
		r.memo.NameRecord(key.consumer + " " + key.id)
	}
	return r
}

func (r onceReport) add(fact handlercall.InboxUse) {
	if r.doneAtCommit && fact != handlercall.RolledBack {
		fact = handlercall.DoneAtCommit
	}
	r.memo.AddInboxUse(fact)
}

// runsAgain reports whether a person has asked to repeat the work of a duplicate.
func (r onceReport) runsAgain() bool {
	return !r.doneAtCommit && r.memo.InboxUse().Has(handlercall.RunAgain)
}

// afterForgetting says what has become of the record of a failed function, given the result of removing it. If that has
// failed, the function may have committed the transaction itself.
func afterForgetting(err error) handlercall.InboxUse {
	if err == nil || batching.IsAborted(err) {
		return handlercall.RolledBack
	}
	return handlercall.Recorded
}

// reportOfBatch begins the report on the records of a Batch. A message that may be half done always comes alone.
func reportOfBatch(ctx context.Context, items []batchItem) onceReport {
	if len(items) != 1 || items[0].record.ID == "" {
		return onceReport{}
	}
	return reportOf(ctx, messageKey{items[0].record.Consumer, items[0].record.ID}, nil)
}

// afterFailedBatch returns the error of a Batch whose function has failed with err. If that function has ended the
// transaction itself, it may have committed the records of all messages, so all of them fail.
func afterFailedBatch(ctx context.Context, tx store.InboxTx, items []batchItem, err error) error {
	hasEnded := errors.Is(tx.Savepoint(ctx), sql.ErrTxDone) && ctx.Err() == nil // database/sql rolls back when ctx ends
	if !hasEnded {
		return err
	}
	handlercall.MemoOf(ctx).AddInboxUse(handlercall.Recorded)
	if listed, isPerMessage := err.(batching.RolledBack); isPerMessage { //nolint:errorlint // Batch.apply makes them
		err = listed[0].Err
	}
	failed := make(batching.RolledBack, len(items))
	for i, item := range items {
		failed[i] = batching.Failure{Message: item.message, Err: err}
	}
	return failed
}
