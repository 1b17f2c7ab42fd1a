package postgres

// The inbox records the id of each message that a consumer has handled, so that it can skip duplicates. inbox_record.go
// writes those records, and this file reads and removes them.
//
// This file also keeps the marks. A mark says how far a consumer has come in the events of one aggregate, such as one
// order: it has the time and the sequence number of the latest event. Its columns stale and gaps count the events that
// came too late, and too early.
//
// In statements, {Inbox} and the like stand for the names of tables. The constants named grant... list the privileges
// that an error suggests if the role is refused.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	grantInbox = "SELECT, INSERT, UPDATE ON {Inbox}"
	grantMarks = "SELECT, INSERT, UPDATE ON {Marks}"
)

// namesFor returns the names of the tables, for a statement on the row whose primary key has these parts. It refuses a
// part that is not valid text, which the database could not store.
func (t *Tx) namesFor(key ...string) (tableNames, error) {
	if err := storesql.CheckKey(key...); err != nil {
		return tableNames{}, err
	}
	return t.layout.names()
}

// ForgetInbox implements [store.InboxTx].
func (t *Tx) ForgetInbox(ctx context.Context, consumer, id string) error {
	n, err := t.namesFor(consumer, id)
	if err != nil {
		return err
	}
	err = t.conn.exec(ctx, n.sql(`DELETE FROM {Inbox} WHERE consumer = $1 AND id = $2`), consumer, id)
	return classify("forgetting in the inbox", n.grants("SELECT, DELETE ON {Inbox}"), err)
}

// HasRecords implements [store.InboxTx].
func (t *Tx) HasRecords(ctx context.Context, consumer string) (bool, error) {
	n, err := t.layout.names()
	if err != nil {
		return false, err
	}
	found, err := storesql.ScanValue[bool](t.conn.queryRow(ctx, n.sql(`SELECT (SELECT min(id) FROM {Inbox} WHERE consumer = $1) IS NOT NULL`), consumer))
	return found, classify("reading the inbox", n.grants("SELECT ON {Inbox}"), err)
}

// lockMarkSQL locks a mark with an update that changes nothing. It creates a missing row, so that transactions wait for
// each other even on a new mark. set_at stays null in such a row until the mark is really set.
const lockMarkSQL = `
INSERT INTO {Marks} AS m (consumer, aggregate) VALUES ($1, $2)
ON CONFLICT (consumer, aggregate) DO UPDATE SET consumer = m.consumer
RETURNING time, sequence, stale, gaps, set_at IS NOT NULL`

// LockMark implements [store.InboxTx].
func (t *Tx) LockMark(ctx context.Context, consumer, aggregate string) (store.Mark, bool, error) {
	n, err := t.namesFor(consumer, aggregate)
	if err != nil {
		return store.Mark{}, false, err
	}
	var exists bool
	m, err := storesql.ScanMarkAnd(t.conn.queryRow(ctx, n.sql(lockMarkSQL), consumer, aggregate), &exists)
	return m, exists, classify("locking a mark", n.grants(grantMarks), err)
}

const setMarkSQL = `
INSERT INTO {Marks} (consumer, aggregate, time, sequence, stale, gaps, set_at) VALUES ($1, $2, $3, $4, $5, $6, clock_timestamp())
ON CONFLICT (consumer, aggregate) DO UPDATE SET time = $3, sequence = $4, stale = $5, gaps = $6, set_at = clock_timestamp()`

// SetMark implements [store.InboxTx]. m.Time must be in the years 1678 to 2262, because it is stored as nanoseconds
// since 1970 in 64 bits.
func (t *Tx) SetMark(ctx context.Context, consumer, aggregate string, m store.Mark) error {
	n, err := t.namesFor(consumer, aggregate)
	if err != nil {
		return err
	}
	nanos, err := storesql.MarkNanos(m)
	if err != nil {
		return err
	}
	err = t.conn.exec(ctx, n.sql(setMarkSQL), consumer, aggregate, nanos, m.Sequence, int64(m.Stale), int64(m.Gaps))
	return classify("setting a mark", n.grants(grantMarks), err)
}

// WithInbox implements [store.Inbox]. It returns fn's error unchanged.
func (s *Store) WithInbox(ctx context.Context, fn func(store.InboxTx) error) error {
	var fnErr error
	err := s.inTx(ctx, "in a transaction of the inbox", grantInbox, func(tx pgx.Tx) error {
		fnErr = fn(s.Tx(tx))
		return fnErr
	})
	return cmp.Or(fnErr, err)
}

// Handled implements [store.Inbox].
func (s *Store) Handled(ctx context.Context, consumer, id string) (store.Handled, error) {
	const query = `SELECT ` + storesql.HandledColumns + ` FROM {Inbox} WHERE consumer = $1 AND id = $2`
	return byKey(ctx, s, "the inbox", grantInbox, storesql.ScanHandled, query, consumer, id)
}

// Mark implements [store.Inbox]. A row without set_at is no mark: [lockMarkSQL] has only made it to have a row to lock.
func (s *Store) Mark(ctx context.Context, consumer, aggregate string) (store.Mark, error) {
	const query = `SELECT time, sequence, stale, gaps FROM {Marks} WHERE consumer = $1 AND aggregate = $2 AND set_at IS NOT NULL`
	return byKey(ctx, s, "the marks", grantMarks, storesql.ScanMark, query, consumer, aggregate)
}

// byKey reads a consumer's row with query, or returns [store.ErrNotFound]. table and grants are for the text of an
// error.
func byKey[T any](ctx context.Context, s *Store, table, grants string, read func(storesql.Row) (T, error), query, consumer, key string) (v T, err error) {
	if store.IsText(consumer) && store.IsText(key) { // no row can have other bytes, and the server would refuse them
		v, err = read(s.pool.QueryRow(ctx, s.sql(query), consumer, key))
		if !errors.Is(err, pgx.ErrNoRows) {
			return v, classify("reading "+table, s.grants(grants), err)
		}
	}
	return v, fmt.Errorf("%w: %q of %q in %s", store.ErrNotFound, key, consumer, table)
}

// pruneInboxSQL deletes up to $3 records of consumer $1 that are older than $2 microseconds.
//
// A consumer may set a message aside, in the table {Aside}, to replay it later. The inbox must then still know its
// duplicates. So the age counts back from the consumer's oldest such message, if there is one (least ignores NULL).
//
// The outer DELETE goes by ctid, a row's physical address, so that the planner cannot choose a bad index for it.
const pruneInboxSQL = `
DELETE FROM {Inbox} WHERE ctid = ANY(ARRAY(
	SELECT ctid FROM {Inbox} WHERE consumer = $1
		AND at < least(statement_timestamp(), (SELECT min(at) FROM {Aside} WHERE consumer = $1)) - $2::bigint * interval '1 microsecond'
	ORDER BY at LIMIT $3 FOR UPDATE SKIP LOCKED))`

// PruneInbox implements [store.Inbox].
func (s *Store) PruneInbox(ctx context.Context, consumer string, age time.Duration, limit int) (int, error) {
	const grants = grantInbox + "; GRANT DELETE ON {Inbox}; GRANT SELECT ON {Aside}"
	// store.Text replaces invalid bytes, which would fail the statement.
	return s.execCount(ctx, "pruning the inbox", grants, s.sql(pruneInboxSQL), store.Text(consumer), age.Microseconds(), limit)
}

// inboxesSQL returns each consumer with its number of records (at most $1), the age of the oldest in seconds, and the
// sum of duplicates. A week of records is too much to read for each scrape of the metrics. So instead of a GROUP BY, c
// steps from one consumer to the next in an index, until it gets NULL.
const inboxesSQL = `
WITH RECURSIVE c (name) AS (
	SELECT min(consumer) FROM {Inbox}
	UNION ALL SELECT (SELECT min(consumer) FROM {Inbox} WHERE consumer > c.name) FROM c WHERE c.name IS NOT NULL
)
SELECT name, (SELECT count(*) FROM (SELECT 1 FROM {Inbox} WHERE consumer = c.name ORDER BY at DESC LIMIT $1) newest),
	greatest(0, extract(epoch FROM clock_timestamp() - (SELECT at FROM {Inbox} WHERE consumer = c.name ORDER BY at LIMIT 1)))::float8,
	(SELECT coalesce(sum(duplicates), 0) FROM {Inbox} WHERE consumer = c.name AND duplicates > 0)
FROM c WHERE name IS NOT NULL ORDER BY name`

// Inboxes implements [store.Inbox].
func (s *Store) Inboxes(ctx context.Context) ([]store.InboxStatus, error) {
	var inboxes []store.InboxStatus
	err := s.runBatch(ctx, "counting the inbox", grantInbox, func(b *pgx.Batch) {
		b.Queue(indexScanSettings) // makes the planner use the indexes, whatever its statistics say
		b.Queue(s.sql(inboxesSQL), store.MaxCounted).Query(collectInto(&inboxes, storesql.ScanInboxStatus))
	})
	return inboxes, err
}
