package sqlite

// One id can come from two places, that is, two queues or two types. This file decides by the declarations in
// {inbox_work} whether they do the same work. PostgreSQL and MySQL have that rule, and the error's text, in their SQL
// routine compare_places. One suite in package storetest holds the three together.

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// ComparePlaces implements [store.InboxTx].
func (t *Tx) ComparePlaces(ctx context.Context, record store.Handled, p store.InboxPlace) (same bool, err error) {
	if err := t.check(ctx); err != nil {
		return false, err
	}
	p = p.Storable()
	var undeclared error
	for _, earlier := range record.Places() {
		a, b := earlier.Against(p)
		if a == b {
			return true, nil
		}
		var declared *bool
		err := storesql.QueryRow(ctx, t.conn, t.sql(sameWorkSQL), record.Consumer, a.Queue, a.Type, b.Queue, b.Type).Scan(&declared)
		switch {
		case err != nil:
			return false, classify("comparing the places of an id", err)
		case declared == nil:
			undeclared = cmp.Or(undeclared, t.otherPlaceError(record.Consumer, a, b))
		case *declared:
			return true, nil
		}
	}
	return false, undeclared
}

// sameWorkSQL says whether the places (?2, ?3) and (?4, ?5) of consumer ?1 do the same work, or NULL if that is not
// declared. The narrowest declaration counts:
//
//  1. that of exactly these places;
//  2. that of the two queues, or of all types of the one queue.
//
// Two queues that do the same work can still get two events with one id. So if the types differ too, what is declared of
// those types in either queue decides.
const sameWorkSQL = `
WITH declared AS (SELECT * FROM {inbox_work} WHERE consumer = ?1)
SELECT coalesce(
	(SELECT same FROM declared WHERE (queue, type, other_queue, other_type) = (?2, ?3, ?4, ?5)),
	(SELECT iif(same AND ?2 <> ?4 AND ?3 <> ?5, (
			SELECT same FROM declared WHERE queue IN (?2, ?4) AND other_queue = queue AND (type = '' OR (type, other_type) = (?3, ?5))
			ORDER BY type = '', same LIMIT 1
		), same)
	FROM declared WHERE (queue, other_queue, type) = (?2, ?4, '')))`

// otherPlaceError names the commands that decide between two places, with the widest declaration that their
// difference calls for.
func (n tableNames) otherPlaceError(consumer string, a, b store.InboxPlace) error {
	quote := func(word string) string { return "'" + strings.ReplaceAll(word, "'", `'"'"'`) + "'" }
	var flags, allTypes string
	if n.prefix != DefaultPrefix {
		flags = " --prefix " + n.prefix
	}
	flags += " --consumer " + quote(consumer)
	switch {
	case a.Queue != b.Queue:
		flags += " --queue " + quote(a.Queue) + " --queue " + quote(b.Queue)
	case a.Queue != "":
		flags += " --queue " + quote(a.Queue)
		allTypes = "To answer for all types of the queue, give --all-types in place of each --type. "
	}
	if a.Type != b.Type {
		flags += " --type " + quote(a.Type) + " --type " + quote(b.Type)
	}
	return fmt.Errorf("%w. Inbox %s has it from queue %s, type %s, and now from queue %s, type %s. "+
		"For the same work, as after a rename, run `holdfast inbox same%s`. For different work, run `holdfast inbox different%s`. "+
		"%sHeld messages then go on by themselves, and parked ones need a replay",
		store.ErrOtherPlace, quote(consumer), quote(a.Queue), quote(a.Type), quote(b.Queue), quote(b.Type), flags, flags, allTypes)
}

// SetLaterPlaces implements [store.InboxTx].
func (t *Tx) SetLaterPlaces(ctx context.Context, consumer, id string, later store.InboxPlaces) error {
	if err := t.check(ctx); err != nil {
		return err
	}
	const statement = `UPDATE {inbox} SET later_places = nullif(?, ''), at = {now}, duplicates = 0 WHERE consumer = ? AND id = ?`
	_, err := t.conn.ExecContext(ctx, t.sql(statement), string(later), consumer, id)
	return classify("recording in the inbox", err)
}

// DeclareWork implements [store.Inbox].
func (s *Store) DeclareWork(ctx context.Context, w store.Work) error {
	rows, err := storesql.WorkRows(w)
	if err != nil {
		return err
	}
	const statement = `INSERT OR REPLACE INTO {inbox_work} (` + storesql.WorkColumns + `) VALUES (?, ?, ?, ?, ?, ?, ?), (?, ?, ?, ?, ?, ?, ?)`
	_, err = s.exec(ctx, "declaring work in the inbox", statement, append(rows[0], rows[1]...)...)
	return err
}
