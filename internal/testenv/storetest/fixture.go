package storetest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
	"uuid"

	"github.com/holdfast-mq/holdfast/store"
)

// A lane is a partition of the outbox. These names only make a lane recognizable among the arguments of a call. No lane
// is special, and cases can use the same ones, because each has its own tables.
const (
	lane0 = 0
	lane1 = 1
	lane2 = 2
	lane3 = 3
	lane4 = 4
	lane5 = 5
	lane6 = 6
	lane7 = 7
	lane9 = 9
)

// Named arguments for the store's methods.
const (
	// firstKeyBit is for [store.Outcome].Confirmed, which has a bit for each routing key of a row that the broker has
	// confirmed. An entry from newEntry has just one key.
	firstKeyBit = 1

	// A relay, the worker that publishes an outbox, leases lanes, and gives them up with [store.Outbox.Yield].
	removeRelay = true  // Yield also removes the relay from the list of relays
	keepRelay   = false // Yield only gives up the leases

	anyAge     = 0   // prune rows however young they are
	ampleLimit = 100 // more rows than a case prunes
)

// fixture holds the tables and the store of one case.
type fixture struct {
	*testing.T
	env   *Env
	place Place // the case's own schema or database file, with functions that reach it past the store
	store Store
}

// newFixture opens a store on an empty schema or file, and creates its tables unless unmigrated is set.
func newFixture(t *testing.T, env *Env, unmigrated bool) *fixture {
	fx := &fixture{T: t, env: env, place: env.New(t)}
	fx.place.check(t, env) // ends the case if a required function is missing
	fx.store = fx.open()
	if !unmigrated {
		fx.must(fx.store.Migrate(fx.ctx()))
	}
	return fx
}

// open returns another store on the same tables, as another process would have. It is closed when the case ends.
func (fx *fixture) open() Store {
	fx.Helper()
	s, closeStore := fx.place.Open(fx.T)
	fx.Cleanup(closeStore)
	return s
}

// ctx returns a context with the suite's timeout.
func (fx *fixture) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), fx.env.timeout())
	fx.Cleanup(cancel)
	return ctx
}

// must ends the case on an error.
func (fx *fixture) must(err error) {
	fx.Helper()
	if err != nil {
		fx.Fatalf("%v", err)
	}
}

// wantError ends the case unless err is or wraps class, such as [store.ErrNotFound].
func (fx *fixture) wantError(err, class error) {
	fx.Helper()
	if !errors.Is(err, class) {
		fx.Fatalf("the error is %v, not of the class %q", err, class)
	}
}

// equal ends the case unless got is want.
func equal[T comparable](fx *fixture, what string, got, want T) {
	fx.Helper()
	if got != want {
		fx.Fatalf("%s: got %#v, want %#v", what, got, want)
	}
}

// equalSlices ends the case unless both have the same elements in the same order.
func equalSlices[T comparable](fx *fixture, what string, got, want []T) {
	fx.Helper()
	if !slices.Equal(got, want) {
		fx.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// eventually polls ok until it is true, and ends the case if that takes too long.
func (fx *fixture) eventually(what string, ok func() bool) {
	fx.Helper()
	deadline := time.Now().Add(fx.env.timeout())
	for !ok() {
		if time.Now().After(deadline) {
			fx.Fatalf("not within %v: %s", fx.env.timeout(), what)
		}
		time.Sleep(pollInterval)
	}
}

// receive waits for a result.
func receive[T any](fx *fixture, what string, result <-chan T) T {
	fx.Helper()
	select {
	case v := <-result:
		return v
	case <-time.After(fx.env.timeout()):
		fx.Fatalf("not within %v: %s", fx.env.timeout(), what)
		panic("unreachable")
	}
}

// expectNoResult ends the case if a result arrives within quietPeriod.
func expectNoResult[T any](fx *fixture, what string, result <-chan T) {
	fx.Helper()
	select {
	case v := <-result:
		fx.Fatalf("too early: %s: %v", what, v)
	case <-time.After(quietPeriod):
	}
}

// begin begins a transaction as an application would, for cases in which its kind ([fixture.txKinds]) does not matter.
// Unless it is committed, it is rolled back when the case ends.
func (fx *fixture) begin() Tx {
	fx.Helper()
	kinds := fx.txKinds()
	return fx.beginKind(kinds[0])
}

func (fx *fixture) beginKind(kind string) Tx {
	fx.Helper()
	tx := fx.place.Begin[kind](fx.T)
	fx.Cleanup(func() { _ = tx.Rollback(context.Background()) }) // does nothing after a commit
	return tx
}

// txKinds returns, sorted, the kinds of transaction in which an application can use the store, such as "pgx.Tx" and
// "*sql.Tx".
func (fx *fixture) txKinds() []string {
	kinds := make([]string, 0, len(fx.place.Begin))
	for kind := range fx.place.Begin {
		kinds = append(kinds, kind)
	}
	slices.Sort(kinds)
	return kinds
}

// commit runs write in a transaction from begin, and commits it.
func (fx *fixture) commit(write func(tx Tx) error) {
	fx.Helper()
	tx := fx.begin()
	fx.must(write(tx))
	fx.must(tx.Commit(fx.ctx()))
}

// add commits entries to the outbox, and returns their ids.
func (fx *fixture) add(entries ...store.Entry) []string {
	fx.Helper()
	fx.commit(func(tx Tx) error { return tx.AddOutbox(fx.ctx(), entries) })
	return entryIDs(entries)
}

// row reads a row of the outbox, which must exist.
func (fx *fixture) row(id string) store.Row {
	fx.Helper()
	row, err := fx.store.Row(fx.ctx(), id)
	fx.must(err)
	return row
}

// newID is a random UUID in its canonical form.
func newID() string { return uuid.NewV4().String() }

// newEntry returns an outbox entry for the destination "orders", without an ordering key.
func newEntry(lane int) store.Entry {
	return store.Entry{
		ID: newID(), Lane: lane, Destination: "orders", Keys: []string{"order.placed.v1"}, Type: "order.placed.v1",
		ContentType: "application/json", Payload: []byte(`{"n":1}`),
	}
}

// keyedEntry is newEntry with an ordering key. Rows with the same key and destination are published in order.
func keyedEntry(lane int, key string) store.Entry {
	e := newEntry(lane)
	e.OrderingKey = key
	return e
}

// entryFor is an entry of one lane for a destination.
func entryFor(lane int, destination string) store.Entry {
	e := newEntry(lane)
	e.Destination = destination
	return e
}

// newEntries returns n entries of one lane.
func newEntries(n, lane int) []store.Entry {
	all := make([]store.Entry, n)
	for i := range all {
		all[i] = newEntry(lane)
	}
	return all
}

func entryIDs(entries []store.Entry) []string {
	ids := make([]string, len(entries))
	for i, e := range entries {
		ids[i] = e.ID
	}
	return ids
}

func rowIDs(rows []store.Row) []string {
	ids := make([]string, len(rows))
	for i, r := range rows {
		ids[i] = r.ID
	}
	return ids
}
