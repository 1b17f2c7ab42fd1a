package postgres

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

// namesFor returns the names of the tables, for a statement with this key. It refuses a key that is not valid text.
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

// The row is created if it is missing, so that transactions wait for each other even on a new mark.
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
	var there bool
	m, err := storesql.ScanMarkAnd(t.conn.queryRow(ctx, n.sql(lockMarkSQL), consumer, aggregate), &there)
	return m, there, classify("locking a mark", n.grants(grantMarks), err)
}

const setMarkSQL = `
INSERT INTO {Marks} (consumer, aggregate, time, sequence, stale, gaps, set_at) VALUES ($1, $2, $3, $4, $5, $6, clock_timestamp())
ON CONFLICT (consumer, aggregate) DO UPDATE SET time = $3, sequence = $4, stale = $5, gaps = $6, set_at = clock_timestamp()`

// SetMark implements [store.InboxTx]. m.Time must be in the years 1678 to 2262.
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
	var own error
	err := s.inTx(ctx, "in a transaction of the inbox", grantInbox, func(tx pgx.Tx) error {
		own = fn(s.Tx(tx))
		return own
	})
	return cmp.Or(own, err)
}

// Handled implements [store.Inbox].
func (s *Store) Handled(ctx context.Context, consumer, id string) (store.Handled, error) {
	withPlace, err := storePlaceColumns.Exist(s.pool, s.table("inbox"), func() (bool, error) {
		return storesql.ScanValue[bool](s.pool.QueryRow(ctx, s.sql(hasPlaceColumnsSQL)))
	})
	if err != nil {
		return store.Handled{}, classify("reading the inbox", s.grants(grantInbox), err)
	}
	query := `SELECT ` + storesql.HandledColumns(withPlace) + ` FROM {Inbox} WHERE consumer = $1 AND id = $2`
	h, err := byKey(ctx, s, "the inbox", grantInbox, storesql.ScanHandled, query, consumer, id)
	if withPlace && errors.Is(err, store.ErrSchema) {
		storePlaceColumns.NoteMissing(s.pool, s.table("inbox"))
	}
	return h, err
}

// Mark implements [store.Inbox].
func (s *Store) Mark(ctx context.Context, consumer, aggregate string) (store.Mark, error) {
	const query = `SELECT time, sequence, stale, gaps FROM {Marks} WHERE consumer = $1 AND aggregate = $2 AND set_at IS NOT NULL`
	return byKey(ctx, s, "the marks", grantMarks, storesql.ScanMark, query, consumer, aggregate)
}

// byKey reads a consumer's row of a table, or returns [store.ErrNotFound].
func byKey[T any](ctx context.Context, s *Store, table, grants string, read func(storesql.Row) (T, error), query, consumer, key string) (v T, err error) {
	if store.IsText(consumer) && store.IsText(key) {
		v, err = read(s.pool.QueryRow(ctx, s.sql(query), consumer, key))
		if !errors.Is(err, pgx.ErrNoRows) {
			return v, classify("reading "+table, s.grants(grants), err)
		}
	}
	return v, fmt.Errorf("%w: %q of %q in %s", store.ErrNotFound, key, consumer, table)
}

// Deleting by ctid leaves the planner no index to choose.
const pruneInboxSQL = `
DELETE FROM {Inbox} WHERE ctid = ANY(ARRAY(
	SELECT ctid FROM {Inbox} WHERE consumer = $1
		AND at < least(statement_timestamp(), (SELECT min(at) FROM {Aside} WHERE consumer = $1)) - $2::bigint * interval '1 microsecond'
	ORDER BY at LIMIT $3 FOR UPDATE SKIP LOCKED))`

// PruneInbox implements [store.Inbox].
func (s *Store) PruneInbox(ctx context.Context, consumer string, age time.Duration, limit int) (int, error) {
	const grants = grantInbox + "; GRANT DELETE ON {Inbox}; GRANT SELECT ON {Aside}"
	return s.execCount(ctx, "pruning the inbox", grants, s.sql(pruneInboxSQL), store.Text(consumer), age.Microseconds(), limit)
}

// inboxesSQL steps from one consumer to the next in an index: a week of records is too
// much to read for each scrape.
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
		b.Queue(indexScanSettings)
		b.Queue(s.sql(inboxesSQL), store.MaxCounted).Query(collectInto(&inboxes, storesql.ScanInboxStatus))
	})
	return inboxes, err
}
