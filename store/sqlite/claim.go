package sqlite

// A relay publishes the rows of the outbox. It claims a batch, by changing the rows from pending to publishing, and
// records the outcomes afterwards. It may do so only in lanes that it has leased. A lane is a partition of the outbox,
// and its lease has a token that grows whenever the lane changes hands.
//
// Rows with the same ordering key must be published in the order of seq, their serial number. A "holder" is a row with
// the column holds set: the later rows of its key wait for it, for example during a retry.
//
// If a relay dies, nobody knows whether the broker has the rows that it had claimed. They are published again, except
// for those with the column leave set: these fail, and are left to a person.

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/store"
)

// isOpen selects the pending rows that have no due_at to wait for. It repeats the predicate of their partial index, so
// that SQLite can use that index.
const isOpen = `state = 'pending' AND due_at IS NULL`

const (
	// candidatesSQL finds up to ?5 rows to claim for destination ?1 in lane ?2, from seq ?6 on, if relay ?3 still has
	// the lease with token ?4. It leaves rows that the broker has refused before to refusedSQL. If a key has holders,
	// head is the first one, and the rows after it are not selected. Holders are few, and have their own index.
	//
	// [Store.candidates] runs this statement or the next, and chooses ?6.
	candidatesSQL = `
WITH held AS MATERIALIZED (SELECT ordering_key, min(seq) AS head FROM {outbox} WHERE holds AND destination = ?1 AND lane = ?2 GROUP BY ordering_key)
SELECT seq, length(payload) FROM {outbox} LEFT JOIN held USING (ordering_key) WHERE destination = ?1 AND lane = ?2 AND refusals = 0 AND ` + isOpen + `
	AND seq >= ?6 AND (ordering_key = '' OR seq <= coalesce(head, seq))
	AND EXISTS (SELECT 1 FROM {leases} WHERE lane = ?2 AND relay = ?3 AND token = ?4)
ORDER BY seq LIMIT ?5`

	// refusedSQL does the same for rows that the broker has refused before, those with the fewest refusals first. Each
	// is the holder of its key, so it waits for no other row.
	refusedSQL = `
SELECT seq, length(payload) FROM {outbox} WHERE destination = ?1 AND lane = ?2 AND refusals > 0 AND ` + isOpen + `
	AND EXISTS (SELECT 1 FROM {leases} WHERE lane = ?2 AND relay = ?3 AND token = ?4)
ORDER BY refusals, seq LIMIT ?5`

	// claimSQL marks the rows whose seqs are in the JSON array ?1 as claimed by relay ?2, under their lane's token.
	//
	// A row with leave fails if this relay dies, so its holds is decided in advance. If ?3 (Strict) is true, it becomes
	// a holder, so that its key would stay blocked. Otherwise it stops being one, so that the later rows would go on.
	claimSQL = `
UPDATE {outbox} SET state = 'publishing', publishing_since = {now}, relay = ?2, token = (SELECT token FROM {leases} l WHERE l.lane = {outbox}.lane),
	holds = CASE WHEN leave THEN ?3 AND ordering_key <> '' ELSE holds END
WHERE seq IN (SELECT value FROM json_each(?1)) RETURNING ` + rowColumns + `, payload`
)

// Claim implements [store.Outbox].
func (s *Store) Claim(ctx context.Context, c store.Claim) (rows []store.Row, err error) {
	if len(c.Leases) == 0 {
		return nil, ctx.Err()
	}
	err = s.write(ctx, "claiming", func(tx Execer) error {
		var seqs []int
		bytes := 0
		for _, lease := range c.Leases {
			candidates, err := s.candidates(ctx, tx, c, lease)
			if err != nil {
				return err
			}
			for _, row := range candidates {
				if c.Bytes == 0 || bytes < c.Bytes { // 0 is no limit; the last row taken may exceed one
					seqs = append(seqs, row.seq)
					bytes += row.bytes
				}
			}
		}
		if len(seqs) == 0 {
			return nil
		}
		// All leases are of the same relay.
		rows, err = queryAll(ctx, tx, "claiming", scanRow, s.sql(claimSQL), jsonOf(seqs), c.Leases[0].Relay, c.Strict)
		return err
	})
	if err != nil {
		return nil, err
	}
	// RETURNING promises no order.
	slices.SortFunc(rows, func(a, b store.Row) int { return cmp.Compare(a.Seq, b.Seq) })
	return rows, nil
}

// claimCandidate is a row that may be claimed, with the size of its payload.
type claimCandidate struct{ seq, bytes int }

func scanCandidate(row scanner) (w claimCandidate, err error) {
	err = row.Scan(&w.seq, &w.bytes)
	return w, err
}

// recordSQL writes the outcomes ?2 to the rows that relay ?1 has claimed under a lease that it still holds. ?2 is a
// JSON array with an array for each outcome, whose elements are the columns of x ([store.Outcome] explains them). wait
// and {now} are in microseconds.
//
// A row that becomes pending again holds its key if it was refused before or must wait. (SET reads the old value of
// refusals.) For any other row, the outcome says whether it holds.
const recordSQL = `
WITH x (id, state, confirmed, refused, unknown, class, error, wait, holds) AS MATERIALIZED (
	SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7, value ->> 8 FROM json_each(?2)
)
UPDATE {outbox} SET state = x.state, confirmed = x.confirmed, refusals = refusals + x.refused, unknowns = unknowns + x.unknown,
	class = x.class, error = x.error, error_at = CASE WHEN x.class <> '' OR x.error <> '' THEN {now} END,
	published_at = CASE x.state WHEN 'published' THEN {now} END,
	due_at = CASE WHEN x.state = 'pending' AND x.wait > 0 THEN {now} + x.wait END,
	holds = ordering_key <> '' AND CASE x.state WHEN 'pending' THEN refusals > 0 OR x.wait > 0 ELSE x.holds END
FROM x WHERE {outbox}.id = x.id AND {outbox}.state = 'publishing' AND relay = ?1
	AND EXISTS (SELECT 1 FROM {leases} l WHERE l.lane = {outbox}.lane AND l.relay = ?1 AND l.token = {outbox}.token)
RETURNING {outbox}.id`

// Record implements [store.Outbox]. SQLite has no row locks, so busy is always empty.
func (s *Store) Record(ctx context.Context, relay string, outcomes []store.Outcome) (written, busy []string, err error) {
	if len(outcomes) == 0 {
		return nil, nil, ctx.Err()
	}
	rows := make([][]any, len(outcomes))
	for i, o := range outcomes {
		// In the order of the columns of x. Text replaces the bytes that are not valid text.
		rows[i] = []any{
			o.ID, o.State, o.Confirmed, boolToInt(o.Refused), boolToInt(o.Unknown), o.Class, store.Text(o.Error), o.Wait.Microseconds(), boolToInt(o.Holds),
		}
	}
	err = s.write(ctx, "recording outcomes", func(tx Execer) (err error) {
		written, err = queryAll(ctx, tx, "recording outcomes", scanText, s.sql(recordSQL), relay, jsonOf(rows))
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return written, nil, nil
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
