//go:build servers && unix

package packages

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// clientNames lists clients by the databases on which they work.
type clientNames struct{ both, postgres, mysql string }

func (c clientNames) on(s *service) []string {
	if s.onMySQL {
		return strings.Fields(c.both + " " + c.mysql)
	}
	return strings.Fields(c.both + " " + c.postgres)
}

// databaseClients has every client that once takes, as testdata/clients opens it.
var databaseClients = map[language]clientNames{
	python: {
		both:     "django django_save django_inner_atomic sqlalchemy sqlalchemy_async atomic_session atomic_session_async",
		postgres: "psycopg psycopg2 asyncpg",
		mysql:    "pymysql aiomysql oracle oracle_pure sqlalchemy_oracle atomic_session_oracle",
	},
	node: {
		both:     "drizzle knex knex_explicit prisma sequelize typeorm",
		postgres: "pg",
		mysql:    "mysql2 connector sequelize_connector prisma_by_hand",
	},
}

var transactionFaults = strings.Fields("commit repeat caught_error caught_lock_timeout deadlock caught_deadlock kill caught_kill")

// service has a database with the tables payments and locks, and the programs of testdata/clients.
type service struct {
	*project
	programs string
	onMySQL  bool
	asOwner  func(script string) // on MySQL
	outbox   string
	ask      func(query string) string
}

func onEachDatabase(t *testing.T, l language, test func(*testing.T, *service)) {
	onEachDatabaseOf(t, func(t *testing.T) *project { return newSourceProject(t, l) }, test)
}

func onEachDatabaseOf(t *testing.T, create func(*testing.T) *project, test func(*testing.T, *service)) {
	t.Run("postgres", func(t *testing.T) {
		s := serviceIn(create(t))
		s.ask = s.useDatabase(
			"CREATE TABLE locks (id int PRIMARY KEY, n int)",
			"INSERT INTO locks VALUES (1, 0), (2, 0)",
			"DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET deadlock_timeout = 10', current_database()); END $$",
			// PostgreSQL looks for a deadlock only once, so the rival must wait first.
			`CREATE FUNCTION await_rival() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
				WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))) LOOP END LOOP;
				RETURN 1;
			END $$`)
		s.outbox = "holdfast.outbox"
		test(t, s)
	})
	testenv.EachMySQL(t, func(t *testing.T, db testenv.MySQL) {
		s := serviceIn(create(t))
		s.useMySQL(db)
		db.SQL(t, `CREATE TABLE payments (id serial, order_id int); CREATE TABLE locks (id int PRIMARY KEY, n int);
			INSERT INTO locks VALUES (1, 0), (2, 0), `+strings.Join(numbered("(1%02d, 0)", 99), ", "))
		s.ask = func(query string) string { return db.SQL(t, query) }
		s.asOwner = func(script string) { db.SQLAsOwner(t, script) }
		s.onMySQL = true
		s.outbox = "holdfast_outbox"
		test(t, s)
	})
}

func newService(t *testing.T, l language) *service { return serviceIn(newSourceProject(t, l)) }

func serviceIn(p *project) *service {
	s := &service{project: p}
	s.programs = s.copyPrograms("testdata/clients")
	return s
}

func (s *service) write(name, text string) {
	path := filepath.Join(s.programs, name)
	must(s.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(s.t, os.WriteFile(path, []byte(text), 0o600))
}

func (s *service) run(program string, args ...string) {
	s.t.Helper()
	s.start(append([]string{filepath.Join(s.programs, program+s.extension)}, args...)...).wantExit(0)
}

func (s *service) clients() []string { return databaseClients[s.language].on(s) }

// counts returns how often each value occurs in a column.
func (s *service) counts(table, column string) map[string]int {
	list := "string_agg(" + column + "::text, ',')"
	if s.onMySQL {
		list = "group_concat(" + column + ")"
	}
	counts := map[string]int{}
	for value := range strings.SplitSeq(s.ask("SELECT "+list+" FROM "+table), ",") {
		counts[value]++
	}
	return counts
}

// blockWith returns the block of code on a page that has a text.
func blockWith(t *testing.T, page, part string) string {
	t.Helper()
	for _, match := range codeBlock.FindAllStringSubmatch(readFile(t, "../../docs/"+page), -1) {
		if strings.Contains(match[1], part) {
			return match[1]
		}
	}
	t.Fatalf("no sample of %s has %q", page, part)
	return ""
}

func TestEachClientPaysEachOrderOnce(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, l, payEachOrderOnce)
		})
	}
}

func payEachOrderOnce(t *testing.T, s *service) {
	faults := transactionFaults
	if s.language == python {
		faults = append([]string{"caught_early_deadlock"}, faults...)
	}
	var orders []string
	for _, client := range s.clients() {
		for _, fault := range faults {
			orders = append(orders, fmt.Sprintf("%s/%s/%d", client, fault, len(orders)))
		}
	}
	s.env = append(s.env, "RECIPE="+blockWith(t, "outbox/inbox.md", "CALL holdfast_once"))
	s.run("faults", orders...)
	payments := s.counts("payments", "order_id")
	events := s.counts(s.outbox, "ordering_key")
	for i, order := range orders {
		if id := fmt.Sprint(i); payments[id] != 1 || events[id] != 1 {
			t.Errorf("%s has %d payments and %d events", order, payments[id], events[id])
		}
	}
}

func TestDjangoIsDoneOnlyAfterACommit(t *testing.T) {
	onEachDatabase(t, python, func(_ *testing.T, s *service) { s.run("django_blocks") })
}

func TestSQLAlchemysHelpersMayCommit(t *testing.T) {
	onEachDatabase(t, python, func(_ *testing.T, s *service) { s.run("sqlalchemy_blocks") })
}
