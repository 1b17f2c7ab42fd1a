package mysql

// This file has what an operator does with the rows of the outbox: list them, retry them, and remove the published
// ones. A row's "seq" is its primary key, and rises with each row that is added.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// dialect builds the conditions of filters. The builder gives each parameter a number (%d), as in PostgreSQL's $1.
// MySQL's parameters have none, so the number goes into an SQL comment. The dialect has no fragment for a list of ids
// (HasID), so callers take the ids out of a filter, and add them with [hasID].
var dialect = storesql.Dialect{Param: "? /* %d */", Ago: "UTC_TIMESTAMP(6) - INTERVAL ? /* %d */ MICROSECOND"}

// rowsWhere selects the rows of a filter that are in this state, or in any if it is empty.
func rowsWhere(f store.Filter, state store.State) *storesql.Where {
	ids := f.IDs
	f.IDs = nil
	w := dialect.Rows(f)
	w.Equal("state", string(state))
	if len(ids) > 0 {
		w.And(hasID(ids))
	}
	// The next terms follow from the filter, and only let the server use an index.
	if f.Holding {
		w.And("holds = 1") // dialect.Rows has added just "holds"
	}
	if state == store.Published {
		w.Age("published_at", 0, f.Since) // a row that was written within f.Since was also published within it
	}
	return w
}

// List implements [store.Outbox]. It sorts only the seqs, because whole rows may not fit into the server's sort buffer.
func (s *Store) List(ctx context.Context, f store.Filter) ([]store.Row, error) {
	w := rowsWhere(f, f.State)
	// NULL stands in for the payload. The join promises no order, so the rows are sorted again below.
	query := `SELECT ` + rowColumns + `, NULL FROM (SELECT seq AS found FROM {outbox}` + w.OrderBy("seq") + `) f STRAIGHT_JOIN {outbox} ON seq = found`
	rows, err := list(ctx, s, "listing", scanRow, query, w.Args...)
	sortBySeq(rows)
	return rows, err
}

func sortBySeq(rows []store.Row) {
	slices.SortFunc(rows, func(a, b store.Row) int { return cmp.Compare(a.Seq, b.Seq) })
}

// Row implements [store.Outbox].
func (s *Store) Row(ctx context.Context, id string) (store.Row, error) {
	return get(ctx, s, store.Text(id)+" in the outbox", scanRow, `SELECT `+rowColumns+`, payload FROM {outbox} WHERE `+hasID([]string{id}))
}

// headersAsJSON is the column headers for the JSON functions, which need text and not bytes. Headers that are NULL or no
// JSON become an empty object.
const headersAsJSON = `IF(JSON_VALID(CONVERT(headers USING utf8mb4)), CONVERT(headers USING utf8mb4), JSON_OBJECT())`

// Rearm implements [store.Outbox]. It makes failed rows pending again.
//
// A row is published under each of its routing keys, and the column confirmed has a bit for each key that the broker
// has confirmed. Rearm clears them, so the message will be repeated under those keys. If there were any, it adds one to
// unknowns, the count of publications that may have arrived, which marks the next one as a possible duplicate.
func (s *Store) Rearm(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "re-arming", rowsWhere(f, store.Failed), "state = 'failed'",
		`SET unknowns = unknowns + (confirmed <> 0)`,
		`SET headers = IF(ordering_key = '' OR holds, headers, JSON_SET(`+headersAsJSON+`, '$."`+store.HeaderOvertaken+`"', 'true'))`,
		`SET state = 'pending', due_at = NULL, confirmed = 0, refusals = 0, relay = '', token = 0, publishing_since = NULL, class = '', error = '', error_at = NULL`)
}

// Release implements [store.Outbox]. It clears the column holds, so that the later rows of an ordering key no longer
// wait for a failed row.
func (s *Store) Release(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "releasing", rowsWhere(f, store.Failed), "state = 'failed' AND holds = 1", `SET holds = 0`)
}

// Republish implements [store.Outbox]. It makes published rows that have not expired pending again. It counts the
// earlier publication in unknowns, and copies that count into a header, so that a broker does not drop the message as a
// duplicate.
func (s *Store) Republish(ctx context.Context, f store.Filter) (int, error) {
	// CONCAT turns the count into a string.
	return s.updateRows(ctx, "publishing again", rowsWhere(f, store.Published), "state = 'published' AND COALESCE(expires_at > UTC_TIMESTAMP(6), TRUE)",
		`SET state = 'pending', due_at = NULL, published_at = NULL, confirmed = 0, refusals = 0, unknowns = unknowns + 1`,
		`SET headers = JSON_SET(`+headersAsJSON+`, '$."`+store.HeaderRepublished+`"', CONCAT(unknowns))`)
}

// updateRows applies SET clauses to the rows of w that meet a condition, and skips locked rows. Each clause is a
// statement of its own, so that it sees the results of the one before. Within one UPDATE of a join, assignments run in
// any order.
func (s *Store) updateRows(ctx context.Context, doing string, w *storesql.Where, condition string, changes ...string) (int, error) {
	w.And(condition)
	var changed []int64
	err := s.inTx(ctx, doing, func(ctx context.Context, c conn) error {
		seqs, err := querySeqs(ctx, c, `SELECT seq FROM {outbox}`+w.OrderBy("seq"), w.Args...)
		if err != nil {
			return err
		}
		// The search took no locks, so changeRows tests the condition again as it locks the rows.
		changed, err = changeRows(ctx, c, seqs, condition, changes...)
		return err
	})
	if err != nil {
		return 0, err
	}
	return len(changed), nil
}

// Prune implements [store.Outbox]. It deletes up to limit rows that were published longer ago than age. keep, unless
// nil, gets them first, oldest first, so that it can archive them. If it fails, nothing is deleted, and Prune returns
// its error unchanged.
func (s *Store) Prune(ctx context.Context, age time.Duration, limit int, keep func([]store.Row) error) (int, error) {
	isOld := fmt.Sprintf(`state = 'published' AND published_at < UTC_TIMESTAMP(6) - INTERVAL %d MICROSECOND`, age.Microseconds())
	var locked []int64
	var keepErr error
	// keep may take long, and the connections of longPool may stay silent meanwhile.
	err := s.withConn(ctx, s.longPool, "pruning the outbox", transaction(func(ctx context.Context, c conn) error {
		seqs, err := querySeqs(ctx, c, `SELECT seq FROM {outbox} FORCE INDEX (by_published) WHERE `+isOld+` ORDER BY published_at, seq LIMIT ?`, limit)
		if err != nil {
			return err
		}
		locked, err = lockRows(ctx, c, seqs, isOld)
		if err != nil || len(locked) == 0 {
			return err
		}
		if keep != nil {
			const withPayload = true
			rows, err := readRows(ctx, c, locked, withPayload)
			if err != nil {
				return err
			}
			slices.SortStableFunc(rows, func(a, b store.Row) int { return a.PublishedAt.Compare(b.PublishedAt) })
			keepErr = keep(rows)
		}
		if keepErr != nil {
			return keepErr
		}
		return c.exec(ctx, `DELETE FROM o USING `+rowsBySeq, jsonOf(locked))
	}))
	if err != nil {
		return 0, cmp.Or(keepErr, err)
	}
	return len(locked), nil
}
