//go:build servers

package inbox

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// script is a body that says what its handler does, after it has applied the message.
type script struct {
	Sequence int64
	Ignore   string // a statement whose error is ignored
	Aside    bool
	Fail     bool
}

// scriptedTx is a transaction of either client.
type scriptedTx struct {
	tables *postgres.Tx
	exec   func(statement string) error
}

func (s script) run(ctx context.Context, at dbAddress, tx scriptedTx, m *holdfast.Message) error {
	if s.Sequence > 0 {
		if order, err := inbox.Sequence(ctx, tx.tables, consumer, "account", s.Sequence); err != nil || order != inbox.InOrder {
			return err
		}
	}
	if s.Aside {
		return inbox.SetAside(ctx, tx.tables, consumer, m, "early", "")
	}
	if err := tx.exec("INSERT INTO " + at.table() + " VALUES ('" + m.ID + "')"); err != nil {
		return err
	}
	if s.Ignore != "" {
		_ = tx.exec(s.Ignore)
	}
	if s.Fail {
		return errors.New("failed")
	}
	return nil
}

func scriptedHandler(t *testing.T, at dbAddress) holdfast.Handler {
	tables := postgres.Layout{Schema: at.Schema}
	if at.Kind == onPostgres {
		pool, err := pgxpool.New(t.Context(), at.URL)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		return inbox.Handle(consumer, tables.InTx(pool), func(ctx context.Context, tx pgx.Tx, s script, m *holdfast.Message) error {
			return s.run(ctx, at, scriptedTx{tables.Tx(tx), func(statement string) error {
				_, err := tx.Exec(ctx, statement)
				return err
			}}, m)
		})
	}
	db, err := at.database()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return inbox.Handle(consumer, tables.InSQLTx(db), func(ctx context.Context, tx *sql.Tx, s script, m *holdfast.Message) error {
		return s.run(ctx, at, scriptedTx{tables.SQLTx(tx), func(statement string) error {
			_, err := tx.ExecContext(ctx, statement)
			return err
		}}, m)
	})
}

func TestHandle_applies_each_message_once(t *testing.T) {
	const (
		done, retried, parked = holdfast.EventDone, holdfast.EventDelayed, holdfast.EventParked

		plain       = `{"Fail":false}`
		failsCommit = `{"Ignore":"CREATE TEMP TABLE t (n int UNIQUE DEFERRABLE INITIALLY DEFERRED); INSERT INTO t VALUES (1), (1)"}`
	)
	onDatabases(t, []string{onPostgres, onPostgresSQL}, func(t *testing.T, at dbAddress, s *service) {
		handle := scriptedHandler(t, at)
		for i, step := range []struct {
			id, body string
			want     holdfast.EventKind
			effects  int
		}{
			{"twice", plain, done, 1},
			{"twice", plain, done, 1},
			{"error", `{"Fail":true}`, retried, 0},
			{"error", plain, done, 1},
			{"caught", `{"Ignore":"SELECT 1/0"}`, retried, 0},
			{"caught", plain, done, 1},
			{"commit", failsCommit, retried, 0},
			{"commit", plain, done, 1},
			{"", plain, parked, 0},
			{"second", `{"Sequence":2}`, done, 0},
			{"first", `{"Sequence":1,"Aside":true}`, done, 0},
			{"first", `{"Sequence":1}`, done, 1},
			{"second", `{"Sequence":2}`, done, 1},
		} {
			err := handle(t.Context(), &holdfast.Message{ID: step.id, Body: []byte(step.body)})
			if got, effects := (holdfast.Policy{}).Outcome(err, 1).Kind, s.effects(t)[step.id]; got != step.want || effects != step.effects {
				t.Errorf("step %d, %+v: %s with %d effects: %v", i, step, got, effects, err)
			}
		}
	})
}

func TestHandle_begins_no_transaction_for_a_malformed_body(t *testing.T) {
	handle := inbox.Handle(consumer, func(context.Context, func(*sql.Tx, store.InboxTx) error) error {
		t.Error("a transaction has begun")
		return nil
	}, func(context.Context, *sql.Tx, script, *holdfast.Message) error { return nil })
	err := handle(t.Context(), &holdfast.Message{ID: "1", Body: []byte(`{"Fail":`)})
	if got := (holdfast.Policy{}).Outcome(err, 1); got.Reason != broker.ReasonMalformed {
		t.Errorf("%+v: %v", got, err)
	}
}

// A helper commits the transaction that it was given, and the handler's next statement fails.
func TestBatch_parks_what_its_function_has_committed_itself(t *testing.T) {
	onDatabases(t, []string{onPostgres}, func(t *testing.T, at dbAddress, _ *service) {
		tables := postgres.Layout{Schema: at.Schema}
		pool, err := pgxpool.New(t.Context(), at.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer pool.Close()
		db := stdlib.OpenDBFromPool(pool)
		defer db.Close()
		withPgx := func(end func(context.Context, pgx.Tx) error) holdfast.BatchHandler {
			return inbox.Batch[pgx.Tx]{Consumer: consumer, Transaction: tables.InTx(pool), Each: func(ctx context.Context, tx pgx.Tx, m *holdfast.Message) error {
				if strings.HasSuffix(m.ID, "/1") {
					return errors.Join(end(ctx, tx), errors.New("the second half has failed"))
				}
				return nil
			}}.Handle
		}
		for name, handler := range map[string]holdfast.BatchHandler{
			"pgx": withPgx(func(ctx context.Context, tx pgx.Tx) error { return tx.Commit(ctx) }),
			"plain SQL": withPgx(func(ctx context.Context, tx pgx.Tx) error {
				_, err := tx.Exec(ctx, "COMMIT")
				return err
			}),
			"database/sql": inbox.Batch[*sql.Tx]{Consumer: consumer, Transaction: tables.InSQLTx(db), All: func(ctx context.Context, tx *sql.Tx, _ []*holdfast.Message) error {
				_ = tx.Commit()
				_, err := tx.ExecContext(ctx, "SELECT 1")
				return err
			}}.Handle,
		} {
			if books := consumeInBatches(t, handler, name+"/alone/1"); books.Parked != 1 {
				t.Errorf("%s, alone: %+v", name, books)
			}
			// The broker may bring a message too late for the first one's batch.
			var shared atomic.Int64
			counting := func(ctx context.Context, batch []*holdfast.Message) error {
				if slices.ContainsFunc(batch, func(m *holdfast.Message) bool { return m.ID == name+"/1" }) {
					shared.CompareAndSwap(0, int64(len(batch)))
				}
				return handler(ctx, batch)
			}
			if books := consumeInBatches(t, counting, name+"/1", name+"/2", name+"/3"); books.Parked < shared.Load() {
				t.Errorf("%s, in a batch of %d: %+v", name, shared.Load(), books)
			}
		}
	})
}
