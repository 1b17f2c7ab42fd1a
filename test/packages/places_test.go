//go:build unix

package packages

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/store/mysql"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

func TestEachClientWarnsOfOneIDFromTwoPlaces(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, l, func(t *testing.T, s *service) {
				s.run("places", s.clientsOfOnce()...)
				s.wantOnePaymentForEachClient(t)
			})
		})
	}
}

func TestEachClientReportsAnOutageUntilTheTablesAreMigrated(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, l, func(t *testing.T, s *service) {
				refused := append([]string{"outage"}, s.clientsOfOnce()...)
				if s.onMySQL {
					s.holdfast("migrate --down --yes")
					s.run("unmigrated", refused...)
					script, err := mysql.Script(mysql.Layout{}, false)
					must(t, err)
					s.ask(strings.SplitAfter(script, "VALUES (2);\n")[0])
				} else {
					const dropTables = "ALTER TABLE payments SET SCHEMA public; DROP SCHEMA holdfast CASCADE"
					s.useDatabase(dropTables)
					s.run("unmigrated", refused...)
					script, err := postgres.Script(postgres.Layout{}, false)
					must(t, err)
					s.ask = s.useDatabase(dropTables, strings.SplitAfter(script, "VALUES (7, true);\n")[0])
				}
				s.run("unmigrated", refused...)
				s.holdfast("migrate")
				s.run("unmigrated", append([]string{"done"}, s.clientsOfOnce()...)...)
				s.wantOnePaymentForEachClient(t)
			})
		})
	}
}

// clientsOfOnce leaves out the client that calls the procedure itself.
func (s *service) clientsOfOnce() []string {
	return slices.DeleteFunc(s.clients(), func(name string) bool { return name == "prisma_by_hand" })
}

func (s *service) wantOnePaymentForEachClient(t *testing.T) {
	t.Helper()
	got := s.ask("SELECT concat(count(*), ' for ', count(DISTINCT order_id)) FROM payments")
	if want := fmt.Sprintf("%d for %[1]d", len(s.clientsOfOnce())); got != want {
		t.Errorf("there are %s orders, want %s", got, want)
	}
}
