package sqlite

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/store"
)

//go:embed migrations/*.sql
var migrations embed.FS

// versionTable is where the migration library, goose, records the migrations that it has applied. The name is without
// the prefix of the [Layout].
const versionTable = "migrations"

// migrationSet describes the migrations, for tables with n's prefix.
func (n tableNames) migrationSet() schema.Set {
	files, _ := fs.Sub(migrations, "migrations") // the name is valid
	return schema.Set{
		Dialect: schema.SQLite, Files: files, Values: map[string]string{"Prefix": n.prefix}, Versions: n.prefix + versionTable,
	}
}

// Script returns the SQL of Migrate, or with down that of Rollback, for your own
// migration tool.
func Script(l Layout, down bool) (string, error) {
	n, err := l.names()
	if err != nil {
		return "", err
	}
	return n.migrationSet().Script(down)
}

// Migrate creates the tables, or updates them to this version.
func (s *Store) Migrate(ctx context.Context) error {
	return classify("migrating", s.migrationSet().Up(ctx, s.writer))
}

// Rollback removes the tables with all their rows.
func (s *Store) Rollback(ctx context.Context) error {
	return classify("rolling back", s.migrationSet().Down(ctx, s.writer))
}

// Check implements [store.Outbox]. It also tries a write that matches no row. Otherwise a read-only file would pass,
// and the relay that publishes the outbox would fail only later.
func (s *Store) Check(ctx context.Context) error {
	if s.closed.Load() {
		return errClosed
	}
	want, err := s.expectedSchema(ctx)
	if err != nil {
		return err
	}
	err = s.migrationSet().Verify(ctx, s.reader, want, func(ctx context.Context) ([]schema.Object, error) {
		actual, err := describe(ctx, s.reader, s.prefix)
		return withoutHarmlessExtras(actual, want), err
	})
	if err != nil {
		return classify("checking the tables", err)
	}
	// No lane (partition of the outbox) has a negative number.
	_, err = s.exec(ctx, "checking whether the file takes writes", `UPDATE {leases} SET token = token WHERE lane = -1`)
	if errors.Is(err, store.ErrFull) { // also the class of a read-only file
		return fmt.Errorf("%w, so this user %w", err, store.ErrNoRelay) // "... may not do what a relay does"
	}
	return err
}

// expectedSchema runs the migrations on a database in memory, and describes the result. So no hand-written
// description can disagree with them.
func (s *Store) expectedSchema(ctx context.Context) ([]schema.Object, error) {
	const down = false
	script, err := s.migrationSet().Script(down)
	if err != nil {
		return nil, err
	}
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		return nil, err
	}
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection has its own in-memory database
	if _, err := db.ExecContext(ctx, script); err != nil {
		return nil, classify("making the tables in memory", err)
	}
	return describe(ctx, db, s.prefix)
}

// withoutHarmlessExtras removes from actual what a user or a later migration may have added: columns and indexes
// that are not in want. A unique index stays, and so fails the check, because it could refuse the store's rows.
func withoutHarmlessExtras(actual, want []schema.Object) []schema.Object {
	return slices.DeleteFunc(actual, func(o schema.Object) bool {
		extra := !slices.ContainsFunc(want, func(w schema.Object) bool { return w.Name == o.Name })
		return extra && !strings.Contains(strings.ToUpper(o.Is), "UNIQUE")
	})
}

// describe lists the columns and indexes of the store's tables, each with a name and a definition (the field Is).
func describe(ctx context.Context, db Execer, prefix string) ([]schema.Object, error) {
	var all []schema.Object
	for _, table := range tables {
		columns, err := queryAll(ctx, db, "reading the tables", func(row scanner) (schema.Object, error) { return scanColumn(row, table) },
			`SELECT name, type, "notnull", coalesce(dflt_value, ''), pk FROM pragma_table_xinfo(?)`, prefix+table)
		if err != nil {
			return nil, err
		}
		// An index without sql is one that SQLite has made by itself, for a primary key or a UNIQUE constraint.
		indexes, err := queryAll(ctx, db, "reading the indexes", func(row scanner) (schema.Object, error) { return scanIndex(row, prefix) },
			`SELECT name, sql FROM sqlite_master WHERE type = 'index' AND tbl_name = ? AND sql IS NOT NULL`, prefix+table)
		if err != nil {
			return nil, err
		}
		all = append(all, columns...)
		all = append(all, indexes...)
	}
	return all, nil
}

// scanColumn describes a column, with a definition such as "TEXT not null key 1".
func scanColumn(row scanner, table string) (o schema.Object, err error) {
	var name, columnType, defaultValue string
	var notNull bool
	var keyPosition int // in the primary key, from 1; 0 for other columns
	err = row.Scan(&name, &columnType, &notNull, &defaultValue, &keyPosition)
	o = schema.Object{Name: "column " + table + "." + name, Is: columnType}
	if notNull {
		o.Is += " not null"
	}
	if defaultValue != "" {
		o.Is += " default " + defaultValue
	}
	if keyPosition > 0 {
		o.Is += fmt.Sprintf(" key %d", keyPosition)
	}
	return o, err
}

// scanIndex describes an index. Its definition is its CREATE statement, with each run of white space as one space.
func scanIndex(row scanner, prefix string) (o schema.Object, err error) {
	var name, statement string
	err = row.Scan(&name, &statement)
	o = schema.Object{Name: "index " + strings.TrimPrefix(name, prefix), Is: strings.Join(strings.Fields(statement), " ")}
	return o, err
}
