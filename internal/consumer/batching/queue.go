// Package batching collects concurrent handler calls into batches, for batch handlers in Go and for the worker programs
// of the sidecar. Each message is still an ordinary call for the consumer, which blocks until its batch has run. Start
// with [Queue]. The other files help to decide what happens when a batch fails.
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

	// maxBytes limits the bodies of a batch. The last message may exceed it.
	maxBytes = 16 << 20

	// A batch that must flush early starts once no call has arrived for quietTime. See WithEarlyFlush.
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

// New returns a queue for batches of up to size calls. The first call of a batch waits up to wait for others.
func New[C Call](size int, wait time.Duration) *Queue[C] {
	return &Queue[C]{Fresh: make(chan C), Repeated: make(chan C), size: size, wait: wait, lock: make(chan struct{}, 1)}
}

// Next waits for a batch. It returns nil if ctx ends first, or if gone is closed because the worker that asks has
// ended.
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
	// Repeated calls go first. They occupy the consumer's handlers, so a fresh batch would wait in vain to fill up.
	case c := <-q.Repeated:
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

// fill adds fresh calls to first, until the batch is full or its wait is over.
func (q *Queue[C]) fill(first C) []C {
	calls, bytes := []C{first}, first.Bytes()
	if q.size <= 1 {
		return calls
	}
	quiet := time.NewTicker(quietTime)
	defer quiet.Stop()
	atLastTick := len(calls)
	for over := time.After(q.wait); len(calls) < q.size && bytes < maxBytes; {
		select {
		case c := <-q.Fresh:
			calls = append(calls, c)
			bytes += c.Bytes()
		case <-over:
			return calls
		case <-quiet.C:
			if len(calls) == atLastTick && mustFlushEarly(first.Context()) { // no call has come since
				return calls
			}
			atLastTick = len(calls)
		case <-first.Context().Done():
			return calls
		}
	}
	return calls
}

// MessageTimeout returns how long a message may take, between least and most, if one call may take callTimeout. A good
// message may have to wait for three calls: its batch, which times out; the slow message of that batch, alone; and its
// own.
func MessageTimeout(callTimeout, least, most time.Duration) time.Duration {
	return min(max(3*callTimeout, least), most)
}
