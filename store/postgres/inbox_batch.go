package postgres

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// InTx returns a function that runs its callback in a transaction of db, a pool or a connection of pgx. Pass it to
// inbox.Handle or inbox.Batch. The callback gets the transaction twice: as it is, and wrapped for the inbox.
//
// If db is a [pgxpool.Pool], and a handler still runs a second after its context has ended, InTx closes that
// connection. The transaction then rolls back, and the pool can open another connection. InTx closes nothing for any
// other db, such as your own wrapper of a pool.
func (l Layout) InTx(db interface {
	Begin(ctx context.Context) (pgx.Tx, error)
},
) func(context.Context, func(pgx.Tx, store.InboxTx) error) error {
	return func(ctx context.Context, fn func(pgx.Tx, store.InboxTx) error) error {
		db := db // a copy for this call, which may replace it
		if pool, isPool := db.(*pgxpool.Pool); isPool {
			conn, release, err := acquireUntilDone(ctx, pool)
			if err != nil {
				return err
			}
			defer release()
			db = conn
		}
		return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error { return fn(tx, l.Tx(tx)) })
	}
}

// InSQLTx is [Layout.InTx] for database/sql.
func (l Layout) InSQLTx(db *sql.DB) func(context.Context, func(*sql.Tx, store.InboxTx) error) error {
	return func(ctx context.Context, fn func(*sql.Tx, store.InboxTx) error) error {
		return storesql.InTransaction(ctx, db, func(tx *sql.Tx) error { return fn(tx, l.SQLTx(tx)) })
	}
}
