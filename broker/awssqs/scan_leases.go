package awssqs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/lease"
)

// leasedMessages holds the messages that a scan or drain has received and neither deleted nor released. It renews their
// visibility timeouts, since a pick may be slow.
type leasedMessages struct {
	client *client
	url    string
	lease  time.Duration
	stop   chan struct{}
	ended  chan struct{}

	mu        sync.Mutex
	list      []*rawMessage // in the order received
	expiresAt map[*rawMessage]time.Time
	byID      map[string]*rawMessage
}

func newLeasedMessages(c *client, url string, lease time.Duration) *leasedMessages {
	h := &leasedMessages{
		client: c, url: url, lease: lease, stop: make(chan struct{}), ended: make(chan struct{}),
		expiresAt: map[*rawMessage]time.Time{}, byID: map[string]*rawMessage{},
	}
	go h.renewLoop()
	return h
}

func (h *leasedMessages) renewLoop() {
	defer close(h.ended)
	tick := time.NewTicker(h.lease / 3)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			h.setLeases(context.Background(), h.lease)
		case <-h.stop:
			return
		}
	}
}

// add tracks a message, and reports whether it is new. If it comes again, that only renews the first one: SQS confirms
// a deletion with an older receipt, and may keep the message.
func (h *leasedMessages) add(l *rawMessage) (added bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	first := h.byID[l.id]
	if first == nil {
		first, h.byID[l.id], h.list = l, l, append(h.list, l)
	}
	first.receipt, h.expiresAt[first] = l.receipt, time.Now().Add(lease.SafeDuration(h.lease))
	return first == l
}

// stillLeased reports whether a message is still hidden from all others.
func (h *leasedMessages) stillLeased(l *rawMessage) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Now().Before(h.expiresAt[l])
}

func (h *leasedMessages) size() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.list)
}

func (h *leasedMessages) remove(ctx context.Context, l *rawMessage) error {
	h.mu.Lock()
	receipt, until := l.receipt, h.expiresAt[l]
	h.mu.Unlock()
	if err := h.client.deleteWithRetry(ctx, h.url, receipt, until); err != nil {
		return err
	}
	h.forget(l)
	return nil
}

func (h *leasedMessages) forget(list ...*rawMessage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range list {
		delete(h.expiresAt, l)
		delete(h.byID, l.id)
	}
	h.list = slices.DeleteFunc(h.list, func(l *rawMessage) bool { return h.expiresAt[l].IsZero() })
}

// releaseAll makes all messages visible again, in the order received.
func (h *leasedMessages) releaseAll() {
	close(h.stop)
	<-h.ended
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	h.setLeases(ctx, 0)
}

// unexpired are the messages that nobody else can have taken. After a stall longer than a lease, the list holds others too.
func (h *leasedMessages) unexpired(now time.Time) []*rawMessage {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.list), func(l *rawMessage) bool { return !now.Before(h.expiresAt[l]) })
}

// setLeases sets the visibility of all that are ours. On failure, the visibility timeout simply expires.
func (h *leasedMessages) setLeases(ctx context.Context, span time.Duration) {
	for batch := range slices.Chunk(h.unexpired(time.Now()), maxBatch) {
		changes := make([]visibilityChange, len(batch))
		h.mu.Lock()
		for i, l := range batch {
			changes[i] = visibilityChange{l.receipt, ceilSeconds(span)}
		}
		h.mu.Unlock()
		until := time.Now().Add(lease.SafeDuration(span))
		results := h.client.changeVisibility(ctx, h.url, changes)
		answered := time.Now() // a lease that ended before now may have passed to another consumer
		h.mu.Lock()
		for i, l := range batch {
			if results[i] == nil && changes[i].receipt == l.receipt && answered.Before(h.expiresAt[l]) {
				h.expiresAt[l] = until
			}
		}
		h.mu.Unlock()
	}
}
