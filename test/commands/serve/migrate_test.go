//go:build servers

package serve

import (
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/mysql"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

func TestARoleThatMayNotMigrateIsToldWhatToRun(t *testing.T) {
	t.Parallel()
	c := newDatabasePair(t)
	owner := host{t: t, dir: t.TempDir(), env: []string{"HOLDFAST_STORE=" + c.url}}
	s := newPayments(t, c.url)
	s.serve().stop()
	c.sql(`DROP TABLE holdfast.failure_server_commits; DELETE FROM holdfast.failure_counters WHERE name IN ('revision', 'storage');
		DELETE FROM holdfast.failure_migrations WHERE version_id > 1; UPDATE holdfast.failure_counters SET n = 1 WHERE name = 'version';
		CREATE ROLE limited LOGIN; GRANT USAGE ON SCHEMA holdfast TO limited; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO limited`)

	s.useStore(strings.Replace(c.url, "app@", "limited@", 1))
	s.run(testenv.ExitOK, "serve --check", "holdfast store migrate")
	s.run(testenv.ExitUnreachable, "serve --listen 127.0.0.1:0", "holdfast store migrate")
	s.run(testenv.ExitUnreachable, "store migrate", "with a role that owns its tables")

	owner.run(testenv.ExitOK, "store migrate", "was migrated")
	owner.run(testenv.ExitOK, "store migrate", "nothing was changed")
	p := s.serve()
	s.connect()
	s.fail(2)
	if c.sql("SELECT count(*) FROM holdfast.failure_server_commits") == "0" {
		t.Error("serve does not use the new table")
	}
	p.await("/", allClear)

	// A store that has all tables needs no more rights than serve's.
	p.stop()
	c.sql(`UPDATE holdfast.failure_counters SET n = 1 WHERE name = 'version'`)
	s.run(testenv.ExitOK, "store migrate", "was migrated")
}

const allMigrated = "as this version expects"

func (h *host) runWithoutAllClear(code int, line string, says ...string) string {
	h.t.Helper()
	out := h.run(code, line, says...)
	if strings.Contains(out, allMigrated) {
		h.t.Errorf("%s claims success:\n%s", line, out)
	}
	return out
}

func wantBusy(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, store.ErrBusy) {
		t.Errorf("a program's own Migrate has returned %v", err)
	}
}

// migrateBesideAHungHandler runs the command while a transaction on the inbox is open, and again after endTransaction.
func (h *host) migrateBesideAHungHandler(endTransaction func() error) {
	h.t.Helper()
	out := h.runWithoutAllClear(1, "migrate", "an open transaction uses the", "run holdfast migrate again")
	if strings.Contains(out, "owner") {
		h.t.Errorf("the owner is sent to the owner:\n%s", out)
	}
	h.runWithoutAllClear(testenv.ExitUsage, "migrate --check", "run holdfast migrate")
	must(h.t, endTransaction())
	h.run(testenv.ExitOK, "migrate", allMigrated)
}

func TestMigrate_fails_if_it_cannot_apply_the_last_migration_on_PostgreSQL(t *testing.T) {
	t.Parallel()
	c := newDatabasePair(t)
	script, err := postgres.Script(postgres.Layout{}, false)
	must(t, err)
	conn, err := pgx.Connect(t.Context(), c.url)
	must(t, err)
	defer conn.Close(t.Context())
	_, err = conn.Exec(t.Context(), strings.SplitAfter(script, "VALUES (7, true);\n")[0])
	must(t, err)
	c.sql("CREATE ROLE limited LOGIN; GRANT USAGE ON SCHEMA holdfast TO limited; GRANT ALL ON ALL TABLES IN SCHEMA holdfast TO limited")
	limited := host{t: t, dir: t.TempDir(), env: []string{"HOLDFAST_STORE=" + strings.Replace(c.url, "app@", "limited@", 1)}}
	limited.runWithoutAllClear(testenv.ExitUnreachable, "migrate", "as the tables' owner: run holdfast migrate")

	hung, err := conn.Begin(t.Context())
	must(t, err)
	_, err = hung.Exec(t.Context(), "INSERT INTO holdfast.inbox (consumer, id) VALUES ('billing', '1')")
	must(t, err)
	program, err := postgres.Open(t.Context(), postgres.Config{URL: c.url})
	must(t, err)
	defer program.Close()
	wantBusy(t, program.Migrate(t.Context()))
	owner := host{t: t, dir: t.TempDir(), env: []string{"HOLDFAST_STORE=" + c.url}}
	owner.migrateBesideAHungHandler(func() error { return hung.Rollback(t.Context()) })
}

func TestMigrate_fails_if_it_cannot_apply_the_last_migration_on_MySQL(t *testing.T) {
	testenv.EachMySQL(t, func(t *testing.T, m testenv.MySQL) {
		script, err := mysql.Script(mysql.Layout{}, false)
		must(t, err)
		m.SQL(t, strings.SplitAfter(script, "VALUES (2);\n")[0])
		db, err := sql.Open("mysql", m.DSN())
		must(t, err)
		defer db.Close()
		hung, err := db.BeginTx(t.Context(), nil)
		must(t, err)
		_, err = hung.ExecContext(t.Context(), "INSERT INTO holdfast_inbox (consumer, id, at) VALUES ('billing', '1', NOW())")
		must(t, err)
		program, err := mysql.Open(t.Context(), mysql.Config{URL: m.URL})
		must(t, err)
		defer program.Close()
		wantBusy(t, program.Migrate(t.Context()))
		owner := host{t: t, dir: t.TempDir(), env: []string{"HOLDFAST_STORE=" + m.URL}}
		owner.migrateBesideAHungHandler(hung.Rollback)
	})
}
