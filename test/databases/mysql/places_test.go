//go:build servers

package mysql

import (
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

func TestVersion2IsRefusedUntilItsOwnerMigrates(t *testing.T) {
	testenv.EachMySQL(t, func(t *testing.T, m testenv.MySQL) {
		d := atVersion2(t, m)
		s := d.open(t, d.newUser(t, "r", "SELECT, INSERT, UPDATE, DELETE, EXECUTE ON *").URL)
		wantError(t, s.Check(t.Context()), store.ErrSchema, "needs 6: run holdfast migrate")
		wantError(t, s.Migrate(t.Context()), store.ErrRefused, "run holdfast migrate as a user who")
		must(t, d.store.Migrate(t.Context()))
		must(t, s.Migrate(t.Context())) // as a program does at each start
		must(t, s.Check(t.Context()))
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
		wantError(t, d.store.Check(t.Context()), store.ErrSchema, "holdfast_once_from is missing")
		must(t, d.store.Migrate(t.Context()))
		d.expectMigrated(t)
		d.expect(t, "SELECT routine_definition LIKE '%once_from_v4%' FROM information_schema.routines "+
			"WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_once_from'", "1") // not the first version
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
			{"holdfast_once_from('billing', 1, NULL, 'paid')", "0\torders\tpaid"},
			{"holdfast_once('billing', 1)", "0"},
			{"holdfast_once_from('billing', 2, '', REPEAT('x', 1025))", "1\tNULL\tNULL"},
		} {
			d.expect(t, "BEGIN; CALL "+call[0]+"; COMMIT", call[1])
		}
	})
}

// The user has the grants that the manual of 0.0.9 names, and reads the answer as its recipe does.
func TestOnceFromKeepsAnIDFromAnotherPlaceWithoutANewGrant(t *testing.T) {
	eachServer(t, func(t *testing.T, d *database) {
		ctx := t.Context()
		db := openDB(t, d.newUser(t, "s", "EXECUTE ON *", "SELECT, INSERT, UPDATE ON holdfast_inbox").DSN())
		once := func(queue string) (answer string) {
			tx := begin(t, db)
			defer func() { must(t, tx.Commit()) }()
			query := "SELECT IF(duplicates > 0, 'duplicate', 'new') FROM holdfast_inbox WHERE consumer = 'billing' AND id = '1'"
			if _, err := tx.ExecContext(ctx, "CALL holdfast_once_from('billing', 1, ?, 'paid')", queue); err != nil {
				if !strings.Contains(err.Error(), "(45001): "+store.ErrOtherPlace.Error()) {
					t.Fatal(err)
				}
				query = "SELECT @holdfast_error"
			}
			must(t, tx.QueryRowContext(ctx, query).Scan(&answer))
			return answer
		}
		expect := func(queue, want string) {
			t.Helper()
			if got := once(queue); !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", queue, got, want)
			}
		}
		expect("orders", "new")
		expect("mail", "`holdfast inbox different --consumer 'billing' --queue 'orders' --queue 'mail'`")
		orders := store.InboxPlace{Queue: "orders"}
		must(t, d.store.DeclareWork(ctx, store.Work{Consumer: "billing", One: orders, Other: store.InboxPlace{Queue: "mail"}}))
		must(t, d.store.DeclareWork(ctx, store.Work{Consumer: "billing", One: orders, Other: store.InboxPlace{Queue: "renamed"}, Same: true}))
		expect("mail", "new")
		for _, queue := range []string{"mail", "orders", "renamed"} {
			expect(queue, "duplicate")
		}
		record, err := d.store.Handled(ctx, "billing", "1")
		if want := store.InboxPlaces("").With(store.InboxPlace{Queue: "mail", Type: "paid"}); err != nil || record.Later != want {
			t.Errorf("Go reads %+v: %v", record, err)
		}
	})
}
