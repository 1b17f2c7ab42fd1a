package failuredb

// This file has the operations whose SQL depends on the database. In a statement, {name} is the table of that name.

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// Row describes the columns that [Tx.Upsert] writes, by what happens to them if the key exists. Each field but Table is
// a list of columns, separated by spaces.
type Row struct {
	Table   string
	Key     string
	Keep    string // they stay as they are
	Replace string
	Add     string // the value is added to the stored one
}

// Upsert inserts a row, or updates the one with its key. The values have the order of the fields of [Row].
func (t *Tx) Upsert(r Row, values ...any) { t.Exec(r.statement(), values...) }

func (r Row) statement() string {
	key, replaced, added := strings.Fields(r.Key), strings.Fields(r.Replace), strings.Fields(r.Add)
	columns := slices.Concat(key, strings.Fields(r.Keep), replaced, added)
	var parameters, changes []string
	for i := range columns {
		parameters = append(parameters, "$"+strconv.Itoa(i+1))
	}
	for _, column := range replaced {
		changes = append(changes, column+" = excluded."+column)
	}
	for _, column := range added {
		changes = append(changes, column+" = t."+column+" + excluded."+column)
	}
	action := "NOTHING"
	if len(changes) > 0 {
		action = "UPDATE SET " + strings.Join(changes, ", ")
	}
	return fmt.Sprintf("INSERT INTO {%s} AS t (%s) VALUES (%s) ON CONFLICT (%s) DO %s",
		r.Table, strings.Join(columns, ", "), strings.Join(parameters, ", "), strings.Join(key, ", "), action)
}

// InsertMissing runs an INSERT ... SELECT, and leaves out the rows whose key exists. The SELECT needs a WHERE, without
// which SQLite would read the appended ON as part of a join.
func (t *Tx) InsertMissing(insert string, args ...any) {
	t.Exec(insert+" ON CONFLICT DO NOTHING", args...)
}

// Delete removes rows, and returns one column of them.
func Delete[T any](t *Tx, table, column, where string, args ...any) (deleted []T) {
	var v T
	t.Each("DELETE FROM {"+table+"} WHERE "+where+" RETURNING "+column, args, []any{&v}, func() { deleted = append(deleted, v) })
	return deleted
}

// sqliteFile tells the two databases apart: only SQLite's [sqldb.DB] has this method.
type sqliteFile interface{ Vacuum(context.Context) error }

// UnlockAudit switches off the trigger that forbids updates of the audit log, until t calls lock. No other transaction
// sees the log without its trigger.
func (d DB) UnlockAudit(t *Tx) (lock func()) {
	off, on := `ALTER TABLE {audit} DISABLE TRIGGER unchanged`, `ALTER TABLE {audit} ENABLE TRIGGER unchanged`
	if _, is := d.Tables.(sqliteFile); is {
		// SQLite cannot disable a trigger. So drop it, and read its CREATE statement into on.
		off = `DROP TRIGGER {audit_update}`
		t.Each(`SELECT sql FROM sqlite_master WHERE name = '{audit_update}'`, nil, []any{&on}, func() {})
	}
	t.Exec(off)
	return func() { t.Exec(on) }
}

// PurgeDeleted removes the bytes of deleted rows from the disk, as far as a client can.
func (d DB) PurgeDeleted(ctx context.Context) error {
	if file, is := d.Tables.(sqliteFile); is {
		return file.Vacuum(ctx)
	}
	return nil
}

// Unpurged says, for a person, where deleted data may remain after [DB.PurgeDeleted].
func (d DB) Unpurged() []string {
	if _, is := d.Tables.(sqliteFile); is {
		return nil
	}
	return []string{"PostgreSQL's write-ahead log, statement log and replicas, and its files until VACUUM FULL ANALYZE"}
}

// Identity returns a value that differs in a restored dump or a copied file, or "" if the database has none. See
// [sqldb.Identifier].
func (d DB) Identity(t *Tx) string {
	if db, can := d.Tables.(sqldb.Identifier); can {
		return db.Identity(t.Tx)
	}
	return ""
}
