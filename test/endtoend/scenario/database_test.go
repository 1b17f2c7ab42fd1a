//go:build servers

package scenario

import (
	"context"
	"net/url"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// serviceSchema has no constraint that could hide a duplicate.
const serviceSchema = `
	CREATE SEQUENCE clock;
	CREATE TABLE sent (account int, n int, flawed bool, fixed bool DEFAULT false, at timestamptz DEFAULT clock_timestamp());
	CREATE TABLE effects (position serial, account int, n int, at timestamptz DEFAULT clock_timestamp());
	CREATE TABLE stale (account int, n int);
	CREATE TABLE balances (account int PRIMARY KEY, n int);
	CREATE TABLE calls (account int, n int, replica int, began int, ended int DEFAULT 0, copy bool, met_outage bool DEFAULT false, attempt int, lap int);
	CREATE TABLE troubles (status int, replica int, account int, above_rate int);
	CREATE FUNCTION trouble(int, int) RETURNS int LANGUAGE sql AS $$SELECT coalesce(max(status), 0) FROM troubles
		WHERE replica IN (0, $1) AND account IN (0, $2) AND above_rate <= (SELECT count(*) FROM effects WHERE at > now() - interval '1s')$$;
	CREATE FUNCTION refuse() RETURNS void LANGUAGE plpgsql AS $$BEGIN RAISE 'the account is closed'; END$$`

// handlerLock is an advisory lock. While the test has it, handlers wait between their commit and their return.
const handlerLock = 1

// tables are Holdfast's, under their default names.
var tables postgres.Layout

// database is the test's connection to the service's database.
type database struct {
	t    *testing.T
	url  url.URL
	conn *pgx.Conn
}

func newDatabase(t *testing.T, name string) *database {
	t.Helper()
	server, err := url.Parse(testenv.NeedPostgres(t).URL)
	must(t, err)
	admin := connect(t, *server)
	admin.exec("CREATE DATABASE " + name)
	t.Cleanup(func() { admin.exec("DROP DATABASE " + name + " WITH (FORCE)") })
	admin.exec("ALTER DATABASE " + name + " SET synchronous_commit = off") // no scenario kills the server

	server.Path = "/" + name
	st, err := postgres.Open(t.Context(), postgres.Config{URL: server.String()})
	must(t, err)
	defer st.Close()
	must(t, st.Migrate(t.Context()))
	db := connect(t, *server)
	db.exec(serviceSchema)
	return db
}

func connect(t *testing.T, u url.URL) *database {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), u.String())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return &database{t, u, conn}
}

func (db *database) exec(statement string, args ...any) {
	db.t.Helper()
	_, err := db.conn.Exec(context.Background(), statement, args...)
	must(db.t, err)
}

func (db *database) number(statement string, args ...any) (n int) {
	db.t.Helper()
	must(db.t, db.conn.QueryRow(db.t.Context(), statement, args...).Scan(&n))
	return n
}

func query[T any](db *database, statement string, args ...any) []T {
	db.t.Helper()
	rows, _ := db.conn.Query(db.t.Context(), statement, args...) // CollectRows returns its error
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[T])
	must(db.t, err)
	return all
}

func (db *database) readInto(ev *evidence) {
	ev.sent = query[event](db, "SELECT account, n FROM sent ORDER BY n, account")
	ev.flawed = query[event](db, "SELECT account, n FROM sent WHERE flawed")
	ev.effects = query[event](db, "SELECT account, n FROM effects ORDER BY position")
	ev.stale = query[event](db, "SELECT account, n FROM stale")
	ev.calls = query[call](db, "SELECT account, n, replica, began, ended, copy, met_outage FROM calls ORDER BY began")
}

func (db *database) setAside() []event {
	return query[event](db, `SELECT e.* FROM holdfast.set_aside, json_to_record(convert_from(payload, 'UTF8')::json) AS e("Account" int, "N" int)`)
}

func (db *database) blockHandlers()   { db.exec("SELECT pg_advisory_lock($1)", handlerLock) }
func (db *database) unblockHandlers() { db.exec("SELECT pg_advisory_unlock_all()") }

func (db *database) hasBlockedHandler() bool {
	return db.number("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pg_backend_pid() = ANY(pg_blocking_pids(pid))") > 0
}

// callLog writes the table calls for a replica. It has its own connections, which no fault touches.
type callLog struct {
	pool    *pgxpool.Pool
	replica int
}

// begin records a call, and fills in what the database knows of each delivery.
func (l callLog) begin(ctx context.Context, all []*delivery) (began int, err error) {
	var batch pgx.Batch
	batch.Queue("SELECT nextval('clock')").QueryRow(func(row pgx.Row) error { return row.Scan(&began) })
	for _, d := range all {
		batch.Queue(`WITH added AS (INSERT INTO calls (account, n, replica, began, copy, attempt, lap) VALUES ($1, $2, $3, currval('clock'), $4, $5, $6))
			SELECT flawed, fixed, trouble($3, $1), (SELECT count(*) FROM calls WHERE (account, n) = ($1, $2)) FROM sent WHERE (account, n) = ($1, $2)`,
			d.Account, d.N, l.replica, d.message.Attempt > 1 || d.message.Lap > 0, d.message.Attempt, d.message.Lap,
		).QueryRow(func(row pgx.Row) error { return row.Scan(&d.flawed, &d.fixed, &d.trouble, &d.earlierCalls) })
	}
	err = l.pool.SendBatch(ctx, &batch).Close()
	return began, err
}

// end waits for handlerLock in a statement of its own. Otherwise the server would end the call of a killed process.
func (l callLog) end(ctx context.Context, began int, metOutage bool) error {
	if _, err := l.pool.Exec(ctx, "SELECT pg_advisory_xact_lock_shared($1)", handlerLock); err != nil {
		return err
	}
	_, err := l.pool.Exec(ctx, "UPDATE calls SET ended = (SELECT nextval('clock')), met_outage = $2 WHERE began = $1", began, metOutage)
	return err
}
