package storesql

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"

	"github.com/holdfast-mq/holdfast/store"
)

// ErrNoTransaction refuses a write that a rollback would not undo. An inbox record that outlives
// its effect makes the retry a duplicate, and the message is lost.
var ErrNoTransaction = fmt.Errorf("%w: want a transaction, not a pool or a bare connection: "+
	"pass the *sql.Tx, or with GORM tx.Statement.ConnPool inside db.Transaction", store.ErrConfig)

// CheckTransaction judges handle by its type. It returns [ErrNoTransaction] for nil and for a pool. If ask
// is true, only the database knows: a connection may have run BEGIN, and a wrapper may
// hide anything.
func CheckTransaction(handle any) (ask bool, err error) {
	if v := reflect.ValueOf(handle); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return false, ErrNoTransaction
	}
	_, commits := handle.(interface{ Commit() error })
	_, pool := handle.(interface{ Stats() sql.DBStats })
	if pool && !commits {
		return false, ErrNoTransaction
	}
	// By name, because each library has its own signatures. A session that can both begin
	// and commit may be in either state.
	_, begin := reflect.TypeOf(handle).MethodByName("Begin")
	_, beginTx := reflect.TypeOf(handle).MethodByName("BeginTx")
	return !commits || begin || beginTx, nil
}

// Querier is a transaction that can return several rows.
type Querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// QueryAll reads all rows of a query.
func QueryAll[T any](ctx context.Context, q Querier, read func(Row) (T, error), query string, args ...any) (all []T, err error) {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		v, err := read(rows)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, rows.Err()
}

// QueryRow replaces QueryRowContext, from which a wrapper cannot return an error of its
// own. If GORM cannot prepare a statement, it returns an empty sql.Row, whose Scan panics.
func QueryRow(ctx context.Context, q Querier, query string, args ...any) LazyRow {
	return func(into ...any) error {
		rows, err := q.QueryContext(ctx, query, args...)
		if err != nil {
			return err
		}
		defer func() { _ = rows.Close() }()
		if !rows.Next() {
			if err := rows.Err(); err != nil {
				return err
			}
			return sql.ErrNoRows
		}
		if err := rows.Scan(into...); err != nil {
			return err
		}
		return rows.Close()
	}
}

// LazyRow is a query that runs when it is scanned.
type LazyRow func(into ...any) error

// Scan is [sql.Row.Scan].
func (r LazyRow) Scan(into ...any) error { return r(into...) }
