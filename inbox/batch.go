package inbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// Batch applies a batch of messages in one transaction of type T, each message once. Its method Handle is a
// [holdfast.BatchHandler]:
//
//	inbox.Batch[pgx.Tx]{Consumer: "billing", Transaction: tables.InTx(pool), Each: charge}.Handle
//
// Any error rolls the whole transaction back. The message at fault gets its verdict, and the others run again at once, which
// costs them no attempt. So only committed work is acknowledged.
//
// Messages are applied sorted by their ordering keys, so that all batches lock the rows of those keys in the same order.
type Batch[T any] struct {
	// Consumer is the name in the inbox's records, as for [Once].
	Consumer string

	// Transaction begins a transaction, and calls fn with it and with the store's wrapper of it. It commits if fn returns
	// nil, and rolls back otherwise. The stores' InTx and InSQLTx return such a function.
	Transaction func(ctx context.Context, fn func(T, store.InboxTx) error) error

	// Each applies one message that is not a duplicate. Its error is that message's verdict. It may call [Latest], [Sequence]
	// and [SetAside], with the context that it receives. A message is not recorded as handled if it is set aside, or if it is
	// out of order and moves no mark.
	Each func(ctx context.Context, tx T, m *holdfast.Message) error

	// All takes the place of Each, and applies the messages that are not duplicates together. It may return
	// [holdfast.BatchErrors], by the index in its own batch. Any other error is treated like that of a [holdfast.BatchHandler].
	All func(ctx context.Context, tx T, batch []*holdfast.Message) error

	// ID returns the id of a message. nil means [Of].
	ID func(m *holdfast.Message) ID

	// NoRecords leaves the inbox out, for work that is idempotent. Then neither Consumer, ids nor tables are needed.
	NoRecords bool
}

var errNotRun = errors.New("inbox: Batch.Transaction has not called its function")

// Handle makes one transaction. If that commits, it returns nil. Return its error to the consumer, which runs the rest again.
func (b Batch[T]) Handle(ctx context.Context, batch []*holdfast.Message) error {
	return b.handle(ctx, batch, nil)
}

// HandleOne is a [holdfast.Handler] that makes a transaction for each message. Use it instead of [Handle] if bodies are not
// JSON, or to set ID.
func (b Batch[T]) HandleOne(ctx context.Context, m *holdfast.Message) error {
	return b.handle(ctx, []*holdfast.Message{m}, handlercall.MemoOf(ctx))
}

// handle takes the memo of a call that has only one message, or nil.
func (b Batch[T]) handle(ctx context.Context, batch []*holdfast.Message, memo *handlercall.Memo) error {
	if err := b.validate(); err != nil {
		return holdfast.Hold(fmt.Errorf("inbox: %w: %w", store.ErrConfig, err)) // no message is at fault
	}
	items, err := b.identify(batch)
	if err != nil {
		return err
	}
	if memo != nil {
		items[0].memo = memo
	}
	slices.SortStableFunc(items, func(a, b batchItem) int { return cmp.Compare(a.message.OrderingKey, b.message.OrderingKey) })
	batching.InboxLogOf(ctx).AppliesTogether.Store(b.All != nil)
	applyErr := errNotRun
	err = b.Transaction(ctx, func(tx T, tables store.InboxTx) error {
		applyErr = b.apply(ctx, tx, tables, items)
		return applyErr
	})
	if failed, listed := applyErr.(holdfast.BatchErrors); listed { //nolint:errorlint // apply makes them
		return withRestRolledBack(failed, len(batch))
	}
	return cmp.Or(err, applyErr)
}

func (b Batch[T]) validate() error {
	switch {
	case b.Transaction == nil:
		return errors.New("a Batch needs a Transaction")
	case (b.Each == nil) == (b.All == nil):
		return errors.New("a Batch needs either Each or All")
	case b.NoRecords:
		return nil
	}
	return checkText("Batch.Consumer", b.Consumer, MaxConsumer)
}

// withRestRolledBack gives every message of a batch an error.
func withRestRolledBack(failed holdfast.BatchErrors, size int) error {
	if size == 1 {
		return failed[0]
	}
	for i := range size {
		if failed[i] == nil {
			failed[i] = batching.ErrRunAgain
		}
	}
	return failed
}

// batchItem is one message of a batch.
type batchItem struct {
	index   int
	message *holdfast.Message
	record  store.Handled // zero with NoRecords

	// memo is the consumer's own, for a message that came alone. It tells a retry's publications from those of other messages.
	memo *handlercall.Memo
}

func (b Batch[T]) identify(batch []*holdfast.Message) ([]batchItem, error) {
	if b.ID == nil {
		b.ID = Of
	}
	items := make([]batchItem, len(batch))
	failed := holdfast.BatchErrors{}
	for i, m := range batch {
		items[i] = batchItem{index: i, message: m}
		if b.NoRecords {
			continue
		}
		id := b.ID(m)
		items[i].record = newRecord(b.Consumer, id, m)
		if err := checkKey(b.Consumer, id); err != nil {
			failed[i] = err
		}
	}
	if len(failed) > 0 {
		return nil, withRestRolledBack(failed, len(batch))
	}
	return items, nil
}

func (b Batch[T]) apply(ctx context.Context, tx T, tables store.InboxTx, items []batchItem) error {
	if b.NoRecords {
		return b.applyNew(ctx, tx, tables, items)
	}
	for len(items) > 0 {
		distinct, repeated := splitRepeatedIDs(items)
		fresh, err := recordBatch(ctx, tables, distinct)
		if err != nil {
			return fmt.Errorf("inbox: %s: recording a batch: %w", b.Consumer, err)
		}
		if err := b.applyNew(ctx, tx, tables, fresh); err != nil {
			return err
		}
		items = repeated
	}
	return nil
}

func (b Batch[T]) applyNew(ctx context.Context, tx T, tables store.InboxTx, items []batchItem) error {
	if b.All != nil && len(items) > 0 {
		return inBatchScope(ctx, tables, items, func(ctx context.Context) error { return b.callAll(ctx, tx, items) })
	}
	for i, item := range items {
		err := inBatchScope(ctx, tables, items[i:i+1], func(ctx context.Context) error { return b.Each(ctx, tx, item.message) })
		if err != nil {
			return holdfast.BatchErrors{item.index: err}
		}
	}
	return nil
}

// callAll translates the indexes of All's errors into those of the whole batch.
func (b Batch[T]) callAll(ctx context.Context, tx T, items []batchItem) error {
	messages := make([]*holdfast.Message, len(items))
	for i, item := range items {
		messages[i] = item.message
	}
	given := slices.Clone(messages)
	err := b.All(ctx, tx, given)
	each, listed := err.(holdfast.BatchErrors) //nolint:errorlint // wrapped ones concern the whole batch
	if !listed {
		return err
	}
	failed := holdfast.BatchErrors{}
	for i, failure := range each {
		switch {
		case failure == nil:
		case i < 0 || i >= len(items) || !slices.Equal(given, messages):
			return fmt.Errorf("inbox: Batch.All has changed its batch, or named an index outside of it: %w", failure)
		default:
			failed[items[i].index] = failure
		}
	}
	if len(failed) == 0 {
		return nil
	}
	return failed
}
