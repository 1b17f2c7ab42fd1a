package serve

import (
	"strings"
	"testing"
)

func TestARoleThatMayNotMigrateKeepsWorkingAndIsToldWhatToRun(t *testing.T) {
	t.Parallel()
	c := newDatabasePair(t)
	owner := host{t: t, dir: t.TempDir(), env: []string{"HOLDFAST_STORE=" + c.url}}
	newPayments(t, c.url).serve().stop()
	c.sql(`DROP TABLE holdfast.failure_server_commits; DELETE FROM holdfast.failure_counters WHERE name = 'revision';
		DELETE FROM holdfast.failure_migrations WHERE version_id > 1;
		CREATE ROLE limited LOGIN; GRANT USAGE ON SCHEMA holdfast TO limited; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO limited`)

	s := newPayments(t, strings.Replace(c.url, "app@", "limited@", 1))
	s.run(0, "serve --check", "holdfast store migrate")
	p := s.serve()
	p.awaitLog("holdfast store migrate")
	s.connect()
	s.fail(2)
	s.run(1, "store migrate", "may create tables")

	owner.run(0, "store migrate", "were added")
	owner.run(0, "store migrate", "nothing was changed")
	s.fail(2)
	if c.sql("SELECT count(*) FROM holdfast.failure_server_commits") == "0" {
		t.Error("the running serve does not use the new table")
	}
	p.await("/", allClear)
}
