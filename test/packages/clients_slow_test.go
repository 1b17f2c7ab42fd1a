//go:build slow && unix

package packages

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestAtomicSessionOutlivesAFailureAfterItsHelpersCommit(t *testing.T) {
	onEachDatabase(t, python, func(t *testing.T, s *service) {
		orders := numbered(`{"id":%d}`, 5)
		s.send("orders", append(orders, orders...)...)
		app := s.start(filepath.Join(s.programs, "helper_commits.py"))
		testenv.Eventually(t, patience, "each order is done twice", func() bool { return strings.Count(s.output(), "billed order") == 10 })
		app.stop()
		want := map[string]int{"0": 1, "1": 1, "2": 1, "3": 1, "4": 1}
		payments := s.counts("payments", "order_id")
		events := s.counts(s.outbox, "ordering_key")
		if !maps.Equal(payments, want) || !maps.Equal(events, want) {
			t.Errorf("the payments are %v, and the events %v", payments, events)
		}
	})
}

func TestThePagesPoolsEndAStatementOnTheServer(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			onEachDatabase(t, l, func(t *testing.T, s *service) {
				s.write("pool"+l.extension, withSamples(t, "testdata/clients/pool"+l.extension))
				s.run("pool")
			})
		})
	}
}

func TestAServicesOwnMigrationsCreateTheTablesOnMySQL(t *testing.T) {
	const page = "../examples/sql/README.md"
	for _, tool := range []string{"with_django", "with_django_tests", "with_alembic"} {
		t.Run(tool, func(t *testing.T) {
			testenv.EachMySQL(t, func(t *testing.T, db testenv.MySQL) {
				s := newService(t, python)
				s.env = append(s.env, "DATABASE_URL="+db.URL)
				s.write("shop/migrations/__init__.py", "")
				s.write("shop/migrations/0001_initial.py", "from django.db.migrations import Migration\n")
				s.write("shop/migrations/0002_holdfast.py", readFile(t, "../../examples/sql/django_migration.py"))
				s.write("shop/__init__.py", "")
				s.write("revisions/versions/holdfast.py", readFile(t, "../../examples/sql/alembic_revision.py")+"revision, down_revision = '1', None\n")
				s.write("revisions/env.py", `from alembic import context
from sqlalchemy import MetaData, create_engine
connection = create_engine(context.config.attributes["url"]).connect()
target_metadata = MetaData()
`+blockWith(t, page, "context.configure")+"with context.begin_transaction():\n    context.run_migrations()\nconnection.close()\n")
				for _, dir := range []string{"shop/migrations", "revisions/versions"} {
					shell(t, `cd "$1"; PATH=$2; `+blockWith(t, page, "--print"), filepath.Join(s.programs, dir), s.dir+"/venv/bin")
				}
				s.run("migrations", tool)
				s.holdfast("migrate --check", "as this version expects")
			})
		})
	}
}
