//go:build servers

package mysql

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/mysql"
)

const countObjectsSQL = `SELECT (SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE()),
	(SELECT COUNT(*) FROM information_schema.routines WHERE routine_schema = DATABASE())`

func (d *database) expectMigrated(t *testing.T) {
	t.Helper()
	must(t, d.store.Check(t.Context()))
	d.expect(t, countObjectsSQL+", (SELECT COUNT(*) FROM holdfast_leases)", "9\t12\t64")
}

func TestScriptsWorkInTheServersClient(t *testing.T) {
	testenv.EachMySQL(t, func(t *testing.T, m testenv.MySQL) {
		d := newDatabase(t, m, "")
		up, err := mysql.Script(d.layout, false)
		must(t, err)
		d.SQL(t, up+up)
		d.expectMigrated(t)
		down, err := mysql.Script(d.layout, true)
		must(t, err)
		d.expect(t, down+countObjectsSQL, "0\t0")
	})
}

// insertSQL stands for a producer. MySQL would not let a test drop a procedure that an open transaction has called.
const insertSQL = `INSERT INTO holdfast_outbox (id, lane, destination, routing_keys, payload, created_at) VALUES (UUID(), 0, '', '[""]', '', NOW())`

func TestMigrateRestoresProceduresBesideAnOpenProducer(t *testing.T) {
	eachServer(t, func(t *testing.T, d *database) {
		tx := begin(t, d.db)
		execute(t, tx, insertSQL)
		d.SQL(t, "DROP PROCEDURE holdfast_check_transaction; DROP PROCEDURE holdfast_add")
		wantError(t, d.store.WithInbox(t.Context(), func(store.InboxTx) error { return nil }), store.ErrSchema, "holdfast migrate")
		wantError(t, d.store.Check(t.Context()), store.ErrSchema, "holdfast_check_transaction is missing")
		must(t, d.store.Migrate(t.Context()))
		d.expectMigrated(t)
	})
}

func TestMigrateRestoresLanesThatACleanerHasRemoved(t *testing.T) {
	eachServer(t, func(t *testing.T, d *database) {
		d.SQL(t, insertSQL+"; UPDATE holdfast_outbox SET state = 'publishing', token = 7; TRUNCATE holdfast_leases")
		wantError(t, d.store.Check(t.Context()), store.ErrSchema, "holdfast migrate")
		_, err := d.store.Beat(t.Context(), store.Relay{ID: "relay", Lease: time.Minute})
		wantError(t, err, store.ErrSchema, "holdfast migrate")
		must(t, d.store.Migrate(t.Context()))
		must(t, d.store.Check(t.Context()))
		d.expect(t, "SELECT COUNT(*), MIN(token) FROM holdfast_leases", "64\t7")
	})
}

func TestCheckNamesOnlyHarmfulChanges(t *testing.T) {
	eachServer(t, func(t *testing.T, d *database) {
		d.SQL(t, "ALTER TABLE holdfast_outbox ADD tenant INT, ADD INDEX (type)")
		must(t, d.store.Check(t.Context()))
		d.SQL(t, "ALTER TABLE holdfast_leases ENGINE = MyISAM; ALTER TABLE holdfast_inbox DROP PRIMARY KEY, ADD tenant INT NOT NULL; DROP TABLE holdfast_marks")
		err := d.store.Check(t.Context())
		for _, text := range []string{"MyISAM", "inbox.PRIMARY is missing", "inbox.tenant", "marks.aggregate"} {
			wantError(t, err, store.ErrSchema, text)
		}
	})
}
