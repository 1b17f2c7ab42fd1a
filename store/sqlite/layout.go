package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// DefaultPrefix is the prefix of a Layout without a Prefix.
const DefaultPrefix = "holdfast_"

const maxPrefix = 40

// Layout says what the tables are called. Different layouts in one file do not affect each other.
type Layout struct {
	// Prefix begins the name of every table and index. Empty means "holdfast_". It
	// consists of lower-case letters, digits and underscores, does not begin with a
	// digit, and has at most 40 bytes. SQLite reserves "sqlite_" for itself.
	Prefix string
}

// Execer is the part of a database/sql transaction that the store needs.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Tx wraps the caller's transaction: a *sql.Tx, or an ORM's wrapper of one. The caller
// still has to end it. Like the transaction, the result is not safe for concurrent use.
// Outside a transaction, as on a pool, every write fails with [store.ErrConfig].
func (l Layout) Tx(tx Execer) *Tx {
	n, err := l.names()
	needsProbe, txErr := storesql.CheckTransaction(tx)
	return &Tx{conn: tx, tableNames: n, invalid: cmp.Or(err, txErr), needsTxProbe: needsProbe}
}

// InTx returns a function that runs its callback in a transaction of db. Pass it to inbox.Handle or inbox.Batch. The
// callback gets the transaction twice: as it is, and wrapped for the inbox.
func (l Layout) InTx(db *sql.DB) func(context.Context, func(*sql.Tx, store.InboxTx) error) error {
	return func(ctx context.Context, fn func(*sql.Tx, store.InboxTx) error) error {
		return storesql.InTransaction(ctx, db, func(tx *sql.Tx) error { return fn(tx, l.Tx(tx)) })
	}
}

var prefixPattern = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// tableNames makes statements with the names of one layout.
type tableNames struct {
	prefix   string
	replacer *strings.Replacer
}

// tables lists all tables, without their prefix.
var tables = []string{"outbox", "relays", "leases", "owners", "inbox", "inbox_work", "marks", "set_aside"}

func (l Layout) names() (tableNames, error) {
	prefix := cmp.Or(l.Prefix, DefaultPrefix)
	if !prefixPattern.MatchString(prefix) || len(prefix) > maxPrefix || strings.HasPrefix(prefix, "sqlite_") {
		return tableNames{}, fmt.Errorf("%w: prefix %q: want lower-case letters, digits and underscores, no digit first, at most %d bytes, not sqlite_",
			store.ErrConfig, prefix, maxPrefix)
	}
	pairs := []string{"{now}", nowMicrosSQL}
	for _, table := range tables {
		pairs = append(pairs, "{"+table+"}", prefix+table)
	}
	return tableNames{prefix, strings.NewReplacer(pairs...)}, nil
}

// sql puts the tables' names and the clock into a statement: {outbox}, {now}.
func (n tableNames) sql(statement string) string { return n.replacer.Replace(statement) }

// nowMicrosSQL is the database's clock in microseconds since 1970, which SQLite reads in milliseconds. It is constant within a
// statement.
const nowMicrosSQL = `(CAST(round(unixepoch('now', 'subsec') * 1000) AS INTEGER) * 1000)`
