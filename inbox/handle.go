package inbox

import (
	"context"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/store"
)

// Handle returns a handler that applies each message once, in a transaction of its own:
//
//	inbox.Handle("billing", tables.InTx(pool), charge)
//
// It decodes the body as [holdfast.JSON] does, and parks a malformed one before any transaction begins. Then it begins the
// transaction, records the message for consumer, calls apply and commits. A duplicate is done without a call. A message
// without an id ([Of]) is parked. The stores' InTx and InSQLTx return a transaction: see [Batch].Transaction.
//
// An error of apply rolls everything back, and is the message's verdict. If the commit fails, or apply has ignored an error
// that ended the transaction, the message is retried. apply must not commit. If it does, and then fails, the message is
// parked with [holdfast.ReasonHalfDone]. It may add to the outbox, and call [Latest], [Sequence] and [SetAside], with the
// context that it receives.
//
// For other formats, or for ids of your own, use [Batch.HandleOne].
func Handle[Tx, Body any](
	consumer string,
	transaction func(ctx context.Context, fn func(Tx, store.InboxTx) error) error,
	apply func(ctx context.Context, tx Tx, body Body, m *holdfast.Message) error,
) holdfast.Handler {
	return holdfast.JSON(func(ctx context.Context, body Body, m *holdfast.Message) error {
		each := func(ctx context.Context, tx Tx, m *holdfast.Message) error { return apply(ctx, tx, body, m) }
		return Batch[Tx]{Consumer: consumer, Transaction: transaction, Each: each}.HandleOne(ctx, m)
	})
}
