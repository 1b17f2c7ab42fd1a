//go:build servers && unix

package packages

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// inboxDatabases has each kind of database that an Inbox takes, as testdata/clients opens it.
var inboxDatabases = map[language]clientNames{
	python: {
		both:     "django sessionmaker scoped_session engine async_sessionmaker",
		postgres: "psycopg psycopg_pool psycopg_manager psycopg_async psycopg_async_pool psycopg2_pool asyncpg_pool",
		mysql:    "pymysql pymysql_autocommit oracle_pool aiomysql aiomysql_pool",
	},
	node: {
		both:     "drizzle knex prisma sequelize typeorm",
		postgres: "pg",
		mysql:    "mysql2 connector sequelize_connector",
	},
}

// nodeDrivers are the clients whose statements pass through a stand-in for the connection.
var nodeDrivers = []string{"pg", "mysql2", "connector", "drizzle"}

var inboxFaults = slices.Concat(transactionFaults, strings.Fields(`caught_early_deadlock caught_timeout helper_commits helper_rolls_back
	helper_begins_again publishes calls_once deletes_record sends_commit sends_rollback returns_error id_from_body in_test`))

func withEachInbox(t *testing.T, test func(*testing.T, *service)) {
	for l := range inboxDatabases {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabaseOf(t, func(t *testing.T) *project { return newEmbeddedProject(t, l) }, test)
		})
	}
}

// inboxOutcome is what the tables have of one order in the end.
type inboxOutcome struct {
	payments, events int
	isParked         bool
}

// autocommitsAfterRollback reports whether a ROLLBACK in plain SQL gets through, and later statements commit by themselves.
func (s *service) autocommitsAfterRollback(client string) bool {
	if s.language == node {
		return !slices.Contains(nodeDrivers, client)
	}
	return !s.onMySQL && slices.Contains([]string{"asyncpg_pool", "psycopg2_pool", "engine", "async_sessionmaker"}, client)
}

// wantedOutcome is one payment and one event, unless a part of the work may have been committed without the rest.
func (s *service) wantedOutcome(client, fault string) inboxOutcome {
	refusesSQL := s.language == node && slices.Contains(nodeDrivers, client)
	hidesDeadlock := client == "prisma" && s.onMySQL
	switch {
	case fault == "in_test":
		return inboxOutcome{}
	case fault == "sends_commit" && !refusesSQL:
		return inboxOutcome{payments: 1, events: 1, isParked: true}
	case fault == "sends_rollback" && s.autocommitsAfterRollback(client):
		return inboxOutcome{payments: 1, isParked: true}
	case fault == "sends_rollback" && s.language == python && !s.onMySQL:
		return inboxOutcome{isParked: true}
	case fault == "caught_deadlock" && hidesDeadlock:
		return inboxOutcome{isParked: true}
	case fault == "caught_early_deadlock" && hidesDeadlock:
		return inboxOutcome{payments: 1, isParked: true}
	}
	return inboxOutcome{payments: 1, events: 1}
}

func TestInbox_pays_each_order_once_with_each_client(t *testing.T) {
	withEachInbox(t, func(t *testing.T, s *service) {
		var orders []string
		var wanted []inboxOutcome
		for _, client := range inboxDatabases[s.language].on(s) {
			first, faults := len(orders), inboxFaults
			if s.language == node && client != "prisma" { // whose statements the package cannot hold back
				faults = append([]string{"queued_deadlock"}, faults...)
			}
			if s.language == node {
				faults = append([]string{"late_branch"}, faults...)
			}
			if s.language == node && slices.Contains(nodeDrivers, client) {
				faults = append([]string{"forgets_await"}, faults...)
			}
			for _, fault := range faults {
				orders = append(orders, fmt.Sprintf("%s/%s/%d", client, fault, len(orders)))
				wanted = append(wanted, s.wantedOutcome(client, fault))
			}
			s.run("inbox_faults", orders[first:]...)
		}
		payments, events, output := s.counts("payments", "order_id"), s.counts(s.outbox, "ordering_key"), s.output()
		for i, order := range orders {
			got := inboxOutcome{payments[fmt.Sprint(i)], events[fmt.Sprint(i)], strings.Contains(output, "parked "+order+"\n")}
			if got != wanted[i] {
				t.Errorf("%s ends with %+v, want %+v", order, got, wanted[i])
			}
		}
	})
}

// Each order comes twice at once, and the calls outnumber the pool's connections.
func TestInbox_parks_only_what_a_handler_has_committed_itself(t *testing.T) {
	withEachInbox(t, func(t *testing.T, s *service) {
		const committed = "sends_commit/9"
		orders := []string{"late/1", "middleware_fails/2", "plain/3", "plain/4", "plain/5"}
		want := map[string]int{"1": 1, "2": 1, "3": 1, "4": 1, "5": 1, "9": 1}
		app := s.start(filepath.Join(s.programs, "inbox_service"+s.extension))
		s.await("holdfast: attached") // so it is the program that runs the embedded broker
		for _, order := range slices.Concat(orders, orders, []string{committed}) {
			s.holdfast("publish --queue orders --id " + order + " --body " + order)
		}
		testenv.Eventually(t, patience, "each order is done twice", func() bool {
			return !slices.ContainsFunc(orders, func(order string) bool { return strings.Count(s.output(), "handled "+order+"\n") < 2 })
		})
		s.await("holdfast: parked")
		s.holdfast("replay orders --yes")
		testenv.Eventually(t, patience, "the replay is parked too", func() bool { return strings.Count(s.output(), "holdfast: parked") >= 2 })
		s.holdfast("parked orders", "possibly half done")
		app.stop()
		if got := s.counts("payments", "order_id"); !maps.Equal(got, want) {
			t.Errorf("the payments are %v, want %v", got, want)
		}
		for line := range strings.Lines(s.output()) {
			if strings.Contains(line, "holdfast: parked") && !strings.Contains(line, committed) {
				t.Errorf("finished work is parked: %s", line)
			}
		}
	})
}

func TestInbox_parks_a_message_whose_hook_of_Sequelize_fails_after_the_commit(t *testing.T) {
	t.Parallel()
	onEachDatabaseOf(t, func(t *testing.T) *project { return newEmbeddedProject(t, node) }, func(t *testing.T, s *service) {
		app := s.start(filepath.Join(s.programs, "inbox_after_commit.js"))
		s.await("holdfast: attached")
		s.holdfast("publish --queue orders --id order-1 --body 1")
		s.await("holdfast: parked")
		s.holdfast("parked orders", "possibly half done")
		app.stop()
		if got := s.counts("payments", "order_id"); !maps.Equal(got, map[string]int{"1": 1}) {
			t.Errorf("the payments are %v", got)
		}
	})
}

func TestInbox_runs_an_event_of_NestJS_in_one_transaction(t *testing.T) {
	p := newEmbeddedProject(t, node)
	ask := p.useDatabase()
	p.start(p.copyPrograms(nodePrograms) + "/nestjs-inbox.js").wantExit(0)
	if got := ask("SELECT string_agg(amount::text, ' ' ORDER BY amount) FROM payments"); got != "1 2" {
		t.Errorf("the payments are %q", got)
	}
}
