// Package sqldb is the database interface of the failure store. Its rules and statements are written once,
// and each database only says how to run them.
//
// A statement names a table as {name}, and the database's clock as {now}, in microseconds
// since 1970. Its parameters are $1, $2 and so on. It tests for a member of an []int64 or a
// []string with "= ANY($1)".
package sqldb

import (
	"context"
	"errors"
	"io/fs"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/store"
)

// DB is the tables of one failure store. Its errors have the classes of package store.
type DB interface {
	// Migrate applies the migrations in files. Their templates get Table and Index, which
	// begin names; the types Key and Bytes; and Postgres, which is empty on other databases.
	Migrate(ctx context.Context, files fs.FS) error

	// Verify looks for damage that transactions would only meet later. It may read the whole
	// database. Call it again after an error.
	Verify(ctx context.Context) error

	// Read runs fn on one snapshot.
	Read(ctx context.Context, doing string, fn func(Tx) error) error

	// Write runs fn while nobody else writes under that lock. If fn returns nil, it commits
	// to disk, whatever the database's settings say.
	Write(ctx context.Context, doing, lock string, fn func(Tx) error) error
}

// Identifier is a DB that can tell its tables from a restored copy of them.
type Identifier interface {
	// Identity differs in a restored dump or a copied file, but not in a snapshot or on a standby.
	// It is empty if it is not known.
	Identity(ctx context.Context) (string, error)
}

// StatementReader is a DB for which a transaction costs several statements.
type StatementReader interface {
	// ReadStatement runs fn, which makes one query, outside a transaction.
	ReadStatement(ctx context.Context, doing string, fn func(Tx) error) error
}

// ReadOne runs fn, which makes one query, in the cheapest way that db has.
func ReadOne(ctx context.Context, db DB, doing string, fn func(Tx) error) error {
	if r, can := db.(StatementReader); can {
		return r.ReadStatement(ctx, doing, fn)
	}
	return db.Read(ctx, doing, fn)
}

// Tx is a transaction. After the first error, statements do nothing and queries find
// nothing. The transaction then returns that error, whatever its function returns.
type Tx interface {
	// Exec may wait for the next query or the commit, to share a round trip with it.
	Exec(statement string, args ...any)

	// Each scans each row into the pointers, and then calls row, which must not use the
	// transaction.
	Each(statement string, args, into []any, row func())

	// Insert adds rows in the fastest way that the database has.
	Insert(table string, columns []string, rows [][]any)
}

// Prefix tells the tables of the failure store from those of outbox and inbox.
const Prefix = "failure_"

var placeholder = regexp.MustCompile(`\{[a-z_]+\}`)

// Fill puts the clock and the names of the tables, which begin with start, into a statement.
func Fill(statement, start, now string) string {
	return placeholder.ReplaceAllStringFunc(statement, func(name string) string {
		if name == "{now}" {
			return now
		}
		return start + name[1:len(name)-1]
	})
}

// HasClass reports whether err has one of the classes of package store already.
func HasClass(err error) bool {
	return slices.ContainsFunc([]error{
		store.ErrUnreachable, store.ErrRefused, store.ErrSchema, store.ErrConfig, store.ErrFull, store.ErrBusy,
		store.ErrNotFound, store.ErrDuplicate,
	}, func(class error) bool { return errors.Is(err, class) })
}
