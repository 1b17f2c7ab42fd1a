package awssqs

import (
	"sync"
	"time"
)

// maxBatchesInFlight is the most batches of one kind in flight. A single one would wait a round trip for every ten
// messages; too many would never fill up.
const maxBatchesInFlight = 4

// maxLinger is how long an item may wait for its batch to fill. A kill repeats the messages whose deletions wait.
const maxLinger = 100 * time.Millisecond

// batcher groups items into batches. The first items go at once, unless they linger; the next batch collects while they are in flight.
type batcher[T any] struct {
	send   func([]T)
	sizeOf func(T) int // nil: no size limit

	mu       sync.Mutex
	waiting  []T
	due      int         // how many of them may not wait for a full batch
	linger   *time.Timer // runs while any other waits
	inFlight int
}

func (b *batcher[T]) add(item T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = append(b.waiting, item)
	b.due = len(b.waiting)
	b.sendNext()
}

// addLingering adds an item that waits for a full batch, for the next add, or for maxLinger.
func (b *batcher[T]) addLingering(item T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = append(b.waiting, item)
	if b.linger == nil {
		b.linger = time.AfterFunc(maxLinger, b.flush)
	}
	b.sendNext()
}

func (b *batcher[T]) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopLingering()
	b.due = len(b.waiting)
	b.sendNext()
}

func (b *batcher[T]) stopLingering() {
	if b.linger != nil {
		b.linger.Stop()
		b.linger = nil
	}
}

// sendNext starts a batch if one may go. The lock is held.
func (b *batcher[T]) sendNext() {
	if batch := b.next(); batch != nil {
		go b.sendLoop(batch)
	}
}

// next takes the batch that may go now, or nil. The lock is held.
func (b *batcher[T]) next() []T {
	if b.inFlight == maxBatchesInFlight || b.due == 0 && len(b.waiting) < maxBatch {
		return nil
	}
	n, weight := 0, 0
	for n < min(len(b.waiting), maxBatch) {
		if b.sizeOf != nil {
			weight += b.sizeOf(b.waiting[n])
		}
		if n > 0 && weight > maxMessage {
			break
		}
		n++
	}
	batch := append([]T(nil), b.waiting[:n]...)
	b.waiting = b.waiting[n:]
	b.due = max(b.due-n, 0)
	if len(b.waiting) == 0 {
		b.stopLingering()
	}
	b.inFlight++
	return batch
}

func (b *batcher[T]) sendLoop(batch []T) {
	for batch != nil {
		b.send(batch)
		b.mu.Lock()
		b.inFlight--
		batch = b.next()
		b.mu.Unlock()
	}
}
