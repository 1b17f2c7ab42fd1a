package postgres

// One id can come from two places, that is, two queues or two types. The SQL function compare_places decides by the
// declarations in {Work} whether they do the same work, for Go as for all other languages.

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// ComparePlaces implements [store.InboxTx].
func (t *Tx) ComparePlaces(ctx context.Context, record store.Handled, p store.InboxPlace) (same bool, err error) {
	n, err := t.namesFor(record.Consumer)
	if err != nil {
		return false, err
	}
	const query = `SELECT {Schema}.{Prefix}compare_places($1, $2, $3, $4, $5, $6)`
	var answer string
	if err := t.conn.queryRow(ctx, n.sql(query), storesql.ComparisonValues(record, p)...).Scan(&answer); err != nil {
		return false, classify("comparing the places of an id", n.grants("SELECT ON {Work}; GRANT EXECUTE ON FUNCTION {Schema}.{Prefix}compare_places"), err)
	}
	return storesql.ReadComparison(answer)
}

// SetLaterPlaces implements [store.InboxTx].
func (t *Tx) SetLaterPlaces(ctx context.Context, consumer, id string, later store.InboxPlaces) error {
	n, err := t.namesFor(consumer, id)
	if err != nil {
		return err
	}
	const statement = `UPDATE {Inbox} SET later_places = nullif($3::text, ''), at = clock_timestamp(), duplicates = 0 WHERE consumer = $1 AND id = $2`
	return classify("recording in the inbox", n.grants(grantInbox), t.conn.exec(ctx, n.sql(statement), consumer, id, string(later)))
}

// DeclareWork implements [store.Inbox].
func (s *Store) DeclareWork(ctx context.Context, w store.Work) error {
	rows, err := storesql.WorkRows(w)
	if err != nil {
		return err
	}
	const statement = `INSERT INTO {Work} (` + storesql.WorkColumns + `) VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (consumer, digest) DO UPDATE SET same = excluded.same`
	return s.runBatch(ctx, "declaring work in the inbox", "SELECT, INSERT, UPDATE ON {Work}", func(b *pgx.Batch) {
		for _, row := range rows {
			b.Queue(s.sql(statement), row...)
		}
	})
}
