// Package batching collects concurrent handler calls into batches, for batch handlers in Go and for the sidecar's workers.
package batching

import (
	"context"
	"time"
)

// The limits and defaults of a batch.
const (
	MaxSize     = 1000
	MaxWait     = time.Minute
	DefaultWait = 10 * time.Millisecond

	// MaxBytes limits the bodies of a batch. The last message may exceed it.
	MaxBytes = 16 << 20

	// quietTime without a new call ends a batch that must hurry.
	quietTime = 4 * time.Millisecond
)

// Call is a message that waits for a batch.
type Call interface {
	Bytes() int
	Context() context.Context // ends when nobody waits for it any more
}

// Queue hands calls to whoever is free to work on a batch.
type Queue[C Call] struct {
	// Fresh takes new calls. Repeated takes those whose batch has failed, and each of them gets a batch of its own.
	Fresh, Repeated chan C

	size int
	wait time.Duration
	lock chan struct{} // workers that collected calls concurrently would each get half a batch
}

// New returns a queue for batches of up to size calls. The first call of a batch waits that long for others.
func New[C Call](size int, wait time.Duration) *Queue[C] {
	return &Queue[C]{Fresh: make(chan C), Repeated: make(chan C), size: size, wait: wait, lock: make(chan struct{}, 1)}
}

// Next waits for a batch. It returns nil if ctx ends first, or gone is closed.
func (q *Queue[C]) Next(ctx context.Context, gone <-chan struct{}) []C {
	select {
	case q.lock <- struct{}{}:
		defer func() { <-q.lock }()
	case <-gone:
		return nil
	case <-ctx.Done():
		return nil
	}
	select {
	case c := <-q.Repeated: // first: they take up the room of a batch, which would wait in vain to get full
		return []C{c}
	default:
	}
	select {
	case c := <-q.Fresh:
		return q.fill(c)
	case c := <-q.Repeated:
		return []C{c}
	case <-gone:
		return nil
	case <-ctx.Done():
		return nil
	}
}

func (q *Queue[C]) fill(first C) []C {
	calls, bytes := []C{first}, first.Bytes()
	if q.size <= 1 {
		return calls
	}
	quiet := time.NewTicker(quietTime)
	defer quiet.Stop()
	atLastTick := len(calls)
	for over := time.After(q.wait); len(calls) < q.size && bytes < MaxBytes; {
		select {
		case c := <-q.Fresh:
			calls, bytes = append(calls, c), bytes+c.Bytes()
		case <-over:
			return calls
		case <-quiet.C:
			if len(calls) == atLastTick && mustHurry(first.Context()) {
				return calls
			}
			atLastTick = len(calls)
		case <-first.Context().Done():
			return calls
		}
	}
	return calls
}

// MessageTimeout is how long a message may take if one call may take callTimeout. An innocent message may wait for its batch,
// for the guilty one alone, and for itself.
func MessageTimeout(callTimeout, least, most time.Duration) time.Duration {
	return min(max(3*callTimeout, least), most)
}
