package mysql

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// Tx is the caller's transaction, in which a producer or a consumer writes. It implements [store.OutboxTx], [store.InboxTx]
// and [store.SetAsideTx]. It changes no setting of the connection, and repeats no statement. After [store.ErrBusy],
// roll back and run the whole transaction again.
type Tx struct {
	conn     conn
	invalid  error // what is wrong with the layout, or with the caller's handle
	hasBegun bool  // the handle's type shows that a transaction was begun, as a *sql.Tx does
}

var (
	_ store.OutboxTx   = (*Tx)(nil)
	_ store.InboxTx    = (*Tx)(nil)
	_ store.SetAsideTx = (*Tx)(nil)
)

// Unwrap returns the caller's transaction. The inbox recognises two wrappers of one transaction by it.
func (t *Tx) Unwrap() any { return t.conn.db }

// CheckTransaction returns [store.ErrBusy] if MySQL has ended the transaction, as it does after a deadlock. Later
// statements would then commit by themselves, so every write begins with this check. It costs one round trip. A session
// with autocommit off would hide the end by beginning a new transaction, and gets [store.ErrConfig].
func (t *Tx) CheckTransaction(ctx context.Context) error {
	if t.invalid != nil {
		return t.invalid
	}
	err := t.conn.exec(ctx, `CALL {check_transaction}(TRUE)`) // TRUE: require autocommit
	switch {
	case serverError(err).SQLState != stateNoTransaction: // also if err is nil
		return classify("checking the transaction", err)
	case t.hasBegun: // there was a transaction, and now there is none
		return endedError(err)
	default: // the caller may never have begun one
		return fmt.Errorf("%w: %w", storesql.ErrNoTransaction, err)
	}
}

// Savepoint implements [store.InboxTx].
func (t *Tx) Savepoint(ctx context.Context) error {
	if t.invalid != nil {
		return t.invalid
	}
	return classify("setting a savepoint", t.conn.exec(ctx, `CALL {inbox_savepoint}(FALSE)`))
}

// EndSavepoint implements [store.InboxTx]. It sends no release, because the next savepoint replaces this one.
func (t *Tx) EndSavepoint(ctx context.Context, rollBack bool) error {
	if !rollBack {
		return nil
	}
	return classify("rolling back to a savepoint", t.conn.exec(ctx, `CALL {inbox_savepoint}(TRUE)`))
}

// inSameTransaction calls fn, and fails if the transaction has ended meanwhile: its savepoint is then gone. It uses
// none of the store's procedures, because inbox.Batch also works in a database without the store's tables.
func inSameTransaction(ctx context.Context, tx Execer, fn func() error) error {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT holdfast_transaction"); err != nil {
		return classify("checking the transaction", err)
	}
	if err := fn(); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "RELEASE SAVEPOINT holdfast_transaction")
	if serverError(err).Number == codeDoesNotExist {
		return endedError(err)
	}
	return classify("checking the transaction", err)
}

func endedError(err error) error {
	return fmt.Errorf("%w: MySQL has ended the transaction after an earlier error or DDL: %w", store.ErrBusy, err)
}

// writeAllOrNone writes several parts as if they were one statement. Without it, the caller could commit the first
// parts after a later one has failed. The procedure {savepoint} sets a savepoint with FALSE, and rolls back to it with
// TRUE.
func writeAllOrNone[T any](ctx context.Context, c conn, parts []T, write func(T) error) error {
	if len(parts) == 1 {
		return write(parts[0])
	}
	if err := c.exec(ctx, `CALL {savepoint}(FALSE)`); err != nil {
		return err
	}
	for _, part := range parts {
		if err := write(part); err != nil {
			after, cancel := context.WithTimeout(context.WithoutCancel(ctx), txTimeout)
			_ = c.exec(after, `CALL {savepoint}(TRUE)`) // fails only if the whole transaction is lost
			cancel()
			return err
		}
	}
	return nil
}

// The widths of the columns, in bytes.
const (
	maxConsumer = 255
	maxText     = 1024
)

// checkLength refuses a text that is too long for its column. MySQL without strict mode would cut it, and two keys
// could become one.
func checkLength(what, text string, limit int) error {
	if len(text) > limit {
		return fmt.Errorf("%w: %s has %d bytes: want at most %d", store.ErrConfig, what, len(text), limit)
	}
	return nil
}
