package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/store"
)

// DefaultSchema is the schema of a Layout without a Schema.
const DefaultSchema = "holdfast"

// The most bytes of a Layout's Schema and Prefix. PostgreSQL cuts an identifier at 63 bytes, and Prefix has to leave
// room for the rest of the name of each table and index.
const (
	maxSchema = 40
	maxPrefix = 20
)

// Layout says where the tables are in a database. The zero value is the schema
// "holdfast". Different layouts in one database do not affect each other.
type Layout struct {
	// Schema is the schema of the tables. Migrate creates it if it is missing. Empty
	// means "holdfast". It consists of lower-case letters, digits and underscores, does
	// not begin with a digit, has at most 40 bytes, and is not a reserved word of SQL.
	Schema string

	// Prefix begins the name of every table and index. It may be empty. Otherwise the
	// rules for Schema apply, with at most 20 bytes.
	Prefix string
}

// Tx wraps the caller's transaction, so that the outbox and the inbox can be written in it. The caller still has to end
// it. Like the transaction, the result is not safe for concurrent use.
func (l Layout) Tx(tx pgx.Tx) *Tx { return &Tx{layout: l, conn: pgxTx{tx}} }

// SQLTx is [Layout.Tx] for a transaction of database/sql, with pgx's driver or lib/pq.
// It accepts a *sql.Tx, or an ORM's wrapper of one, such as GORM's tx.Statement.ConnPool.
// With bun, pass tx.Tx, because bun's own methods do not pass arguments on to the driver.
// Outside a transaction, as on a pool, every write fails with [store.ErrConfig].
func (l Layout) SQLTx(tx Execer) *Tx { return &Tx{layout: l, conn: sqlTx{tx}} }

// Execer is the part of a database/sql transaction that the store needs.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Batch returns an outbox that adds its statements to b instead of sending them, so that a message goes to the database
// together with your business statements. If the database refuses one, the error is in the batch's results.
func (l Layout) Batch(b *pgx.Batch) store.OutboxTx { return batchTx{l, b} }

func (l Layout) withDefaults() Layout {
	if l.Schema == "" {
		l.Schema = DefaultSchema
	}
	return l
}

// namePattern accepts only names that need no quotes in SQL, because they are put into statements as they are.
var namePattern = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// tableNames holds the table names of a layout, ready for SQL.
type tableNames struct {
	schema, prefix string
	replacer       *strings.Replacer // replaces {Outbox} and the other placeholders that the method values lists
	cache          *sync.Map         // maps a statement with placeholders to the result of the method sql
}

// tableNamesCache caches the names for each layout, because a producer needs them in each transaction.
var tableNamesCache sync.Map

// names validates the layout, and returns the names of its tables.
func (l Layout) names() (tableNames, error) {
	if n, known := tableNamesCache.Load(l); known {
		return n.(tableNames), nil
	}
	n, err := l.withDefaults().newNames()
	if err == nil {
		tableNamesCache.Store(l, n)
	}
	return n, err
}

func (l Layout) newNames() (tableNames, error) {
	if !namePattern.MatchString(l.Schema) || len(l.Schema) > maxSchema {
		return tableNames{}, fmt.Errorf("%w: schema %q: want lower-case letters, digits and underscores, no digit first, at most %d bytes",
			store.ErrConfig, l.Schema, maxSchema)
	}
	if l.Prefix != "" && (!namePattern.MatchString(l.Prefix) || len(l.Prefix) > maxPrefix) {
		return tableNames{}, fmt.Errorf("%w: prefix %q: want lower-case letters, digits and underscores, no digit first, at most %d bytes",
			store.ErrConfig, l.Prefix, maxPrefix)
	}
	n := tableNames{schema: l.Schema, prefix: l.Prefix, cache: &sync.Map{}}
	var pairs []string
	for word, name := range n.values() {
		pairs = append(pairs, "{"+word+"}", name)
	}
	n.replacer = strings.NewReplacer(pairs...)
	return n, nil
}

// sql puts the tables' names into a statement of this package: {Outbox} and so on. It caches the result.
func (n tableNames) sql(statement string) string {
	if ready, known := n.cache.Load(statement); known {
		return ready.(string)
	}
	ready := n.fill(statement)
	n.cache.Store(statement, ready)
	return ready
}

// fill is [tableNames.sql] without the cache, for a statement whose text varies.
func (n tableNames) fill(statement string) string { return n.replacer.Replace(statement) }

// table returns the full name of a table: holdfast.outbox for "outbox". Nothing is quoted, because goose, the library
// that runs the migrations, looks its table of versions up by the plain name.
func (n tableNames) table(name string) string { return n.schema + "." + n.prefix + name }

// values returns the placeholders that migrations and statements may use.
func (n tableNames) values() map[string]string {
	return map[string]string{
		"Schema": n.schema, "Prefix": n.prefix,
		"Outbox": n.table("outbox"), "Relays": n.table("relays"), "Leases": n.table("leases"), "Owners": n.table("owners"),
		"Inbox": n.table("inbox"), "Work": n.table("inbox_work"), "Marks": n.table("marks"), "Aside": n.table("set_aside"),
	}
}
