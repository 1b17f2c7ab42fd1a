package sqlite

// The failure store (package failures) writes its SQL once for all databases, against [sqldb.DB]. This file implements
// that interface for SQLite.
//
// The broker deletes a message once the failure store has committed it. So a write must fail if its commit might not be
// readable later: if commits are not synced, if the file is damaged, or if it was replaced.

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// FailureTables lets package failures keep its tables in this database. They have migrations of their own, so a service
// with an outbox does not get them.
func (s *Store) FailureTables() sqldb.DB { return failureTables{s, s.prefix + sqldb.Prefix} }

// failureTables implements [sqldb.DB]. Its state is in the Store, so all copies share it. In its methods, doing says
// what the caller is doing, for the text of an error.
type failureTables struct {
	*Store
	tablePrefix string // begins the name of each table and index
}

// Migrate implements [sqldb.DB]. Like Write, it needs no locks.
func (f failureTables) Migrate(ctx context.Context, files fs.FS, _ []string, fn func(sqldb.Tx) error) error {
	const doing = "migrating the failure store"
	set := schema.Set{
		Dialect: schema.SQLite, Files: files, Versions: f.tablePrefix + versionTable,
		Values: map[string]string{"Table": f.tablePrefix, "Index": f.tablePrefix, "Key": "INTEGER", "Bytes": "BLOB", "Postgres": ""},
	}
	return f.recordDamage(f.transact(ctx, f.writer, f.beginFairWrite, doing, f.adaptTx(ctx, doing, func(tx sqldb.Tx) error {
		script, err := set.PendingScript(tx)
		if err != nil {
			return err
		}
		if script != "" {
			tx.Exec(script) // the driver takes several statements at once
		}
		return fn(tx)
	})))
}

// Verify checks the whole file for damage, unless that has succeeded before. Damage is remembered only in memory
// (recordDamage), so without this check a restarted process would write to a damaged file again.
func (f failureTables) Verify(ctx context.Context) error {
	if err := f.damageError(); err != nil || f.verified.Load() {
		return err
	}
	var found string
	err := f.reader.QueryRowContext(ctx, "PRAGMA quick_check(1)").Scan(&found) // "ok", or the first fault
	if err == nil && found != "ok" {
		err = fmt.Errorf("%w: %s", errMalformed, strings.Join(strings.Fields(found), " ")) // on one line
	}
	f.verified.Store(err == nil)
	return f.recordDamage(classify("checking the file", err))
}

// Identity implements [sqldb.Identifier], by which the failure store tells its tables from a restored copy of them. It
// returns the file's inode, which usually differs in a restored copy, or "" if that is unknown.
func (f failureTables) Identity(sqldb.Tx) string {
	if f.file == nil { // the caller has supplied the database, so its file is unknown
		return ""
	}
	return inodeOf(f.file)
}

func (f failureTables) Read(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	return f.recordDamage(f.read(ctx, doing, f.adaptTx(ctx, doing, fn)))
}

// Write implements [sqldb.DB]. It ignores its third argument, the name of a lock to take, because a file has one writer
// at a time anyway. It checks the file before the transaction, and again after the commit, because the file may be
// replaced, or found damaged by a reader, in between.
func (f failureTables) Write(ctx context.Context, doing, _ string, fn func(sqldb.Tx) error) error {
	if err := cmp.Or(f.damageError(), f.checkFileIdentity(doing)); err != nil {
		return err
	}
	// beginFairWrite pauses now and then, so that other processes get the write lock too.
	err := f.transact(ctx, f.writer, f.beginFairWrite, doing, f.adaptTx(ctx, doing, func(tx sqldb.Tx) error {
		const full = 2 // the number of synchronous(FULL)
		var synchronous int
		// Scans the one row into synchronous. If that fails, adaptTx returns its error instead of the one below.
		tx.Each("PRAGMA synchronous", nil, []any{&synchronous}, func() {})
		if synchronous < full {
			return fmt.Errorf("%w: the failure store has the only copy of its messages, so it needs synchronous(FULL) and cannot be Relaxed", store.ErrConfig)
		}
		return fn(tx)
	}))
	return cmp.Or(f.recordDamage(err), f.damageError(), f.checkFileIdentity(doing))
}

// Vacuum rewrites the file and empties its write-ahead log, because both keep the bytes of deleted rows. The failure
// store calls it after it has erased data.
func (f failureTables) Vacuum(ctx context.Context) error {
	var busy, frames, copied int // the checkpoint's result; busy is 1 if it was blocked, and the others are not needed
	_, err := f.writer.ExecContext(ctx, "VACUUM")
	if err == nil {
		err = f.writer.QueryRowContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &frames, &copied)
	}
	if busy != 0 {
		return fmt.Errorf("%w: another program is reading the write-ahead log", store.ErrBusy)
	}
	return classify("rewriting the file", err)
}

// recordDamage returns err, and remembers it if it says that the file is damaged.
func (f failureTables) recordDamage(err error) error {
	if isDamage(err) {
		f.damage.CompareAndSwap(nil, &err)
	}
	return err
}

// damageError returns the first error that has shown the file to be damaged, or nil. Writes must stop after it: SQLite
// would go on committing to the pages that look sound, and the broker would delete messages that nobody can read again.
func (f failureTables) damageError() error {
	if err := f.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// checkFileIdentity fails if the open file was deleted, moved or replaced. SQLite would go on committing to it, and
// nobody would ever read that.
func (f failureTables) checkFileIdentity(doing string) error {
	if f.file == nil { // the caller has supplied the database, so its file is unknown
		return nil
	}
	now, err := os.Stat(f.path)
	if err != nil {
		return fmt.Errorf("%w: %s: %w; put the file back, or restart this program", store.ErrUnreachable, doing, err)
	}
	if !os.SameFile(f.file, now) {
		return fmt.Errorf("%w: %s: %s was replaced while it was open; restart this program", store.ErrUnreachable, doing, f.path)
	}
	return nil
}

// adaptTx turns fn into a callback for [Store.transact], which passes it a *sql.Conn. The statements of a [sqldb.Tx]
// return no errors, so fn goes on after a failure as if it had found nothing. That is why an error of a statement takes
// precedence over that of fn.
func (f failureTables) adaptTx(ctx context.Context, doing string, fn func(sqldb.Tx) error) func(Execer) error {
	return func(c Execer) error {
		tx := &failureTx{tablePrefix: f.tablePrefix, ctx: ctx, conn: c.(*sql.Conn), prepared: map[string]*sql.Stmt{}}
		defer tx.closeStatements()
		fnErr := fn(tx)
		return cmp.Or(classify(doing, tx.err), fnErr)
	}
}

// failureTx implements [sqldb.Tx]. After the first error, which stays in err, it runs nothing more.
type failureTx struct {
	tablePrefix string
	ctx         context.Context
	conn        *sql.Conn
	prepared    map[string]*sql.Stmt // by text, because a transaction may run one statement many times
	err         error
}

// anyOf matches PostgreSQL's test for a member of a list, which prepare rewrites for SQLite.
var anyOf = regexp.MustCompile(`= ANY\((\$\d+)\)`)

// listsAsJSON passes lists as JSON, because SQLite has no arrays.
func listsAsJSON(args []any) []any {
	args = slices.Clone(args)
	for i, arg := range args {
		switch arg.(type) {
		case []int64, []string:
			text, _ := json.Marshal(arg) // never fails for these types
			args[i] = string(text)
		}
	}
	return args
}

// prepare translates a statement for SQLite, and returns it prepared, with the context in which to run it. If s.err is
// set, or s.ctx has ended, or preparing fails, the statement is nil and s.err says why.
//
// The returned context cannot be cancelled. Otherwise the driver would start a goroutine to watch it for each
// statement, and statements are short. So s.ctx is checked here, between them.
func (s *failureTx) prepare(statement string) (context.Context, *sql.Stmt) {
	ctx := context.WithoutCancel(s.ctx)
	s.err = cmp.Or(s.err, s.ctx.Err())
	if s.err != nil {
		return ctx, nil
	}
	prepared := s.prepared[statement]
	if prepared == nil {
		// The $1 below is the group of anyOf, so the parameter keeps its number. Fill replaces {now} and each {table}.
		text := sqldb.Fill(anyOf.ReplaceAllString(statement, "IN (SELECT value FROM json_each($1))"), s.tablePrefix, nowMicrosSQL)
		prepared, s.err = s.conn.PrepareContext(ctx, text)
		if s.err == nil {
			s.prepared[statement] = prepared
		}
	}
	return ctx, prepared
}

func (s *failureTx) closeStatements() {
	for _, prepared := range s.prepared {
		prepared.Close()
	}
}

func (s *failureTx) Exec(statement string, args ...any) {
	if ctx, prepared := s.prepare(statement); prepared != nil {
		_, s.err = prepared.ExecContext(ctx, listsAsJSON(args)...)
	}
}

// Each runs a query. It scans each row into the pointers in into, and then calls row.
func (s *failureTx) Each(statement string, args, into []any, row func()) {
	ctx, prepared := s.prepare(statement)
	if prepared == nil {
		return
	}
	var rows *sql.Rows
	if rows, s.err = prepared.QueryContext(ctx, listsAsJSON(args)...); s.err != nil {
		return
	}
	defer rows.Close()
	for rows.Next() {
		if s.err = rows.Scan(into...); s.err != nil {
			return
		}
		row()
	}
	s.err = rows.Err()
}

// rowsPerInsert is the most rows of one INSERT. More rows mean fewer statements to run, but a longer statement takes
// longer to parse.
const rowsPerInsert = 20

// Insert adds rows, rowsPerInsert at a time. It uses OR FAIL, so that SQLite keeps no journal for undoing one
// statement. None is needed, since an error undoes the whole transaction.
func (s *failureTx) Insert(table string, columns []string, rows [][]any) {
	values := "(?" + strings.Repeat(", ?", len(columns)-1) + ")"
	first := fmt.Sprintf("INSERT OR FAIL INTO {%s} (%s) VALUES %s", table, strings.Join(columns, ", "), values)
	var args []any
	for some := range slices.Chunk(rows, rowsPerInsert) {
		ctx, insert := s.prepare(first + strings.Repeat(", "+values, len(some)-1))
		if insert == nil {
			return
		}
		args = args[:0]
		for _, row := range some {
			args = append(args, row...)
		}
		_, s.err = insert.ExecContext(ctx, args...)
	}
}
