package sqldb

// Each query costs a round trip to the database. [Together] saves round trips by running several functions as
// coroutines. Each runs until it needs the rows of a query, and is suspended there. When all are suspended or finished,
// their queries are sent in one batch, and they are resumed.

import (
	"cmp"
	"context"
	"iter"
	"slices"
)

// Query is the arguments of [Tx.Each].
type Query struct {
	Statement  string
	Args, Into []any
	Row        func()
}

// Batcher is a Tx that can run several queries in one round trip.
type Batcher interface {
	EachOf(queries []Query)
}

// Together calls functions that do not need each other's results, and returns the error of the first that fails.
// Within [ShareRead] they take turns at each query, so that their queries share round trips. Two never run at once.
func Together(ctx context.Context, fns ...func() error) error {
	errs := make([]error, len(fns))
	calls := make([]func(), len(fns))
	for i, fn := range fns {
		calls[i] = func() { errs[i] = fn() }
	}
	s, _ := ctx.Value(sharedReadKey{}).(*sharedRead)
	s.interleave(calls)
	return cmp.Or(errs...)
}

// TogetherIn is [Together] for a caller that has the transaction instead of the context.
func TogetherIn(tx Tx, fns ...func()) {
	shared, _ := tx.(sharedTx) // for any other transaction, shared.read is nil
	shared.read.interleave(fns)
}

// SharesRoundTrips reports whether tx comes from [ShareRead], so that [TogetherIn] can batch its queries.
func SharesRoundTrips(tx Tx) bool {
	_, shared := tx.(sharedTx)
	return shared
}

// interleave runs fns as coroutines until all have returned. If s is nil, there is no shared read, and it calls one
// function after the other.
func (s *sharedRead) interleave(fns []func()) {
	if s == nil {
		for _, fn := range fns {
			fn()
		}
		return
	}
	var running []func() (struct{}, bool)
	for _, fn := range fns {
		resume, stop := iter.Pull(func(yield func(struct{}) bool) {
			s.suspend = func() { yield(struct{}{}) }
			fn()
		})
		defer stop()
		running = append(running, resume)
	}
	// Each round resumes every function once, and drops those that have returned. s.suspend always belongs to the
	// running coroutine, so it is restored afterwards: this call may itself run inside another Together.
	for outer := s.suspend; len(running) > 0; {
		running = slices.DeleteFunc(running, func(resume func() (struct{}, bool)) bool {
			_, suspended := resume()
			return !suspended
		})
		s.suspend = outer
		if len(running) > 0 {
			s.awaitResults()
		}
	}
}

// awaitResults returns once all queued queries have their rows. Inside a coroutine it suspends, and leaves the sending
// to the outermost caller. Outside, it sends them.
func (s *sharedRead) awaitResults() {
	if suspend := s.suspend; suspend != nil {
		suspend()
		s.suspend = suspend // other coroutines have replaced it meanwhile
		return
	}
	var queries []Query
	for _, result := range s.unsent {
		queries = append(queries, result.query)
		result.sent = true
	}
	s.unsent = nil
	if batcher, can := s.tx.(Batcher); can {
		batcher.EachOf(queries)
		return
	}
	for _, q := range queries {
		s.tx.Each(q.Statement, q.Args, q.Into, q.Row)
	}
}
