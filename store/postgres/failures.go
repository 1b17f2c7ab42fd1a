package postgres

// The failure store (package failures) writes its SQL once for all databases, against [sqldb.DB]. This file implements
// that interface for PostgreSQL.
//
// The parameter doing says what a transaction is for, in the text of its error.

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// FailureTables lets package failures keep its tables in the schema of s, under its prefix. They have migrations of
// their own, so a service with an outbox does not get them.
func (s *Store) FailureTables() sqldb.DB { return failureTables{s} }

type failureTables struct{ *Store }

const (
	// failureSettings apply to each transaction:
	//
	//   - The planner's settings make each statement walk its index, with or without statistics.
	//   - The timeouts bound the waits for a lock and for an idle client. That for a lock is the longer one, so a writer
	//     outlasts an idle client that holds its lock.
	//   - requiredSettings has each commit reach the disk, because a message is deleted from its broker once the failure
	//     store has committed it.
	failureSettings = `SELECT set_config('jit', 'off', true), set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
	set_config('enable_hashjoin', 'off', true), set_config('enable_mergejoin', 'off', true), set_config('lock_timeout', '12s', true),
	set_config('idle_in_transaction_session_timeout', '10s', true), ` + requiredSettings

	// lockClass is the first of the two keys of our advisory locks: "hold" in ASCII. pg_locks shows it as classid, and
	// the second key as objid.
	lockClass = "1752132708"

	// evictSQL ends the session that holds the advisory lock $1, if its transaction is more than 30 seconds old and the
	// server is waiting for its client. Such a client has frozen within a statement, or the timeout for an idle one
	// would have ended it. No timeout of the server ends a COPY that waits for its client.
	evictSQL = `SELECT pg_terminate_backend(pid) FROM pg_locks l JOIN pg_stat_activity a USING (pid)
WHERE locktype = 'advisory' AND granted AND classid = ` + lockClass + ` AND objid::bigint = $1 AND datname = current_database()
	AND wait_event_type = 'Client' AND xact_start < now() - interval '30 seconds'`

	// failureTxTimeout ends a transaction whose connection is dead without either end knowing it.
	failureTxTimeout = time.Minute

	// nowMicrosSQL replaces {now} in statements. The failure store keeps times as microseconds since 1970.
	nowMicrosSQL = `(extract(epoch FROM clock_timestamp()) * 1000000)::bigint`
)

// Migrate implements [sqldb.DB]. Its locks end with its transaction, so it also works behind a pooler such as PgBouncer.
func (f failureTables) Migrate(ctx context.Context, files fs.FS, locks []string, fn func(sqldb.Tx) error) error {
	const doing = "migrating the failure store"
	set := schema.Set{
		Dialect: schema.Postgres, Files: files, Versions: f.table(sqldb.Prefix + "migrations"), Schema: f.schema,
		// The migrations are templates for all databases. Table and Index begin the names of tables and of indexes
		// (which take no schema), Key and Bytes are column types, and Postgres is empty elsewhere.
		Values: map[string]string{"Table": f.table(sqldb.Prefix), "Index": f.prefix + sqldb.Prefix, "Key": "bigint", "Bytes": "bytea", "Postgres": "yes"},
	}
	if err := f.withDB(doing, f.sql(grantMigrate), func(db *sql.DB) error { return set.CreateSchema(ctx, db) }); err != nil {
		return err
	}
	return f.write(ctx, doing, locks, func(tx *pipelinedTx) error {
		script, err := set.PendingScript(tx)
		if err != nil {
			return err
		}
		if tx.err == nil && script != "" {
			_, err := tx.conn.Conn().PgConn().Exec(tx.ctx, script).ReadAll() // a batch takes only single statements
			tx.err = classify(doing, f.sql(grantMigrate), err)
		}
		return fn(tx)
	})
}

// Verify does nothing: a client cannot check the files of a server.
func (failureTables) Verify(context.Context) error { return nil }

// Identity implements [sqldb.Identifier]. It tells a database from a restored dump of it, by a table's oid and by the
// id of the transaction (xmin) that wrote one fixed row. Restoring a dump writes each row anew, and so changes the
// result. So does a migration, which updates that row. A failover and pg_upgrade do not.
func (failureTables) Identity(tx sqldb.Tx) (identity string) {
	tx.Each(`SELECT tableoid::text || '/' || xmin::text FROM {counters} WHERE name = 'version'`, nil, []any{&identity}, func() {})
	return identity
}

func (f failureTables) Read(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	return f.transact(ctx, doing, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", func(tx *pipelinedTx) error { return fn(tx) })
}

// ReadStatement implements [sqldb.StatementReader]. fn makes a single query, which needs no transaction.
func (f failureTables) ReadStatement(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	return f.run(ctx, doing, func(tx *pipelinedTx) error { return fn(tx) })
}

func (f failureTables) Write(ctx context.Context, doing, lock string, fn func(sqldb.Tx) error) error {
	return f.write(ctx, doing, []string{lock}, func(tx *pipelinedTx) error { return fn(tx) })
}

// write runs fn in a transaction that has an advisory lock for each name in locks. If the wait for a lock times out,
// write also tries to end a frozen holder, so that the next attempt can succeed.
func (f failureTables) write(ctx context.Context, doing string, locks []string, fn func(*pipelinedTx) error) error {
	err := f.transact(ctx, doing, "BEGIN ISOLATION LEVEL READ COMMITTED", func(tx *pipelinedTx) error {
		for _, lock := range locks {
			tx.Exec(`SELECT pg_advisory_xact_lock(`+lockClass+`, $1::int)`, f.lockKey(lock))
		}
		return fn(tx)
	})
	if sqlState(err) == codeNoLock {
		// pg_signal_backend is the role that an error suggests granting if ending the session is denied.
		err = errors.Join(err, f.runBatch(ctx, doing, "pg_signal_backend", func(b *pgx.Batch) {
			for _, lock := range locks {
				b.Queue(evictSQL, f.lockKey(lock))
			}
		}))
	}
	return err
}

// lockKey returns the second key of an advisory lock. It must never change, because a migration keeps the servers of
// earlier releases from writing by taking their locks.
func (f failureTables) lockKey(lock string) int32 {
	// f.table adds the schema and the prefix, so that two stores in one database have different locks. The shift keeps
	// the key from being negative, so that evictSQL can compare it with the unsigned objid of pg_locks.
	return int32(crc32.ChecksumIEEE([]byte(f.table(lock))) >> 1)
}

func (f failureTables) transact(ctx context.Context, doing, begin string, fn func(*pipelinedTx) error) error {
	return f.run(ctx, doing, func(tx *pipelinedTx) error {
		tx.Exec(begin)
		tx.Exec(failureSettings)
		err := fn(tx)
		if err == nil {
			tx.Exec("COMMIT") // otherwise run rolls back
		}
		return err
	})
}

// run calls fn on one connection, sends the statements that fn has left queued unless it fails, and rolls back a
// transaction that is still open. An error of the database takes precedence over that of fn.
func (f failureTables) run(ctx context.Context, doing string, fn func(*pipelinedTx) error) error {
	limited, cancel := context.WithTimeout(ctx, failureTxTimeout)
	defer cancel()
	var fnErr error
	err := f.withConn(limited, func(c *pgxpool.Conn) error {
		tx := &pipelinedTx{tableNames: f.tableNames, ctx: limited, conn: c, queued: &pgx.Batch{}}
		fnErr = fn(tx)
		if fnErr == nil {
			tx.flush()
		}
		if isInTransaction(c) {
			_, _ = c.Exec(limited, "ROLLBACK") // if this fails, the pool discards the connection
		}
		return tx.err
	})
	if err != nil && limited.Err() != nil && ctx.Err() == nil { // failureTxTimeout has passed, not the caller's deadline
		return fmt.Errorf("%w within %v: %s", store.ErrUnreachable, failureTxTimeout, doing)
	}
	return cmp.Or(classify(doing, f.grants("SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {Schema}"), err), fnErr)
}

// pipelinedTx implements [sqldb.Tx]. To save round trips, it queues statements, and sends them in one batch when a
// query needs its rows. After the first error, which stays in err, it sends nothing more.
type pipelinedTx struct {
	tableNames
	ctx    context.Context
	conn   *pgxpool.Conn
	queued *pgx.Batch
	err    error
}

// queue adds a statement to the batch, with {now} and the names of tables, such as {counters}, filled in.
func (p *pipelinedTx) queue(statement string, args []any) *pgx.QueuedQuery {
	return p.queued.Queue(sqldb.Fill(statement, p.table(sqldb.Prefix), nowMicrosSQL), args...)
}

func (p *pipelinedTx) flush() {
	if p.err == nil && p.queued.Len() > 0 {
		p.err = p.conn.SendBatch(p.ctx, p.queued).Close()
	}
	p.queued = &pgx.Batch{}
}

func (p *pipelinedTx) Exec(statement string, args ...any) { p.queue(statement, args) }

func (p *pipelinedTx) Each(statement string, args, into []any, row func()) {
	p.EachOf([]sqldb.Query{{Statement: statement, Args: args, Into: into, Row: row}})
}

func (p *pipelinedTx) EachOf(queries []sqldb.Query) {
	for _, q := range queries {
		p.queue(q.Statement, q.Args).Query(func(rows pgx.Rows) error {
			_, err := pgx.ForEachRow(rows, q.Into, func() error {
				q.Row()
				return nil
			})
			return err
		})
	}
	p.flush()
}

func (p *pipelinedTx) Insert(table string, columns []string, rows [][]any) {
	if len(rows) == 0 {
		return
	}
	p.flush() // COPY cannot be part of a batch, and must come after the queued statements
	if p.err == nil {
		_, p.err = p.conn.CopyFrom(p.ctx, pgx.Identifier{p.schema, p.prefix + sqldb.Prefix + table}, columns, pgx.CopyFromRows(rows))
	}
}
