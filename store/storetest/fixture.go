package storetest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// fixture holds the tables and the store of one case.
type fixture struct {
	*testing.T
	env   *Env
	place Place
	s     Store
}

func newFixture(t *testing.T, env *Env, bare bool) *fixture {
	fx := &fixture{T: t, env: env, place: env.New(t)}
	fx.place.check(t, env)
	fx.s = fx.open()
	if !bare {
		fx.must(fx.s.Migrate(fx.ctx()))
	}
	return fx
}

// open returns another store on the same place, closed at the end.
func (fx *fixture) open() Store {
	fx.Helper()
	s, end := fx.place.Open(fx.T)
	fx.Cleanup(end)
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

// wantError ends the case unless err has that class.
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

// eventually polls ok until it is true, and ends the case when that takes too
// long. It is the only way to wait for what gives no signal.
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

// expectNoResult watches for a result that must not come.
func expectNoResult[T any](fx *fixture, what string, result <-chan T) {
	fx.Helper()
	select {
	case v := <-result:
		fx.Fatalf("too early: %s: %v", what, v)
	case <-time.After(quietPeriod):
	}
}

// begin begins a transaction of any kind that the store wraps, which is rolled
// back at the end.
func (fx *fixture) begin() Tx {
	fx.Helper()
	kinds := fx.kinds()
	return fx.beginKind(kinds[0])
}

func (fx *fixture) beginKind(kind string) Tx {
	fx.Helper()
	tx := fx.place.Begin[kind](fx.T)
	fx.Cleanup(func() { _ = tx.Rollback(context.Background()) }) // committed long ago, unless the case failed
	return tx
}

func (fx *fixture) kinds() []string {
	kinds := make([]string, 0, len(fx.place.Begin))
	for kind := range fx.place.Begin {
		kinds = append(kinds, kind)
	}
	slices.Sort(kinds)
	return kinds
}

// commit runs write in a transaction of the caller and commits it.
func (fx *fixture) commit(write func(tx Tx) error) {
	fx.Helper()
	tx := fx.begin()
	fx.must(write(tx))
	fx.must(tx.Commit(fx.ctx()))
}

// add commits entries and returns their ids.
func (fx *fixture) add(entries ...store.Entry) []string {
	fx.Helper()
	fx.commit(func(tx Tx) error { return tx.AddOutbox(fx.ctx(), entries) })
	return entryIDs(entries)
}

// row is a row of the outbox that must be there.
func (fx *fixture) row(id string) store.Row {
	fx.Helper()
	row, err := fx.s.Row(fx.ctx(), id)
	fx.must(err)
	return row
}

// newID is a random UUID in its canonical form.
func newID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// newEntry is an entry of one lane, without an ordering key.
func newEntry(lane int) store.Entry {
	return store.Entry{
		ID: newID(), Lane: lane, Destination: "orders", Keys: []string{"order.placed.v1"}, Type: "order.placed.v1",
		ContentType: "application/json", Payload: []byte(`{"n":1}`),
	}
}

// keyedEntry is an entry of one lane with an ordering key.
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
