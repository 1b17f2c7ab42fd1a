package sqlite

import (
	"context"
	"database/sql"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// InTx returns the transaction of inbox.Handle and inbox.Batch.
func (l Layout) InTx(db *sql.DB) func(context.Context, func(*sql.Tx, store.InboxTx) error) error {
	return func(ctx context.Context, fn func(*sql.Tx, store.InboxTx) error) error {
		return storesql.InTransaction(ctx, db, func(tx *sql.Tx) error { return fn(tx, l.Tx(tx)) })
	}
}
