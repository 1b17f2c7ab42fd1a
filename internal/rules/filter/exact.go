package filter

import (
	"context"
	"sync"
)

// Exact marks a command that removes messages. Its flags then select only what they spell exactly, also in its preview,
// because a released discard must not take more than it did. It counts what their filter would have added.
type Exact struct {
	mu      sync.Mutex
	leftOut map[string]int // by queue
}

type exactKey struct{}

// WithExact returns the context of such a command.
func WithExact(ctx context.Context, e *Exact) context.Context {
	return context.WithValue(ctx, exactKey{}, e)
}

// ExactOf returns nil for any other command.
func ExactOf(ctx context.Context) *Exact {
	e, _ := ctx.Value(exactKey{}).(*Exact)
	return e
}

// Record takes the count of one scan. A command may scan a queue several times. e may be nil.
func (e *Exact) Record(queue string, leftOut int) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leftOut == nil {
		e.leftOut = map[string]int{}
	}
	e.leftOut[queue] = max(e.leftOut[queue], leftOut)
}

// LeftOut is how many messages only the filter selects.
func (e *Exact) LeftOut() (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, inQueue := range e.leftOut {
		n += inQueue
	}
	return n
}
