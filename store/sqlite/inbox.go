package sqlite

// The inbox records the id of each message that a consumer has handled, so that it can skip duplicates. It also keeps
// marks: a mark says how far a consumer has come in the events of one aggregate, such as one order.
//
// In the statements, the method sql replaces {inbox} and the like with the tables' names, and {now} with the database's
// clock. That and the column "at", the time of a record, are in microseconds since 1970.

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// RecordInbox implements [store.InboxTx]. It waits for other transactions through the file's write lock.
//
// The statement returns the record whether it inserts one or counts a duplicate, so a count of 0 shows a new record.
func (t *Tx) RecordInbox(ctx context.Context, h store.Handled) (first bool, was store.Handled, err error) {
	if err := t.check(ctx); err != nil {
		return false, was, err
	}
	const statement = `
INSERT INTO {inbox} (consumer, id, replay, first_queue, first_type) VALUES (?, ?, ?, ?, ?)
ON CONFLICT (consumer, id) DO UPDATE SET duplicates = duplicates + 1 RETURNING ` + storesql.HandledColumns
	was, err = storesql.ScanHandled(storesql.QueryRow(ctx, t.conn, t.sql(statement),
		h.Consumer, h.ID, h.Replay, storesql.PlaceValue(h.Queue), storesql.PlaceValue(h.Type)))
	return err == nil && was.Duplicates == 0, was, classify("recording in the inbox", err)
}

// ForgetInbox implements [store.InboxTx].
func (t *Tx) ForgetInbox(ctx context.Context, consumer, id string) error {
	if err := t.check(ctx); err != nil {
		return err
	}
	_, err := t.conn.ExecContext(ctx, t.sql(`DELETE FROM {inbox} WHERE consumer = ? AND id = ?`), consumer, id)
	return classify("forgetting in the inbox", err)
}

// HasRecords implements [store.InboxTx].
func (t *Tx) HasRecords(ctx context.Context, consumer string) (bool, error) {
	if t.invalid != nil {
		return false, t.invalid
	}
	return queryOne(ctx, t.conn, "the inbox", storesql.ScanValue[bool], t.sql(`SELECT EXISTS (SELECT 1 FROM {inbox} WHERE consumer = ?)`), consumer)
}

const markSQL = `SELECT time, sequence, stale, gaps FROM {marks} WHERE consumer = ? AND aggregate = ?`

// LockMark implements [store.InboxTx]. It takes the file's single write lock.
func (t *Tx) LockMark(ctx context.Context, consumer, aggregate string) (store.Mark, bool, error) {
	if err := t.check(ctx); err != nil {
		return store.Mark{}, false, err
	}
	// This update changes nothing, but takes the write lock if the caller's transaction does not have it yet.
	if _, err := t.conn.ExecContext(ctx, t.sql(`UPDATE {marks} SET stale = stale WHERE consumer = ? AND aggregate = ?`), consumer, aggregate); err != nil {
		return store.Mark{}, false, classify("locking a mark", err)
	}
	marks, err := queryAll(ctx, t.conn, "locking a mark", storesql.ScanMark, t.sql(markSQL), consumer, aggregate)
	if err != nil || len(marks) == 0 {
		return store.Mark{}, false, err
	}
	return marks[0], true, nil
}

// SetMark implements [store.InboxTx]. m.Time is stored as 64 bits of nanoseconds since 1970, so it must be zero or in
// the years 1678 to 2262.
func (t *Tx) SetMark(ctx context.Context, consumer, aggregate string, m store.Mark) error {
	if err := t.check(ctx); err != nil {
		return err
	}
	const statement = `
INSERT INTO {marks} (consumer, aggregate, time, sequence, stale, gaps) VALUES (?, ?, ?, ?, ?, ?)
ON CONFLICT (consumer, aggregate) DO UPDATE SET
	time = excluded.time, sequence = excluded.sequence, stale = excluded.stale, gaps = excluded.gaps`
	if err := storesql.CheckKey(consumer, aggregate); err != nil {
		return err
	}
	nanos, err := storesql.MarkNanos(m)
	if err != nil {
		return err
	}
	_, err = t.conn.ExecContext(ctx, t.sql(statement), consumer, aggregate, nanos, m.Sequence, m.Stale, m.Gaps)
	return classify("setting a mark", err)
}

// WithInbox implements [store.Inbox].
func (s *Store) WithInbox(ctx context.Context, fn func(store.InboxTx) error) error {
	const doing = "writing to the inbox"
	return s.write(ctx, doing, func(tx Execer) error {
		if err := fn(&Tx{tableNames: s.tableNames, conn: tx}); err != nil {
			return err
		}
		// s.write would commit although ctx has ended. Roll back instead, as a database/sql transaction does.
		return classify(doing, ctx.Err())
	})
}

// Handled implements [store.Inbox].
func (s *Store) Handled(ctx context.Context, consumer, id string) (store.Handled, error) {
	const statement = `SELECT ` + storesql.HandledColumns + ` FROM {inbox} WHERE consumer = ? AND id = ?`
	return get(ctx, s, "a record of the inbox", storesql.ScanHandled, statement, consumer, id)
}

// Mark implements [store.Inbox].
func (s *Store) Mark(ctx context.Context, consumer, aggregate string) (store.Mark, error) {
	return get(ctx, s, "a mark", storesql.ScanMark, markSQL, consumer, aggregate)
}

// PruneInbox implements [store.Inbox]. If the consumer has set messages aside to apply them later ([store.Aside]), the
// age counts back from the oldest of those. So when one is published again, the inbox still knows whether it was
// applied.
//
// The method pauses before it returns, so that a caller who repeats it does not starve other writers.
func (s *Store) PruneInbox(ctx context.Context, consumer string, age time.Duration, limit int) (int, error) {
	const statement = `
DELETE FROM {inbox} WHERE (consumer, id) IN (
	SELECT consumer, id FROM {inbox} WHERE consumer = ?1
		AND at < min({now}, coalesce((SELECT min(at) FROM {set_aside} WHERE consumer = ?1), {now})) - ?2 ORDER BY at LIMIT ?3)`
	defer yieldWriteLock(time.Now())
	return s.exec(ctx, "pruning the inbox", statement, consumer, age.Microseconds(), limit)
}

// inboxesSQL returns each consumer with its number of records (at most ?1), the age of the oldest, and the sum of
// duplicates. It runs regularly for the metrics, and must not read all records, which are kept for a week by default.
// So c steps from one consumer's name to the next in an index, until min finds none and gives NULL. And "duplicates >
// 0" lets the sum use a partial index of the few such records.
const inboxesSQL = `
WITH RECURSIVE c (name) AS (
	SELECT min(consumer) FROM {inbox}
	UNION ALL SELECT (SELECT min(consumer) FROM {inbox} WHERE consumer > c.name) FROM c WHERE c.name IS NOT NULL
)
SELECT name, (SELECT count(*) FROM (SELECT 1 FROM {inbox} WHERE consumer = c.name ORDER BY at DESC LIMIT ?1) newest),
	max({now} - (SELECT at FROM {inbox} WHERE consumer = c.name ORDER BY at LIMIT 1), 0),
	(SELECT coalesce(sum(duplicates), 0) FROM {inbox} WHERE consumer = c.name AND duplicates > 0)
FROM c WHERE name IS NOT NULL ORDER BY name`

// Inboxes implements [store.Inbox].
func (s *Store) Inboxes(ctx context.Context) ([]store.InboxStatus, error) {
	return list(ctx, s, "counting the inbox", storesql.ScanInboxStatus, inboxesSQL, store.MaxCounted)
}
