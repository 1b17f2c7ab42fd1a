package sqlite

// This file has what an operator does with the rows of the outbox: list them, retry them, and remove the published
// ones. A row that becomes pending again gets a due_at of now. The relay, which publishes the rows, then finds it among
// those whose wait is over, although its claims may have moved past that seq.

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

var dialect = storesql.Dialect{
	Param: "?%d", Ago: "{now} - ?%d",
	HasID: "id IN (SELECT value FROM json_each(?%d))", List: func(ids []string) any { return jsonOf(ids) },
}

// List implements [store.Outbox].
func (s *Store) List(ctx context.Context, f store.Filter) ([]store.Row, error) {
	w := dialect.Rows(f)
	w.Equal("state", string(f.State))
	statement := `SELECT ` + rowColumns + `, NULL FROM {outbox}` + w.OrderBy("seq")
	return list(ctx, s, "listing the outbox", scanRow, statement, w.Args...)
}

// Row implements [store.Outbox].
func (s *Store) Row(ctx context.Context, id string) (store.Row, error) {
	return get(ctx, s, "row "+store.Text(id)+" of the outbox", scanRow, `SELECT `+rowColumns+`, payload FROM {outbox} WHERE id = ?`, id)
}

// Rearm implements [store.Outbox]. It makes failed rows pending again. If the broker has confirmed a row under some of
// its routing keys, the row's count of unknown outcomes grows, so that its next publication is marked as a possible
// duplicate.
func (s *Store) Rearm(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "re-arming", f, "state = 'failed'", `state = 'pending', due_at = {now}, confirmed = 0, refusals = 0, unknowns = unknowns + (confirmed <> 0),
		relay = '', token = 0, publishing_since = NULL, class = '', error = '', error_at = NULL,
		headers = CASE WHEN ordering_key = '' OR holds OR NOT json_valid(coalesce(headers, json_object())) THEN headers
			ELSE json_set(coalesce(headers, json_object()), '$."`+store.HeaderOvertaken+`"', 'true') END`)
}

// Release implements [store.Outbox]. It clears the column holds, so that the later rows of an ordering key no longer
// wait for a failed row.
func (s *Store) Release(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "releasing", f, "state = 'failed' AND holds", "holds = 0")
}

// Republish implements [store.Outbox]. It makes published rows that have not expired pending again.
func (s *Store) Republish(ctx context.Context, f store.Filter) (int, error) {
	return s.updateRows(ctx, "publishing again", f, "state = 'published' AND coalesce(expires_at > {now}, true)", `state = 'pending', due_at = {now}, published_at = NULL, confirmed = 0,
		refusals = 0, unknowns = unknowns + 1,
		headers = json_set(coalesce(headers, json_object()), '$."`+store.HeaderRepublished+`"', CAST(unknowns + 1 AS TEXT))`)
}

func (s *Store) updateRows(ctx context.Context, doing string, f store.Filter, condition, change string) (int, error) {
	w := dialect.Rows(f, condition)
	statement := "UPDATE {outbox} SET " + change + " WHERE seq IN (SELECT seq FROM {outbox}" + w.OrderBy("seq") + ")"
	return s.exec(ctx, doing, statement, w.Args...)
}

// pruneSQL selects up to ?2 rows that were published more than ?1 microseconds ago, with their payloads if ?3 is true.
const pruneSQL = `SELECT ` + rowColumns + `, CASE WHEN ?3 THEN payload END FROM {outbox}
WHERE state = 'published' AND published_at < {now} - ?1 ORDER BY published_at, seq LIMIT ?2`

// Prune implements [store.Outbox]. Nobody else writes to the file while keep runs. Prune pauses before it returns, so
// that a caller who repeats it does not starve other writers.
func (s *Store) Prune(ctx context.Context, age time.Duration, limit int, keep func([]store.Row) error) (n int, err error) {
	defer yieldWriteLock(time.Now())
	err = s.write(ctx, "pruning the outbox", func(tx Execer) error {
		rows, err := queryAll(ctx, tx, "pruning the outbox", scanRow, s.sql(pruneSQL), age.Microseconds(), limit, keep != nil)
		if err != nil || len(rows) == 0 {
			return err
		}
		if keep != nil {
			if err := keep(rows); err != nil {
				return err
			}
		}
		seqs := make([]int64, len(rows))
		for i := range rows {
			seqs[i] = rows[i].Seq
		}
		n, err = execCount(ctx, tx, "pruning the outbox", s.sql(`DELETE FROM {outbox} WHERE seq IN (SELECT value FROM json_each(?))`), jsonOf(seqs))
		return err
	})
	if err != nil {
		return 0, err
	}
	return n, nil
}
