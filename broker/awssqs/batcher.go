package awssqs

import "sync"

// maxBatchesInFlight is the most batches of one kind in flight. A single one would wait a round trip for every ten
// messages; too many would never fill up.
const maxBatchesInFlight = 4

// batcher groups items into batches. The first items go at once; the next batch collects while they are in flight.
type batcher[T any] struct {
	send   func([]T)
	sizeOf func(T) int // nil: no size limit

	mu       sync.Mutex
	waiting  []T
	inFlight int
}

func (b *batcher[T]) add(item T) {
	b.mu.Lock()
	b.waiting = append(b.waiting, item)
	batch := b.next()
	b.mu.Unlock()
	if batch != nil {
		go b.sendLoop(batch)
	}
}

// next takes the batch that may go now, or nil. The lock is held.
func (b *batcher[T]) next() []T {
	if b.inFlight == maxBatchesInFlight || len(b.waiting) == 0 {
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
