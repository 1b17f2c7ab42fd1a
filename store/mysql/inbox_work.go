package mysql

// One id can come from two places, that is, two queues or two types. The procedure compare_places decides by the
// declarations in {inbox_work} whether they do the same work, for Go as for all other languages.

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// ComparePlaces implements [store.InboxTx].
func (t *Tx) ComparePlaces(ctx context.Context, record store.Handled, p store.InboxPlace) (same bool, err error) {
	if t.invalid != nil {
		return false, t.invalid
	}
	var answer string
	err = t.conn.exec(ctx, `CALL {compare_places}(?, ?, ?, ?, ?, ?, @holdfast_answer)`, storesql.ComparisonValues(record, p)...)
	if err == nil {
		err = t.conn.queryRow(ctx, `SELECT @holdfast_answer`).Scan(&answer)
	}
	if err != nil {
		return false, classify("comparing the places of an id", err)
	}
	return storesql.ReadComparison(answer)
}

// SetLaterPlaces implements [store.InboxTx]. Like [Tx.ForgetInbox], it changes nothing if MySQL has ended the transaction.
func (t *Tx) SetLaterPlaces(ctx context.Context, consumer, id string, later store.InboxPlaces) error {
	if err := t.checkWrite(ctx, consumer, id); err != nil {
		return err
	}
	const statement = `UPDATE {inbox} SET later_places = NULLIF(?, ''), at = UTC_TIMESTAMP(6), duplicates = 0 WHERE ` + isRecord
	return classify("recording in the inbox", t.conn.exec(ctx, statement, string(later), consumer, id))
}

// DeclareWork implements [store.Inbox].
func (s *Store) DeclareWork(ctx context.Context, w store.Work) error {
	rows, err := storesql.WorkRows(w)
	if err = cmp.Or(err, checkLength("the consumer", w.Consumer, maxConsumer)); err != nil {
		return err
	}
	const statement = `INSERT INTO {inbox_work} (` + storesql.WorkColumns + `) VALUES (?, ?, ?, ?, ?, ?, ?), (?, ?, ?, ?, ?, ?, ?)
ON DUPLICATE KEY UPDATE same = ?`
	return s.inTx(ctx, "declaring work in the inbox", func(ctx context.Context, c conn) error {
		return c.exec(ctx, statement, slices.Concat(rows[0], rows[1], []any{w.Same})...)
	})
}
