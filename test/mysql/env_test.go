package mysql

import (
	"context"
	"database/sql"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/mysql"
)

// database is one layout in a test's database, with a service's pool on the driver's defaults.
type database struct {
	testenv.MySQL
	layout mysql.Layout
	db     *sql.DB
	store  *mysql.Store
}

func newDatabase(t *testing.T, m testenv.MySQL, prefix string) *database {
	t.Helper()
	d := &database{MySQL: m, layout: mysql.Layout{Prefix: prefix}, db: openDB(t, m.DSN())}
	d.store = d.open(t, m.URL)
	return d
}

// eachServer runs test on migrated tables.
func eachServer(t *testing.T, test func(*testing.T, *database)) {
	t.Helper()
	testenv.EachMySQL(t, func(t *testing.T, m testenv.MySQL) {
		d := newDatabase(t, m, mysql.DefaultPrefix)
		must(t, d.store.Migrate(t.Context()))
		test(t, d)
	})
}

func (d *database) open(t *testing.T, url string) *mysql.Store {
	t.Helper()
	s, err := mysql.Open(t.Context(), mysql.Config{URL: url, Layout: d.layout})
	must(t, err)
	t.Cleanup(s.Close)
	return s
}

func openDB(t *testing.T, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open("mysql", dsn)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func begin(t *testing.T, db *sql.DB) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(context.Background(), nil)
	must(t, err)
	t.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

func execute(t *testing.T, on mysql.Execer, statement string, args ...any) {
	t.Helper()
	_, err := on.ExecContext(t.Context(), statement, args...)
	must(t, err)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
