package kafka

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// batchLinger is the longest that a record waits in a batcher.
const batchLinger = 10 * time.Millisecond

// batcher collects records, so that they share a produce request. The client starts a request as soon as it has one
// record, so records that reach it one by one need several. The client's own linger is not used, since it would delay
// even a lone record for which somebody waits.
type batcher struct {
	send  func([]outgoingRecord)
	timer *time.Timer // runs while records wait

	mu      sync.Mutex // held while sending, to keep the order
	waiting []outgoingRecord
}

func newBatcher(send func([]outgoingRecord)) *batcher {
	b := &batcher{send: send}
	b.timer = time.AfterFunc(batchLinger, b.flush)
	b.timer.Stop()
	return b
}

// add sends r once size records wait, at a flush, or after batchLinger. done is as in [producer.send].
func (b *batcher) add(r *kgo.Record, size int, done func(error)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = append(b.waiting, outgoingRecord{r, done})
	if len(b.waiting) >= size {
		b.flushLocked()
	} else if len(b.waiting) == 1 {
		b.timer.Reset(batchLinger)
	}
}

// flushEarly is flush for a caller that must not block.
func (b *batcher) flushEarly() {
	if b.timer.Stop() {
		b.timer.Reset(0) // fires now, so that the flush runs on the timer's goroutine
	}
}

// flush sends the waiting records.
func (b *batcher) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.flushLocked()
}

func (b *batcher) flushLocked() {
	if len(b.waiting) == 0 {
		return
	}
	b.timer.Stop()
	b.send(b.waiting)
	b.waiting = nil
}
