package storesql

import (
	"database/sql"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	_ "modernc.org/sqlite" // the driver sqlite
)

func TestOptionalColumns_asks_again_only_while_they_are_missing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var columns OptionalColumns[sql.DB]
		pool := new(sql.DB)
		want := func(when string, pool *sql.DB, table string, truth, answer bool) {
			t.Helper()
			if got, err := columns.Exist(pool, table, func() (bool, error) { return truth, nil }); got != answer || err != nil {
				t.Errorf("%s: %v, %v", when, got, err)
			}
		}
		down := errors.New("down")
		if _, err := columns.Exist(pool, "inbox", func() (bool, error) { return true, down }); !errors.Is(err, down) {
			t.Errorf("a question that fails: %v", err)
		}
		want("at first", pool, "inbox", false, false)
		want("just after a migration", pool, "inbox", true, false)
		want("in another pool", new(sql.DB), "inbox", true, true)
		want("in another table", pool, "other", true, true)
		want("in an unknown pool", nil, "inbox", true, true)
		want("in a second unknown pool", nil, "inbox", false, false)
		time.Sleep(askAgainAfter)
		want("later", pool, "inbox", true, true)
		time.Sleep(askAgainAfter)
		want("once they exist", pool, "inbox", false, true)
		columns.NoteMissing(pool, "inbox")
		want("after a statement has missed them", pool, "inbox", true, false)
		columns.Forget()
		want("after its own migration", pool, "inbox", true, true)
	})
}

// This fails if database/sql stops keeping the pool in its transactions.
func TestPoolOf(t *testing.T) {
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	conn, connErr := db.Conn(t.Context())
	tx, txErr := db.Begin()
	if err := errors.Join(connErr, txErr); err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	defer func() { _ = tx.Rollback() }() // it has changed nothing
	type loop struct{ *loop }
	endless := &loop{}
	endless.loop = endless
	for name, c := range map[string]struct {
		handle any
		pool   *sql.DB
	}{
		"a transaction":         {tx, db},
		"a connection":          {conn, db},
		"an embedded one":       {struct{ *sql.Tx }{tx}, db},
		"an embedded interface": {&struct{ Querier }{tx}, db},
		"a field":               {struct{ tx *sql.Tx }{tx}, nil},
		"an empty wrapper":      {struct{ Querier }{}, nil},
		"a loop":                {endless, nil},
		"nothing":               {nil, nil},
	} {
		if PoolOf(c.handle) != c.pool {
			t.Errorf("%s has the wrong pool", name)
		}
	}
}
