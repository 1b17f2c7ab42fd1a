package inbox

// A handler of batches may go on after one of its messages has failed, and commit the others. What the failed message's
// function has written by then would be committed too, and again with each retry. So [Once] runs that function in a
// savepoint. A handler of one message returns the error and rolls back, and is spared the two round trips.

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/store"
)

// savepoint surrounds the function of one call of Once. The zero value stands for none, and its methods do nothing.
type savepoint struct{ tx store.InboxTx }

// setSavepoint sets a savepoint for call, if that needs one. A context that comes from no handler may be one that a handler
// of batches has made for itself, so it gets one too.
func setSavepoint(ctx context.Context, tx store.InboxTx, call *activeCall) (savepoint, error) {
	if handlercall.MemoOf(ctx).Message() != nil {
		return savepoint{}, nil
	}
	key := keyOfTransaction(tx)
	for outer := call.outer; outer != nil; outer = outer.outer {
		if in := outer.savepointIn.Load(); in != nil && *in == key { // a transaction has one at a time
			return savepoint{}, nil
		}
	}
	call.savepointIn.Store(&key)
	if err := tx.Savepoint(ctx); err != nil {
		return savepoint{}, outageIfUnmigrated(fmt.Errorf("inbox: %w", err))
	}
	return savepoint{tx}, nil
}

func (s savepoint) end(ctx context.Context, rollBack bool) error {
	if s.tx == nil {
		return nil
	}
	if err := s.tx.EndSavepoint(ctx, rollBack); err != nil {
		return fmt.Errorf("inbox: after applying a message: %w", err)
	}
	return nil
}
