package sqldb

// A caller may put its answer together from several functions that each call [Read]. Separate transactions would cost
// round trips, and could see different states. [ShareRead] lets all those calls use one transaction, without any change
// to the functions. With [Together], their queries also share round trips.

import (
	"context"
	"fmt"
	"iter"
	"reflect"
)

type sharedReadKey struct{}

// sharedRead is one read transaction that serves several calls of [Read], and sends each distinct query only once.
type sharedRead struct {
	ctx context.Context // of ShareRead; the transaction uses it, and not that of a later Read

	ended bool   // end was called
	db    DB     // nil until the first call
	tx    Tx     // nil if it could not begin
	stop  func() // ends the transaction
	err   error  // the result of the transaction

	results map[string]*queryResult // by statement, arguments and the types of the scan targets
	unsent  []*queryResult          // queries that wait for the next round trip
	suspend func()                  // gives the other functions of [Together] their turn; nil outside of it
}

// ShareRead returns a context in which all calls of [Read] on one database see one snapshot. It holds a connection
// until end is called, so it is for short work that writes nothing. The context is for one goroutine.
//
// If a query fails, the later ones find nothing, and only end reports the error. So use no result before end has
// returned nil.
func ShareRead(ctx context.Context) (_ context.Context, end func() error) {
	s := &sharedRead{ctx: ctx, results: map[string]*queryResult{}}
	return context.WithValue(ctx, sharedReadKey{}, s), s.end
}

// Read is [DB.Read], but joins the transaction of [ShareRead] if ctx has one. doing names the work in errors. fn must
// not call Read again.
func Read(ctx context.Context, db DB, doing string, fn func(Tx) error) error {
	if s, shared := ctx.Value(sharedReadKey{}).(*sharedRead); shared {
		if joined, err := s.join(db, doing, fn); joined {
			return err
		}
	}
	return db.Read(ctx, doing, fn)
}

// join runs fn in the shared transaction, and begins that on first use. It does nothing if the transaction has ended,
// or belongs to another database.
func (s *sharedRead) join(db DB, doing string, fn func(Tx) error) (joined bool, err error) {
	if s.ended {
		return false, nil
	}
	if s.db != nil && s.db != db {
		return false, nil
	}
	if s.db == nil {
		s.begin(db, doing)
	}
	if s.tx == nil { // it could not begin, and s.err says why
		return true, s.err
	}
	return true, fn(sharedTx{s.tx, s})
}

// begin opens the transaction. [DB.Read] keeps one open only while its callback runs. So it runs in a coroutine, whose
// callback hands out the transaction and then stays suspended until s.stop is called.
func (s *sharedRead) begin(db DB, doing string) {
	next, stop := iter.Pull(func(yield func(Tx) bool) {
		s.err = db.Read(s.ctx, doing, func(tx Tx) error {
			yield(tx)
			return nil
		})
	})
	s.db = db
	s.stop = stop
	s.tx, _ = next() // nil if db.Read has returned without calling the callback
}

func (s *sharedRead) end() error {
	s.ended = true
	if s.stop != nil {
		s.stop() // resumes the coroutine, so db.Read returns and sets s.err
	}
	return s.err
}

// sharedTx is the [Tx] of a shared read. It answers a repeated query from memory.
type sharedTx struct {
	Tx
	read *sharedRead
}

// queryResult is a query and, once it has been sent, a copy of its rows.
type queryResult struct {
	query Query
	rows  [][]reflect.Value
	sent  bool
}

// Each queues the query unless its result is known, waits for the rows, and passes them to the caller as [Tx.Each]
// does: it fills the pointers of into for each row, and calls row.
func (t sharedTx) Each(statement string, args, into []any, row func()) {
	// The types are part of the key, because a stored value can be assigned only to a target of its own type.
	key := fmt.Sprintf("%s %#v", statement, args)
	for _, column := range into {
		key += fmt.Sprintf(" %T", column)
	}
	result := t.read.results[key]
	if result == nil {
		result = &queryResult{}
		// The query scans into this caller's pointers, and each row is copied from there. The loop below writes the
		// copies back, as it does for any later caller.
		result.query = Query{statement, args, into, func() { result.rows = append(result.rows, copyValues(into)) }}
		t.read.results[key] = result
		t.read.unsent = append(t.read.unsent, result)
	}
	if !result.sent {
		t.read.awaitResults() // sends all unsent queries; inside Together, the other functions run first
	}
	for _, values := range result.rows {
		for i, column := range into {
			reflect.ValueOf(column).Elem().Set(values[i])
		}
		row()
	}
}

// copyValues returns shallow copies of the values behind the pointers, which the next row will overwrite.
func copyValues(pointers []any) (values []reflect.Value) {
	for _, pointer := range pointers {
		from := reflect.ValueOf(pointer).Elem()
		to := reflect.New(from.Type()).Elem()
		to.Set(from)
		values = append(values, to)
	}
	return values
}
