package storetest

// These cases check [store.OutboxTx.AddOutbox], which adds entries to the outbox in the caller's transaction. Each
// entry becomes a row in one lane, which is a partition of the outbox.

import (
	"context"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

var addCases = []testCase{
	{name: "a_commit_shows_the_row", run: eachTxKind(commitShows)},
	{name: "a_rollback_leaves_nothing", run: eachTxKind(rollbackLeavesNothing)},
	{name: "no_entries_are_nothing", run: eachTxKind(addNothing)},
	{name: "many_entries_keep_their_order", run: eachTxKind(addMany)},
	{name: "an_id_twice_is_a_duplicate", run: eachTxKind(addTwice)},
	{name: "an_id_twice_in_one_call_is_a_duplicate", run: eachTxKind(addTwiceAtOnce)},
	{name: "what_can_never_work_is_refused_before_it_is_sent", run: eachTxKind(addInvalid)},
}

// eachTxKind runs a case for each kind of transaction that the store wraps, such as pgx.Tx. All runs share the tables.
func eachTxKind(run func(fx *fixture, kind string)) func(*fixture) {
	return func(fx *fixture) {
		for _, kind := range fx.txKinds() {
			fx.Run(kind, func(t *testing.T) { run(&fixture{T: t, env: fx.env, place: fx.place, store: fx.store}, kind) })
		}
	}
}

// commitShows checks that a row is invisible until the commit, and is then pending.
func commitShows(fx *fixture, kind string) {
	tx := fx.beginKind(kind)
	e := newEntry(lane3)
	fx.must(tx.AddOutbox(fx.ctx(), []store.Entry{e}))
	_, err := fx.store.Row(fx.ctx(), e.ID)
	fx.wantError(err, store.ErrNotFound)
	fx.must(tx.Commit(fx.ctx()))
	row := fx.row(e.ID)
	equal(fx, "state", row.State, store.Pending)
	equal(fx, "lane", row.Lane, lane3)
	created := row.Seq > 0 && !row.CreatedAt.IsZero()
	untouched := row.PublishingSince.IsZero() && row.PublishedAt.IsZero() && row.ErrorAt.IsZero()
	if !created || !untouched {
		fx.Fatalf("a new row is %+v", row)
	}
}

func rollbackLeavesNothing(fx *fixture, kind string) {
	tx := fx.beginKind(kind)
	e := newEntry(lane3)
	fx.must(tx.AddOutbox(fx.ctx(), []store.Entry{e}))
	fx.must(tx.Rollback(fx.ctx()))
	_, err := fx.store.Row(fx.ctx(), e.ID)
	fx.wantError(err, store.ErrNotFound)
}

func addNothing(fx *fixture, kind string) {
	tx := fx.beginKind(kind)
	fx.must(tx.AddOutbox(fx.ctx(), nil))
	fx.must(tx.Commit(fx.ctx()))
}

// addMany checks that the order survives with more values than one SQL statement may have parameters.
func addMany(fx *fixture, kind string) {
	many := newEntries(5000, lane7)
	tx := fx.beginKind(kind)
	fx.must(tx.AddOutbox(fx.ctx(), many))
	fx.must(tx.Commit(fx.ctx()))
	rows, err := fx.store.List(fx.ctx(), store.Filter{IDs: entryIDs(many), Limit: len(many) + 1})
	fx.must(err)
	equalSlices(fx, "rows in the order of Seq", rowIDs(rows), entryIDs(many))
}

// addTwice checks that a duplicate id fails the call, and leaves the existing row unchanged.
func addTwice(fx *fixture, kind string) {
	e := newEntry(lane1)
	fx.add(e)
	again := e
	again.Payload = []byte("another")
	fresh := newEntry(lane1)
	tx := fx.beginKind(kind)
	fx.wantError(tx.AddOutbox(fx.ctx(), []store.Entry{fresh, again}), store.ErrDuplicate)
	fx.must(tx.Rollback(fx.ctx()))
	equal(fx, "payload", string(fx.row(e.ID).Payload), string(e.Payload))
	_, err := fx.store.Row(fx.ctx(), fresh.ID)
	fx.wantError(err, store.ErrNotFound)
}

func addTwiceAtOnce(fx *fixture, kind string) {
	e := newEntry(lane1)
	tx := fx.beginKind(kind)
	fx.wantError(tx.AddOutbox(fx.ctx(), []store.Entry{e, e}), store.ErrDuplicate)
	fx.must(tx.Rollback(fx.ctx()))
	_, err := fx.store.Row(fx.ctx(), e.ID)
	fx.wantError(err, store.ErrNotFound)
}

// invalidEntries are changes that make an entry invalid.
var invalidEntries = map[string]func(e *store.Entry){
	"no id":               func(e *store.Entry) { e.ID = "" },
	"an id that is no id": func(e *store.Entry) { e.ID = "order-1" },
	"an id in capitals":   func(e *store.Entry) { e.ID = "0192F0C1-0000-7000-8000-00000000000A" },
	"a lane below":        func(e *store.Entry) { e.Lane = -1 },
	"a lane above":        func(e *store.Entry) { e.Lane = store.Lanes },
	"no key":              func(e *store.Entry) { e.Keys = nil },
	"too many keys":       func(e *store.Entry) { e.Keys = slices.Repeat([]string{"k"}, store.MaxKeys+1) },
	"a zero byte in text": func(e *store.Entry) { e.Destination = "a\x00b" },
	"text that is not":    func(e *store.Entry) { e.Headers = map[string]string{"a": "\xff"} },
}

// addInvalid checks that a call with an invalid entry is refused, writes none of its entries, and leaves the caller's
// transaction usable.
func addInvalid(fx *fixture, kind string) {
	before := fx.listIDs(store.Filter{}) // the rows of the runs for other kinds of transaction
	tx := fx.beginKind(kind)
	for what, spoil := range invalidEntries {
		e := newEntry(lane1)
		spoil(&e)
		fx.Log(what)
		fx.wantError(tx.AddOutbox(context.Background(), []store.Entry{newEntry(lane1), e}), store.ErrConfig)
	}
	good := newEntry(lane1)
	fx.must(tx.AddOutbox(fx.ctx(), []store.Entry{good}))
	fx.must(tx.Commit(fx.ctx()))
	equalSlices(fx, "rows after the commit", fx.listIDs(store.Filter{}), append(before, good.ID))
	fx.row(good.ID)
}
