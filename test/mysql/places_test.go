package mysql

import (
	"database/sql"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/mysql"
)

// atVersion2 makes the tables of a release whose records had no place.
func atVersion2(t *testing.T, m testenv.MySQL) *database {
	d := newDatabase(t, m, "")
	script, err := mysql.Script(d.layout, false)
	must(t, err)
	d.SQL(t, strings.SplitAfter(script, "VALUES (2);\n")[0])
	return d
}

func (d *database) recordFrom(t *testing.T, db *sql.DB, id, queue string) store.Handled {
	t.Helper()
	tx := begin(t, db)
	_, was, err := d.layout.Tx(tx).RecordInbox(t.Context(), store.Handled{Consumer: "billing", ID: id, Queue: queue})
	must(t, err)
	must(t, tx.Commit())
	return was
}

func TestThePlaceOfARecordIsOptionalAndCostsNoRoundTrip(t *testing.T) {
	testenv.EachMySQL(t, func(t *testing.T, m testenv.MySQL) {
		d := atVersion2(t, m)
		must(t, d.store.Check(t.Context()))
		relay := d.open(t, d.newUser(t, "r", "SELECT, INSERT, UPDATE, DELETE ON *").URL)
		must(t, relay.Migrate(t.Context()))
		must(t, relay.Check(t.Context()))
		d.expect(t, "SELECT MAX(version_id) FROM holdfast_migrations", "2")

		p := startProxy(t, d.MySQL, nil)
		db := openDB(t, p.DSN())
		roundTrips := func(id, queue string) []string {
			p.takeCommands()
			d.recordFrom(t, db, id, queue)
			return p.takeCommands()
		}
		usesColumns := func(command string) bool {
			return strings.HasPrefix(command, "INSERT") && strings.Contains(command, "first_queue")
		}
		if first := roundTrips("1", "orders"); slices.ContainsFunc(first, usesColumns) {
			t.Errorf("a statement has failed: %q", first)
		}
		plain := len(roundTrips("2", ""))
		if got := roundTrips("3", "orders"); len(got) != plain {
			t.Errorf("without the migration, %q are not %d round trips", got, plain)
		}
		must(t, d.store.Migrate(t.Context()))
		roundTrips("4", "orders")
		if got := roundTrips("5", "orders"); len(got) != plain {
			t.Errorf("with the migration, %q are not %d round trips", got, plain)
		}
		d.expect(t, "SELECT GROUP_CONCAT(id ORDER BY id) FROM holdfast_inbox WHERE first_queue = 'orders'", "4,5")

		d.SQL(t, "ALTER TABLE holdfast_inbox DROP first_queue, DROP first_type") // as after a restore
		if was := d.recordFrom(t, db, "5", "mail"); was.Duplicates != 1 {
			t.Errorf("without the columns: %+v", was)
		}
	})
}

// A handler that locks a row and then reads others counts on seeing what was committed until then.
func TestANewRecordBeginsNoSnapshot(t *testing.T) {
	eachServer(t, func(t *testing.T, d *database) {
		tx := begin(t, d.db)
		_, _, err := d.layout.Tx(tx).RecordInbox(t.Context(), store.Handled{Consumer: "billing", ID: "1", Queue: "orders"})
		must(t, err)
		d.SQL(t, insertSQL)
		var rows int
		must(t, tx.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM holdfast_outbox").Scan(&rows))
		if rows != 1 {
			t.Error("the transaction misses a row that was committed before its first read")
		}
	})
}

func TestMigrateRestoresTheProceduresOfOlderAndNewerDumps(t *testing.T) {
	testenv.EachMySQL(t, func(t *testing.T, m testenv.MySQL) {
		d := atVersion2(t, m)
		d.SQL(t, "DROP PROCEDURE holdfast_once")
		must(t, d.store.Migrate(t.Context()))
		d.expectMigrated(t)
		d.SQL(t, "DROP PROCEDURE holdfast_once_from")
		must(t, d.store.Check(t.Context()))
		must(t, d.store.Migrate(t.Context()))
		d.expectMigrated(t)
	})
}

func TestOnceFromAnswersWithThePlaceOfTheRecord(t *testing.T) {
	eachServer(t, func(t *testing.T, d *database) {
		_, err := d.db.ExecContext(t.Context(), "CALL holdfast_once_from('billing', 1, 'orders', 'paid')")
		if err == nil || !strings.Contains(err.Error(), "needs a transaction") {
			t.Errorf("without a transaction: %v", err)
		}
		for _, call := range [][2]string{
			{"holdfast_once_from('billing', 1, 'orders', 'paid')", "1\torders\tpaid"},
			{"holdfast_once_from('billing', 1, 'mail', 'refunded')", "0\torders\tpaid"},
			{"holdfast_once('billing', 1)", "0"},
			{"holdfast_once_from('billing', 2, '', REPEAT('x', 1025))", "1\tNULL\tNULL"},
		} {
			d.expect(t, "BEGIN; CALL "+call[0]+"; COMMIT", call[1])
		}
	})
}
