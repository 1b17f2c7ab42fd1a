package postgres

import (
	"context"
	"database/sql"
	"encoding/json"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// InTx returns the transaction of inbox.Handle and inbox.Batch, for a pool or a connection of pgx.
//
// If db is a [pgxpool.Pool], and a handler still runs a second after its context has ended, InTx closes that connection. The
// transaction then rolls back, and the pool can open another connection. InTx closes nothing for any other db, such as
// your own wrapper of a pool.
func (l Layout) InTx(db interface {
	Begin(ctx context.Context) (pgx.Tx, error)
},
) func(context.Context, func(pgx.Tx, store.InboxTx) error) error {
	return func(ctx context.Context, fn func(pgx.Tx, store.InboxTx) error) error {
		db := db
		if pool, isPool := db.(*pgxpool.Pool); isPool {
			conn, release, err := acquireUntilDone(ctx, pool)
			if err != nil {
				return err
			}
			defer release()
			db = conn
		}
		return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error { return fn(tx, l.Tx(tx)) })
	}
}

// InSQLTx returns the transaction of inbox.Handle and inbox.Batch, for database/sql.
func (l Layout) InSQLTx(db *sql.DB) func(context.Context, func(*sql.Tx, store.InboxTx) error) error {
	return func(ctx context.Context, fn func(*sql.Tx, store.InboxTx) error) error {
		return storesql.InTransaction(ctx, db, func(tx *sql.Tx) error { return fn(tx, l.SQLTx(tx)) })
	}
}

// The rows are sorted, so that two batches with the same messages cannot deadlock. JSON passes through every driver, and arrays do not.
const recordInboxBatchSQL = `
WITH given AS (
	SELECT r ->> 0 AS consumer, r ->> 1 AS id, r ->> 2 AS replay, n
	FROM json_array_elements($1::text::json) WITH ORDINALITY AS e (r, n)
), recorded AS (
	INSERT INTO {Inbox} AS i (consumer, id, replay) SELECT consumer, id, replay FROM given ORDER BY consumer, id
	ON CONFLICT (consumer, id) DO UPDATE SET duplicates = i.duplicates + 1
	RETURNING consumer, id, duplicates
)
SELECT coalesce(json_agg(duplicates = 0 ORDER BY n), '[]')::text FROM given JOIN recorded USING (consumer, id)`

// RecordInboxBatch is [Tx.RecordInbox] for many messages in one statement. No two may have the same key.
func (t *Tx) RecordInboxBatch(ctx context.Context, records []store.Handled) (first []bool, err error) {
	rows := make([][3]string, len(records))
	keys := make([]string, 0, 2*len(records))
	for i, h := range records {
		rows[i] = [3]string{h.Consumer, h.ID, store.Text(h.Replay)}
		keys = append(keys, h.Consumer, h.ID)
	}
	n, err := t.namesFor(keys...)
	if err != nil {
		return nil, err
	}
	given, _ := json.Marshal(rows) // strings cannot fail
	var answer string
	if err := t.conn.queryRow(ctx, n.sql(recordInboxBatchSQL), string(given)).Scan(&answer); err != nil {
		return nil, classify("recording in the inbox", n.grants(grantInbox), err)
	}
	err = json.Unmarshal([]byte(answer), &first)
	return first, err
}
