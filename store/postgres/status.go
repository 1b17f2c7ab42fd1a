package postgres

// This file reports the state of the outbox for operators and metrics. Each query must stay cheap on a large table.

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// groupsSQL counts the rows by state, destination and class of failure, with the age of the oldest, and how many are
// failed rows that hold back their ordering key. Each branch uses a small partial index. They count, in this order: new
// rows, rows that the broker has refused, rows that wait for a time, publishing rows, failed rows, and published rows.
//
// The new rows are counted in the index, and only the oldest of each destination is read. Of the published rows, which
// may be most of the table, it reads only the latest [store.MaxCounted].
const groupsSQL = `
SELECT state, destination, class, sum(n)::bigint, greatest(0, max(extract(epoch FROM clock_timestamp() - since)) FILTER (WHERE isfinite(since)))::float8, sum(holding)::bigint FROM (
	SELECT 'pending' AS state, o.destination, '' AS class, g.n, greatest(o.created_at, o.not_before) AS since, 0 AS holding
	FROM (SELECT count(*) AS n, min(seq) AS seq FROM {Outbox} WHERE ` + isOpen + ` AND refusals = 0 GROUP BY destination) g JOIN {Outbox} o ON o.seq = g.seq
	UNION ALL SELECT state, destination, class, 1, greatest(created_at, not_before), 0 FROM {Outbox} WHERE ` + isOpen + ` AND refusals > 0
	UNION ALL SELECT state, destination, class, 1, greatest(created_at, not_before), 0 FROM {Outbox} WHERE due_at IS NOT NULL AND state = 'pending'
	UNION ALL SELECT state, destination, class, 1, publishing_since, 0 FROM {Outbox} WHERE state = 'publishing'
	UNION ALL SELECT state, destination, class, 1, created_at, holds::int FROM {Outbox} WHERE state NOT IN ('pending', 'publishing', 'published')
	UNION ALL SELECT * FROM (
		SELECT 'published', destination, '', 1, created_at, 0 FROM {Outbox} WHERE published_at IS NOT NULL ORDER BY published_at DESC LIMIT 100000) p
) rows GROUP BY state, destination, class ORDER BY state, destination, class`

const oldestPublishedSQL = `SELECT greatest(extract(epoch FROM clock_timestamp() - min(published_at)), 0)::float8 FROM {Outbox} WHERE published_at IS NOT NULL`

// blockersSQL finds open transactions that have written to the outbox or locked rows in it. Those younger than a second
// are normal traffic. Readers and vacuums hold nothing back. A prepared transaction has no process, and stays until
// somebody ends it by name.
const blockersSQL = `
WITH ours AS (
	SELECT pid, virtualtransaction FROM pg_locks
	WHERE granted AND locktype = 'relation' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND relation = '{Outbox}'::regclass AND mode NOT IN ('AccessShareLock', 'ShareUpdateExclusiveLock')
)
SELECT a.pid, coalesce(a.usename, ''), coalesce(a.application_name, ''), coalesce(a.state, ''),
	extract(epoch FROM clock_timestamp() - a.xact_start)::float8, coalesce(a.query, '')
FROM pg_stat_activity a
WHERE a.xact_start < clock_timestamp() - interval '1 second' AND a.pid <> pg_backend_pid() AND EXISTS (
	SELECT FROM ours l WHERE l.pid = a.pid)
UNION ALL
SELECT 0, p.owner, p.gid, 'prepared', extract(epoch FROM clock_timestamp() - p.prepared)::float8, ''
FROM pg_prepared_xacts p JOIN pg_locks self ON self.locktype = 'transactionid' AND self.transactionid = p.transaction AND self.granted
WHERE p.prepared < clock_timestamp() - interval '1 second' AND EXISTS (
	SELECT FROM ours l WHERE l.pid IS NULL AND l.virtualtransaction = self.virtualtransaction)
ORDER BY 5 DESC`

// Status implements [store.Outbox]. Without the role pg_read_all_stats, the server hides the details of other users'
// transactions, so the list of blocking ones may be incomplete.
func (s *Store) Status(ctx context.Context) (store.Status, error) {
	var status store.Status
	err := s.runBatch(ctx, "counting", "SELECT ON {Outbox}; GRANT "+grantStanding, func(b *pgx.Batch) {
		b.Queue(`SELECT set_config('jit', 'off', true)`) // a large backlog would have the server compile the count each time
		b.Queue(s.sql(groupsSQL)).Query(collectInto(&status.Groups, storesql.ScanGroup))
		b.Queue(s.sql(oldestPublishedSQL)).QueryRow(func(row pgx.Row) (err error) {
			status.OldestPublished, err = storesql.ScanDuration(row)
			return err
		})
		b.Queue(s.sql(blockersSQL)).Query(collectInto(&status.Blockers, scanBlocker))
		s.queueStanding(b, &status.Standing)
	})
	return status, err
}

func scanBlocker(row storesql.Row) (b store.Blocker, err error) {
	var age float64
	err = row.Scan(&b.PID, &b.User, &b.Application, &b.State, &age, &b.Query)
	b.Age = time.Duration(age * float64(time.Second))
	b.Query = withoutValues(b.Query)
	return b, err
}

// Clock returns the time on the database's clock, by which ages are measured.
func (s *Store) Clock(ctx context.Context) (now time.Time, err error) {
	err = s.runBatch(ctx, "reading the clock", "", func(b *pgx.Batch) {
		b.Queue("SELECT clock_timestamp()").QueryRow(func(row pgx.Row) error { return row.Scan(&now) })
	})
	return now, err
}
