package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// dialect uses statement_timestamp(), which works with an index. clock_timestamp() differs for each row.
var dialect = storesql.Dialect{
	Param: "$%d", Ago: "statement_timestamp() - $%d::bigint * interval '1 microsecond'",
	HasID: "id = ANY($%d::text[]::uuid[])", List: func(ids []string) any { return storesql.IDs(ids) },
}

// onlyPublished limits w to published rows. No row is published before it is written, so the index of published rows can find
// the recently written ones.
func onlyPublished(w *storesql.Where, since time.Duration) {
	w.And("published_at IS NOT NULL")
	w.Age("published_at", 0, since)
}

// List implements [store.Outbox].
func (s *Store) List(ctx context.Context, f store.Filter) (rows []store.Row, err error) {
	w := dialect.Rows(f)
	w.Equal("state", string(f.State))
	if f.State == store.Published {
		onlyPublished(w, f.Since)
	}
	err = s.runBatch(ctx, "listing", "SELECT ON {Outbox}", func(b *pgx.Batch) {
		b.Queue(s.fill(`SELECT `+rowColumnsNullPayload+` FROM {Outbox} o`+w.OrderBy("seq")), w.Args...).Query(collectOutboxRows(&rows))
	})
	return rows, err
}

// Row implements [store.Outbox].
func (s *Store) Row(ctx context.Context, id string) (store.Row, error) {
	if !store.IsID(id) {
		return store.Row{}, fmt.Errorf("%w: %q in the outbox", store.ErrNotFound, id)
	}
	var rows []store.Row
	err := s.runBatch(ctx, "reading the row "+id, "SELECT ON {Outbox}", func(b *pgx.Batch) {
		b.Queue(s.sql(`SELECT `+rowColumns+` FROM {Outbox} o WHERE o.id = $1::uuid`), id).Query(collectOutboxRows(&rows))
	})
	if err == nil && len(rows) == 0 {
		err = fmt.Errorf("%w: %s in the outbox", store.ErrNotFound, id)
	}
	if err != nil {
		return store.Row{}, err
	}
	return rows[0], nil
}

// A locked row is skipped: another transaction is working on it.
const changeSQL = `
UPDATE {Outbox} SET %s
WHERE seq = ANY(ARRAY(SELECT seq FROM {Outbox} o %s FOR UPDATE SKIP LOCKED))`

// Rearm implements [store.Outbox]. The row becomes due now, so a relay finds it among the rows whose wait is over.
func (s *Store) Rearm(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "re-arming", dialect.Rows(f, "o.state = 'failed'"), `state = 'pending', due_at = statement_timestamp(), confirmed = 0, refusals = 0, unknowns = unknowns + (confirmed <> 0)::int,
		relay = '', token = 0, publishing_since = NULL, class = '', error = '', error_at = NULL`)
}

// Release implements [store.Outbox]. It makes the row due, as Rearm does, so that a relay finds its
// partition. The rows that wait there may be among a million others.
func (s *Store) Release(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "releasing", dialect.Rows(f, "o.state = 'failed' AND o.holds"), "holds = false, due_at = statement_timestamp()")
}

// Republish implements [store.Outbox].
func (s *Store) Republish(ctx context.Context, f store.Filter) (int, error) {
	w := dialect.Rows(f, "coalesce(o.expires_at > statement_timestamp(), true)")
	onlyPublished(w, f.Since)
	return s.updateRows(ctx, "publishing again", w, `state = 'pending', due_at = statement_timestamp(), published_at = NULL, confirmed = 0,
		refusals = 0, unknowns = unknowns + 1,
		headers = coalesce(headers, jsonb_build_object()) || jsonb_build_object('`+store.HeaderRepublished+`', (unknowns + 1)::text)`)
}

func (s *Store) updateRows(ctx context.Context, doing string, w *storesql.Where, change string) (int, error) {
	return s.execCount(ctx, doing, grantClaim, s.fill(fmt.Sprintf(changeSQL, change, w.OrderBy("seq"))), w.Args...)
}

// pruneSQL skips locked rows, so that concurrent calls share the work.
const pruneSQL = `
DELETE FROM {Outbox} o WHERE o.seq = ANY(ARRAY(
	SELECT p.seq FROM {Outbox} p WHERE p.state = 'published' AND p.published_at < statement_timestamp() - $1::bigint * interval '1 microsecond'
	ORDER BY p.published_at LIMIT $2 FOR UPDATE SKIP LOCKED))`

// Prune implements [store.Outbox]. It returns keep's error unchanged.
func (s *Store) Prune(ctx context.Context, age time.Duration, limit int, keep func([]store.Row) error) (int, error) {
	columns := rowColumnsNullPayload
	if keep != nil {
		columns = rowColumns
	}
	var rows []store.Row
	var own error
	err := s.inTx(ctx, "pruning the outbox", "SELECT, UPDATE, DELETE ON {Outbox}", func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, timeoutSettings); err != nil {
			return err
		}
		found, _ := tx.Query(ctx, s.sql(pruneSQL+" RETURNING "+columns), age.Microseconds(), limit) // found has the error
		if err := collectOutboxRows(&rows)(found); err != nil || keep == nil || len(rows) == 0 {
			return err
		}
		slices.SortFunc(rows, func(a, b store.Row) int {
			return cmp.Or(a.PublishedAt.Compare(b.PublishedAt), cmp.Compare(a.Seq, b.Seq))
		})
		own = keep(rows)
		return own
	})
	if err != nil {
		return 0, cmp.Or(own, err)
	}
	return len(rows), nil
}
