// Package sqldb is the database interface of the failure store, in which Holdfast keeps messages that consumers could
// not process. The store's rules and statements are written once, and each database (store/postgres, store/sqlite) only
// says how to run them. Start with [DB] and [Tx].
//
// A statement names a table as {name}, and the database's clock as {now}, in microseconds since 1970. Its parameters
// are $1, $2 and so on. It tests for a member of an []int64 or a []string with "= ANY($1)".
//
// An argument named doing says what the caller is doing, for the text of an error.
package sqldb

import (
	"context"
	"errors"
	"io/fs"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/store"
)

// DB runs transactions on the tables of one failure store. Its errors wrap those of package store, such as
// [store.ErrBusy].
type DB interface {
	// Migrate applies the pending migrations in files, and then runs fn. Both are one transaction, during which nobody
	// else writes under any of the locks.
	//
	// The files are templates with these variables: Table and Index are the prefixes of names, Key and Bytes are column
	// types, and Postgres is empty on other databases.
	Migrate(ctx context.Context, files fs.FS, locks []string, fn func(Tx) error) error

	// Verify looks for damage that transactions would only meet later. It may read the whole
	// database. Call it again after an error.
	Verify(ctx context.Context) error

	// Read runs fn on one snapshot.
	Read(ctx context.Context, doing string, fn func(Tx) error) error

	// Write runs fn in a transaction, while nobody else writes under the lock of that name. If fn returns nil, it
	// commits to disk, whatever the database's settings say.
	Write(ctx context.Context, doing, lock string, fn func(Tx) error) error
}

// Identifier is a DB that can tell its tables from a restored copy of them.
type Identifier interface {
	// Identity differs in a restored dump or a copied file, but not in a snapshot or on a standby.
	// It is empty if it is not known. A transaction that changes the store's version may change it too.
	Identity(tx Tx) string
}

// StatementReader is a DB that can run one query without a transaction, which saves the statements that begin and end
// it.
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

// Prefix begins the names of the failure store's tables, which may share a database with those of the outbox and the
// inbox.
const Prefix = "failure_"

var placeholder = regexp.MustCompile(`\{[a-z_]+\}`)

// Fill replaces the placeholders of a statement: {now} with the SQL in now, and each {name} with tablePrefix and the
// name.
func Fill(statement, tablePrefix, now string) string {
	return placeholder.ReplaceAllStringFunc(statement, func(name string) string {
		if name == "{now}" {
			return now
		}
		return tablePrefix + name[1:len(name)-1]
	})
}

// HasClass reports whether err already wraps one of the errors by which package store classifies failures.
func HasClass(err error) bool {
	return slices.ContainsFunc([]error{
		store.ErrUnreachable, store.ErrRefused, store.ErrSchema, store.ErrConfig, store.ErrFull, store.ErrBusy,
		store.ErrNotFound, store.ErrDuplicate,
	}, func(class error) bool { return errors.Is(err, class) })
}
