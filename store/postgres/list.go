package postgres

// This file has what an operator does with the rows of the outbox: list them, retry them, and remove the published
// ones.
//
// A relay is the worker that publishes them. Its usual poll reads only recent rows, and would miss a change to an old
// one. But it also looks for rows whose wait (due_at) is over, whatever their age. Each update here therefore sets
// due_at to now.
//
// These columns record a row's publications:
//
//   - confirmed has a bit for each of its routing keys under which the broker has confirmed it.
//   - refusals counts how often the broker has refused it.
//   - unknowns counts how often the broker may have got it already. Above 0, it is published as a possible duplicate.
//   - relay and token name the last claim on it, and class is the kind of its last error.
//
// The strings after ctx in runBatch and its like are for the text of an error: what failed, and which privileges it
// needs.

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

// dialect has PostgreSQL's fragments for a WHERE clause. Each %d becomes the number of a parameter.
//
// Ago uses statement_timestamp(), which works with an index, whereas clock_timestamp() differs for each row. List
// leaves out ids that are no UUIDs, because they would fail the cast in HasID.
var dialect = storesql.Dialect{
	Param: "$%d", Ago: "statement_timestamp() - $%d::bigint * interval '1 microsecond'",
	HasID: "id = ANY($%d::text[]::uuid[])", List: func(ids []string) any { return storesql.IDs(ids) },
}

// onlyPublished limits w to published rows. If the filter wants rows that were written within since, they were also
// published within since. Saying so changes no result, but lets the server use the index of published rows.
func onlyPublished(w *storesql.Where, since time.Duration) {
	w.And("published_at IS NOT NULL")
	w.Age("published_at", 0, since) // the least and the greatest age; 0 is no bound
}

// List implements [store.Outbox].
func (s *Store) List(ctx context.Context, f store.Filter) (rows []store.Row, err error) {
	w := dialect.Rows(f)              // all of f except its State
	w.Equal("state", string(f.State)) // adds nothing if that is empty
	if f.State == store.Published {
		onlyPublished(w, f.Since)
	}
	err = s.runBatch(ctx, "listing", "SELECT ON {Outbox}", func(b *pgx.Batch) {
		// OrderBy returns the whole end of the statement: WHERE, ORDER BY and LIMIT.
		b.Queue(s.fill(`SELECT `+rowColumnsNullPayload+` FROM {Outbox} o`+w.OrderBy("seq")), w.Args...).Query(collectOutboxRows(&rows))
	})
	return rows, err
}

// Row implements [store.Outbox].
func (s *Store) Row(ctx context.Context, id string) (store.Row, error) {
	if !store.IsID(id) { // it would fail the cast to uuid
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

// changeSQL takes the assignments and a WHERE clause. It skips a locked row, because another transaction is working on
// it.
const changeSQL = `
UPDATE {Outbox} SET %s
WHERE seq = ANY(ARRAY(SELECT seq FROM {Outbox} o %s FOR UPDATE SKIP LOCKED))`

// Rearm implements [store.Outbox]. It makes failed rows pending again, to be published under all their routing keys. If
// the broker has already confirmed a row under some of them, unknowns grows by one, because those get a duplicate.
func (s *Store) Rearm(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "re-arming", dialect.Rows(f, "o.state = 'failed'"), `state = 'pending', due_at = statement_timestamp(), confirmed = 0, refusals = 0, unknowns = unknowns + (confirmed <> 0)::int,
		relay = '', token = 0, publishing_since = NULL, class = '', error = '', error_at = NULL,
		headers = CASE WHEN ordering_key = '' OR holds THEN headers
			ELSE coalesce(headers, jsonb_build_object()) || jsonb_build_object('`+store.HeaderOvertaken+`', 'true') END`)
}

// Release implements [store.Outbox]. It clears the column holds, so that the later rows of an ordering key no longer
// wait for a failed row. That row stays failed. Its due_at only makes a relay search again from its seq on, where the
// rows that have waited may be among a million others.
func (s *Store) Release(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "releasing", dialect.Rows(f, "o.state = 'failed' AND o.holds"), "holds = false, due_at = statement_timestamp()")
}

// Republish implements [store.Outbox]. It makes published rows that have not expired pending again. Each gets the
// header [store.HeaderRepublished] with its new count of unknowns. That value differs each time, so a broker that drops
// duplicates lets the message through.
func (s *Store) Republish(ctx context.Context, f store.Filter) (int, error) {
	w := dialect.Rows(f, "coalesce(o.expires_at > statement_timestamp(), true)")
	onlyPublished(w, f.Since)
	return s.updateRows(ctx, "publishing again", w, `state = 'pending', due_at = statement_timestamp(), published_at = NULL, confirmed = 0,
		refusals = 0, unknowns = unknowns + 1,
		headers = coalesce(headers, jsonb_build_object()) || jsonb_build_object('`+store.HeaderRepublished+`', (unknowns + 1)::text)`)
}

func (s *Store) updateRows(ctx context.Context, doing string, w *storesql.Where, change string) (int, error) {
	// An error suggests a relay's privileges (grantClaim), which include those that are needed here.
	return s.execCount(ctx, doing, grantClaim, s.fill(fmt.Sprintf(changeSQL, change, w.OrderBy("seq"))), w.Args...)
}

// pruneSQL skips locked rows, so that concurrent calls share the work.
const pruneSQL = `
DELETE FROM {Outbox} o WHERE o.seq = ANY(ARRAY(
	SELECT p.seq FROM {Outbox} p WHERE p.state = 'published' AND p.published_at < statement_timestamp() - $1::bigint * interval '1 microsecond'
	ORDER BY p.published_at LIMIT $2 FOR UPDATE SKIP LOCKED))`

// Prune implements [store.Outbox]. It passes the deleted rows to keep before it commits, and returns keep's error
// unchanged.
func (s *Store) Prune(ctx context.Context, age time.Duration, limit int, keep func([]store.Row) error) (int, error) {
	columns := rowColumnsNullPayload
	if keep != nil {
		columns = rowColumns
	}
	var rows []store.Row
	var keepErr error
	err := s.inTx(ctx, "pruning the outbox", "SELECT, UPDATE, DELETE ON {Outbox}", func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, timeoutSettings); err != nil {
			return err
		}
		// pgx reports the query's error again when found is read. collectOutboxRows reads it into rows.
		found, _ := tx.Query(ctx, s.sql(pruneSQL+" RETURNING "+columns), age.Microseconds(), limit)
		if err := collectOutboxRows(&rows)(found); err != nil || keep == nil || len(rows) == 0 {
			return err
		}
		// keep gets the oldest first, and RETURNING promises no order.
		slices.SortFunc(rows, func(a, b store.Row) int {
			return cmp.Or(a.PublishedAt.Compare(b.PublishedAt), cmp.Compare(a.Seq, b.Seq))
		})
		keepErr = keep(rows)
		return keepErr
	})
	if err != nil {
		return 0, cmp.Or(keepErr, err)
	}
	return len(rows), nil
}
