package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// Tx is the caller's transaction, in which a producer or a consumer writes. It implements [store.OutboxTx],
// [store.InboxTx] and [store.SetAsideTx]. [Layout.Tx] and [Layout.SQLTx] make it.
//
// After an error of the database, PostgreSQL only allows a rollback. [store.ErrConfig] usually comes from a check
// before anything is sent, so the transaction can go on. It cannot if that error wraps one of the database.
type Tx struct {
	layout Layout
	conn   conn
}

var (
	_ store.OutboxTx   = (*Tx)(nil)
	_ store.InboxTx    = (*Tx)(nil)
	_ store.SetAsideTx = (*Tx)(nil)
)

// Unwrap returns the caller's transaction. The inbox recognises two wrappers of one transaction by it.
func (t *Tx) Unwrap() any { return t.conn.handle() }

// Savepoint implements [store.InboxTx].
func (t *Tx) Savepoint(ctx context.Context) error {
	err := t.conn.control(ctx, "SAVEPOINT holdfast_once")
	if errors.Is(err, pgx.ErrTxClosed) || sqlState(err) == codeNoTransaction {
		err = fmt.Errorf("%w: %w", sql.ErrTxDone, err)
	}
	return classify("setting a savepoint", "", err)
}

// EndSavepoint implements [store.InboxTx].
func (t *Tx) EndSavepoint(ctx context.Context, rollBack bool) error {
	if rollBack {
		if err := t.conn.control(ctx, "ROLLBACK TO SAVEPOINT holdfast_once"); err != nil {
			return classify("rolling back to a savepoint", "", err)
		}
	}
	return classify("releasing a savepoint", "", t.conn.control(ctx, "RELEASE SAVEPOINT holdfast_once"))
}

// conn abstracts over pgx and database/sql transactions.
type conn interface {
	handle() any
	control(ctx context.Context, statement string) error // for a statement that PostgreSQL refuses outside a transaction
	exec(ctx context.Context, statement string, args ...any) error
	queryRow(ctx context.Context, statement string, args ...any) storesql.Row
}

type pgxTx struct{ tx pgx.Tx }

func (c pgxTx) handle() any { return c.tx }

func (c pgxTx) control(ctx context.Context, statement string) error { return c.exec(ctx, statement) }

func (c pgxTx) exec(ctx context.Context, statement string, args ...any) error {
	_, err := c.tx.Exec(ctx, statement, c.asParameters(args)...)
	return err
}

func (c pgxTx) queryRow(ctx context.Context, statement string, args ...any) storesql.Row {
	return c.tx.QueryRow(ctx, statement, c.asParameters(args)...)
}

// asParameters keeps payloads out of the server's log. With the simple protocol, pgx
// would write them into the statement. The mode that replaces it works behind poolers, too.
func (c pgxTx) asParameters(args []any) []any {
	if conn := c.tx.Conn(); conn != nil && conn.Config().DefaultQueryExecMode == pgx.QueryExecModeSimpleProtocol {
		return append([]any{pgx.QueryExecModeExec}, args...)
	}
	return args
}

type sqlTx struct{ tx Execer }

func (c sqlTx) handle() any { return c.tx }

// codeNoTransaction is no_active_sql_transaction.
const codeNoTransaction = "25P01"

// check makes sure that the next statement runs in a transaction. If the handle's type does not tell, it tries a
// savepoint, which PostgreSQL refuses outside a transaction.
func (c sqlTx) check(ctx context.Context) error {
	ask, err := storesql.CheckTransaction(c.tx)
	if !ask {
		return err
	}
	switch _, err = c.tx.ExecContext(ctx, "SAVEPOINT holdfast_check"); {
	case err == nil:
		_, err = c.tx.ExecContext(ctx, "RELEASE SAVEPOINT holdfast_check")
	case sqlState(err) == codeNoTransaction:
		err = storesql.ErrNoTransaction
	}
	return err
}

// control skips check, whose savepoint would fail in a transaction that waits for a rollback.
func (c sqlTx) control(ctx context.Context, statement string) error {
	_, err := c.tx.ExecContext(ctx, statement)
	return err
}

func (c sqlTx) exec(ctx context.Context, statement string, args ...any) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	_, err := c.tx.ExecContext(ctx, statement, args...)
	return err
}

func (c sqlTx) queryRow(ctx context.Context, statement string, args ...any) storesql.Row {
	if err := c.check(ctx); err != nil {
		return storesql.LazyRow(func(...any) error { return err })
	}
	if q, ok := c.tx.(storesql.Querier); ok {
		return storesql.QueryRow(ctx, q, statement, args...)
	}
	return c.tx.QueryRowContext(ctx, statement, args...)
}
