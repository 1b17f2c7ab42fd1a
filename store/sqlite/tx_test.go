package sqlite

import (
	"database/sql"
	"errors"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

func TestTxWritesOnlyInATransaction(t *testing.T) {
	ctx := t.Context()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := sql.Open("sqlite", dsn(filepath.Join(t.TempDir(), "tx.db"), true))
	ok(err)
	defer db.Close()
	s, err := Open(ctx, Config{DB: db})
	ok(err)
	defer s.Close()
	ok(s.Migrate(ctx))
	conn, err := db.Conn(ctx)
	ok(err)
	defer conn.Close()

	write := func(name string, Execer Execer, want error) {
		t.Helper()
		tx := Layout{}.Tx(Execer)
		_, _, recorded := tx.RecordInbox(ctx, store.Handled{Consumer: "billing", ID: "1"})
		_, _, locked := tx.LockMark(ctx, "billing", "a")
		for i, err := range []error{
			recorded, locked, tx.SetMark(ctx, "billing", "a", store.Mark{}), tx.ForgetInbox(ctx, "billing", "1"),
			tx.PutAside(ctx, store.Aside{ID: store.NewID(), Consumer: "billing"}),
			tx.AddOutbox(ctx, []store.Entry{{ID: store.NewID(), Keys: []string{"k"}}}),
		} {
			if !errors.Is(err, want) {
				t.Errorf("%s, call %d: got %v, want %v", name, i, err, want)
			}
		}
	}
	type wrapper struct{ Execer }
	write("a pool", db, store.ErrConfig)
	write("a wrapped pool", wrapper{db}, store.ErrConfig)
	write("a connection", conn, store.ErrConfig)
	_, err = conn.ExecContext(ctx, "BEGIN IMMEDIATE")
	ok(err)
	write("a connection after BEGIN", conn, nil)
	_, err = conn.ExecContext(ctx, "ROLLBACK")
	ok(err)
	write("a connection after ROLLBACK", conn, store.ErrConfig)
	tx, err := conn.BeginTx(ctx, nil)
	ok(err)
	write("a wrapped transaction", wrapper{tx}, nil)
	ok(tx.Commit())
}
