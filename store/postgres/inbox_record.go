package postgres

// This file records in the inbox that a consumer has handled a message. If the record exists already, the message is a
// duplicate, and the upsert counts it instead. The column replay has the id of the operator's replay that sent the
// message, if any. It is no part of the key, so store.Text may replace its invalid bytes.
//
// A record's "place" is where its message first came from: the queue and the message type. PlaceValue makes NULL of
// a value that is empty or cannot be stored.

import (
	"context"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// RecordInbox implements [store.InboxTx]. first says that the message is new, and was is its record as it is now
// stored.
func (t *Tx) RecordInbox(ctx context.Context, h store.Handled) (first bool, was store.Handled, err error) {
	n, err := t.namesFor(h.Consumer, h.ID)
	if err != nil {
		return false, store.Handled{}, err
	}
	was, err = storesql.ScanHandled(t.conn.queryRow(ctx, n.sql(recordOneSQL),
		h.Consumer, h.ID, store.Text(h.Replay), storesql.PlaceValue(h.Queue), storesql.PlaceValue(h.Type)))
	if err != nil {
		return false, store.Handled{}, classify("recording in the inbox", n.grants(grantInbox), err)
	}
	return was.Duplicates == 0, was, nil
}

const recordOneSQL = `INSERT INTO {Inbox} AS i (consumer, id, replay, first_queue, first_type) VALUES ($1, $2, $3, $4, $5)` +
	orCountDuplicate + storesql.HandledColumns

// orCountDuplicate ends an insert, before the columns to return. The first insert of a key returns 0 duplicates. A
// concurrent one waits for the first one's transaction, and counts as a duplicate only if that commits.
const orCountDuplicate = `
ON CONFLICT (consumer, id) DO UPDATE SET duplicates = i.duplicates + 1
RETURNING `

// RecordInboxMany is [Tx.RecordInbox] for many messages in one statement. No two may have the same key. It returns their
// records in the same order, and may leave At zero. A message is new if its record has no Duplicates.
func (t *Tx) RecordInboxMany(ctx context.Context, records []store.Handled) (was []store.Handled, err error) {
	keys := make([]string, 0, 2*len(records))
	rows := make([][5]any, len(records)) // in the order in which recordManySQL reads them
	for i, h := range records {
		keys = append(keys, h.Consumer, h.ID)
		rows[i] = [5]any{h.Consumer, h.ID, store.Text(h.Replay), storesql.PlaceValue(h.Queue), storesql.PlaceValue(h.Type)}
	}
	n, err := t.namesFor(keys...)
	if err != nil {
		return nil, err
	}
	given, _ := json.Marshal(rows) // strings cannot fail
	var answer string
	if err := t.conn.queryRow(ctx, n.sql(recordManySQL), string(given)).Scan(&answer); err != nil {
		return nil, classify("recording in the inbox", n.grants(grantInbox), err)
	}
	var earlier []*store.Handled // nil for a new message; the answer's columns are named like the fields, but lack At
	if err := json.Unmarshal([]byte(answer), &earlier); err != nil {
		return nil, err
	}
	for i, h := range earlier {
		if h == nil {
			h = new(records[i]) // a copy of what was just stored
			h.Duplicates = 0    // whatever the caller has put there
		}
		was = append(was, *h)
	}
	return was, nil
}

// recordManySQL takes the records as a JSON array of arrays. It answers with a JSON array in
// the same order: null for a new message, and the existing record for a duplicate. JSON passes through every driver,
// and SQL arrays do not.
//
// It inserts in the order of the keys, so that two batches with the same messages cannot deadlock.
const recordManySQL = `
WITH given AS (
	SELECT r ->> 0 AS consumer, r ->> 1 AS id, r ->> 2 AS replay, r ->> 3 AS first_queue, r ->> 4 AS first_type, n
	FROM json_array_elements($1::text::json) WITH ORDINALITY AS e (r, n)
), recorded (consumer, id, replay, duplicates, queue, type, later) AS (
	INSERT INTO {Inbox} AS i (consumer, id, replay, first_queue, first_type)
	SELECT consumer, id, replay, first_queue, first_type FROM given ORDER BY consumer, id` +
	orCountDuplicate + `consumer, id, replay, duplicates, ` + storesql.PlaceColumns + `
)
SELECT coalesce(json_agg(CASE WHEN duplicates > 0 THEN row_to_json(recorded) END ORDER BY n), '[]')::text
FROM given JOIN recorded USING (consumer, id)`
