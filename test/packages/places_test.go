//go:build unix

package packages

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestEachClientWarnsOfOneIDFromTwoPlaces(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, l, func(t *testing.T, s *service) {
				s.run("places", append([]string{"warns"}, s.clientsOfOnce()...)...)
				s.wantOnePaymentForEachClient(t)
			})
		})
	}
}

func TestEachClientWorksWithoutTheOptionalMigration(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, l, func(t *testing.T, s *service) {
				if s.onMySQL {
					s.ask("DROP PROCEDURE holdfast_once_from; ALTER TABLE holdfast_inbox DROP first_queue, DROP first_type")
				} else {
					s.ask = s.useDatabase(`ALTER TABLE holdfast.inbox DROP first_queue CASCADE, DROP first_type CASCADE;
						DROP FUNCTION holdfast.once(text, text, text, text), holdfast.once(text, bigint, text, text), holdfast.once(text, uuid, text, text)`)
				}
				s.run("places", append([]string{"silent"}, s.clientsOfOnce()...)...)
				s.wantOnePaymentForEachClient(t)
			})
		})
	}
}

// An older Holdfast restores only the procedures that it knows.
func TestEachClientWorksWithTheColumnsButNotTheProcedure(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			db := testenv.NeedMySQL(t, "mariadb")
			s := newService(t, l)
			s.useMySQL(db)
			s.onMySQL = true
			s.ask = func(query string) string { return db.SQL(t, query) }
			s.ask("CREATE TABLE payments (id serial, order_id int); DROP PROCEDURE holdfast_once_from")
			s.run("places", append([]string{"silent"}, s.clientsOfOnce()...)...)
			s.wantOnePaymentForEachClient(t)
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
