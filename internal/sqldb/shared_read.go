package sqldb

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"sync"
)

type sharedReadKey struct{}

// sharedRead is one read transaction that serves several calls, and asks each query only once.
type sharedRead struct {
	ctx context.Context

	mu    sync.Mutex
	ended bool
	db    DB // nil until the first call
	tx    Tx // nil if it could not begin
	stop  func()
	err   error
	rows  map[string][][]reflect.Value // by statement and arguments
}

// ShareRead returns a context in which all calls of [Read] on one database see one snapshot. It holds a connection until
// end is called, so it is for short work that writes nothing. After an error queries find nothing, and only end
// reports that: use no result before it has returned nil.
func ShareRead(ctx context.Context) (_ context.Context, end func() error) {
	s := &sharedRead{ctx: ctx, rows: map[string][][]reflect.Value{}}
	return context.WithValue(ctx, sharedReadKey{}, s), s.end
}

// Read is [DB.Read], but joins the transaction of [ShareRead] if ctx has one. fn must not call it again.
func Read(ctx context.Context, db DB, doing string, fn func(Tx) error) error {
	if s, shared := ctx.Value(sharedReadKey{}).(*sharedRead); shared {
		if joined, err := s.join(db, doing, fn); joined {
			return err
		}
	}
	return db.Read(ctx, doing, fn)
}

func (s *sharedRead) join(db DB, doing string, fn func(Tx) error) (joined bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended || s.db != nil && s.db != db {
		return false, nil
	}
	if s.db == nil {
		s.begin(db, doing)
	}
	if s.tx == nil {
		return true, s.err
	}
	return true, fn(rememberingTx{s.tx, s.rows})
}

// begin leaves [DB.Read] suspended within its function.
func (s *sharedRead) begin(db DB, doing string) {
	next, stop := iter.Pull(func(yield func(Tx) bool) {
		s.err = db.Read(s.ctx, doing, func(tx Tx) error {
			yield(tx)
			return nil
		})
	})
	s.db, s.stop = db, stop
	s.tx, _ = next()
}

func (s *sharedRead) end() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	if s.stop != nil {
		s.stop()
	}
	return s.err
}

// rememberingTx repeats the rows of a query that it has had before.
type rememberingTx struct {
	Tx
	rows map[string][][]reflect.Value
}

func (t rememberingTx) Each(statement string, args, into []any, row func()) {
	key := fmt.Sprintf("%s %#v", statement, args)
	for _, column := range into {
		key += fmt.Sprintf(" %T", column)
	}
	rows, known := t.rows[key]
	if !known {
		t.Tx.Each(statement, args, into, func() { rows = append(rows, copyValues(into)) })
		t.rows[key] = rows
	}
	for _, values := range rows {
		for i, column := range into {
			reflect.ValueOf(column).Elem().Set(values[i])
		}
		row()
	}
}

func copyValues(pointers []any) (values []reflect.Value) {
	for _, pointer := range pointers {
		from := reflect.ValueOf(pointer).Elem()
		to := reflect.New(from.Type()).Elem()
		to.Set(from)
		values = append(values, to)
	}
	return values
}
