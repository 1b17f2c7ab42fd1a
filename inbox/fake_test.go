package inbox_test

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

type key struct{ consumer, id string }

// fakeStore is a store in memory with one transaction at a time, for what can be
// said without a database. What a test does not use is not there.
type fakeStore struct {
	store.Inbox

	mu      sync.Mutex
	handled map[key]store.Handled
	marks   map[key]store.Mark
	asides  []store.Aside

	down   error               // of everything
	before func(op string)     // called before each transaction
	pruned []time.Duration     // the ages that were asked for
	prune  func(limit int) int // how many one call removes
}

func newFakeStore() *fakeStore {
	return &fakeStore{handled: map[key]store.Handled{}, marks: map[key]store.Mark{}}
}

// tx is a transaction of somebody; begin holds the lock until its end.
type tx struct {
	*fakeStore
	handled map[key]store.Handled
	marks   map[key]store.Mark
	asides  int

	savepoint *tx
}

func (t *fakeStore) begin() *tx {
	t.mu.Lock()
	return &tx{fakeStore: t, handled: maps.Clone(t.handled), marks: maps.Clone(t.marks), asides: len(t.asides)}
}

func (x *tx) commit() { x.mu.Unlock() }

func (x *tx) rollback() {
	x.fakeStore.handled, x.fakeStore.marks, x.fakeStore.asides = x.handled, x.marks, x.fakeStore.asides[:x.asides]
	x.mu.Unlock()
}

// in runs fn as a caller does: commit when it returns nil, else roll back.
func (t *fakeStore) in(fn func(x *tx) error) error {
	x := t.begin()
	defer func() {
		if v := recover(); v != nil {
			x.rollback()
			panic(v)
		}
	}()
	if err := fn(x); err != nil {
		x.rollback()
		return err
	}
	x.commit()
	return nil
}

func (x *tx) RecordInbox(_ context.Context, h store.Handled) (bool, store.Handled, error) {
	k := key{h.Consumer, h.ID}
	if x.down != nil {
		return false, store.Handled{}, x.down
	}
	if was, ok := x.fakeStore.handled[k]; ok {
		was.Duplicates++
		x.fakeStore.handled[k] = was
		return false, was, nil
	}
	x.fakeStore.handled[k] = h
	return true, h, nil
}

func (x *tx) ForgetInbox(_ context.Context, consumer, id string) error {
	delete(x.fakeStore.handled, key{consumer, id})
	return nil
}

func (x *tx) Savepoint(context.Context) error {
	x.savepoint = &tx{handled: maps.Clone(x.fakeStore.handled), marks: maps.Clone(x.fakeStore.marks), asides: len(x.fakeStore.asides)}
	return nil
}

func (x *tx) EndSavepoint(_ context.Context, rollBack bool) error {
	if s := x.savepoint; rollBack {
		x.fakeStore.handled, x.fakeStore.marks, x.fakeStore.asides = s.handled, s.marks, x.fakeStore.asides[:s.asides]
	}
	return nil
}

func (x *tx) ComparePlaces(context.Context, store.Handled, store.InboxPlace) (bool, error) {
	return false, store.ErrOtherPlace
}

func (x *tx) SetLaterPlaces(context.Context, string, string, store.InboxPlaces) error { return nil }

func (x *tx) HasRecords(_ context.Context, consumer string) (bool, error) {
	return slices.ContainsFunc(slices.Collect(maps.Keys(x.fakeStore.handled)), func(k key) bool { return k.consumer == consumer }), x.down
}

func (x *tx) LockMark(_ context.Context, consumer, aggregate string) (store.Mark, bool, error) {
	m, ok := x.fakeStore.marks[key{consumer, aggregate}]
	return m, ok, x.down
}

func (x *tx) SetMark(_ context.Context, consumer, aggregate string, m store.Mark) error {
	x.fakeStore.marks[key{consumer, aggregate}] = m
	return nil
}

func (x *tx) PutAside(_ context.Context, a store.Aside) error {
	x.fakeStore.asides = append(x.fakeStore.asides, a)
	return x.down
}

func (t *fakeStore) WithInbox(ctx context.Context, fn func(store.InboxTx) error) error {
	if t.before != nil {
		t.before("record")
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return t.in(func(x *tx) error { return fn(x) })
}

func (t *fakeStore) Handled(_ context.Context, consumer, id string) (store.Handled, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h, ok := t.handled[key{consumer, id}]
	switch {
	case t.down != nil:
		return h, t.down
	case !ok:
		return h, store.ErrNotFound
	}
	return h, nil
}

func (t *fakeStore) Mark(_ context.Context, consumer, aggregate string) (store.Mark, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, ok := t.marks[key{consumer, aggregate}]
	if !ok {
		return m, store.ErrNotFound
	}
	return m, t.down
}

// withAsides is a store that also tells what was set aside, as the real ones do.
type withAsides struct {
	*fakeStore
	store.SetAsides
}

func (t withAsides) Asides(context.Context, store.AsideFilter) ([]store.Aside, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.asides), t.down
}

func (t *fakeStore) PruneInbox(_ context.Context, _ string, age time.Duration, limit int) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pruned = append(t.pruned, age)
	if t.down != nil {
		return 1, t.down
	}
	return t.prune(limit), nil
}
