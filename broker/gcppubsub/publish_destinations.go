package gcppubsub

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// destinationCache remembers, for lookupInterval, through which topic a publisher reaches each subscription. Finding
// that out takes up to five administrator operations, of which a whole project has only 6,000 a minute.
type destinationCache struct {
	mu      sync.Mutex
	entries map[destinationKey]*cachedDestination
}

// destinationKey is what decides the destination of a message for a subscription.
type destinationKey struct {
	queue            string
	replay, imported bool
}

// isForNewMessages reports whether the key is a producer's, and not an operator's.
func (k destinationKey) isForNewMessages() bool { return !k.replay && !k.imported }

type cachedDestination struct {
	at    time.Time
	found chan struct{} // closed once to and err are set
	to    destination
	err   error
}

// get returns the destination for key. Concurrent callers share one call of find, and a failure is not cached.
// wasCached is true if another caller has started that call. If find is denied or throttled, new messages keep the
// destination that they had.
func (d *destinationCache) get(ctx context.Context, key destinationKey, find func() (destination, error)) (to destination, wasCached bool, err error) {
	entry, expired, isNew := d.entry(key)
	if isNew {
		go func() {
			defer close(entry.found)
			entry.to, entry.err = find()
			if expired != nil && isAny(entry.err, broker.ErrPermission, broker.ErrUnreachable) {
				<-expired.found
				entry.to, entry.err = expired.to, expired.err
			}
			if entry.err != nil {
				d.forget(key.queue)
			}
		}()
	}
	select {
	case <-entry.found:
		return entry.to, !isNew, entry.err
	case <-ctx.Done():
		return destination{}, false, ctx.Err()
	}
}

// entry returns the current entry for key, or adds an empty one. expired is the one that this replaces, if any. Only
// the entries for new messages are kept after their time.
func (d *destinationCache) entry(key destinationKey) (entry, expired *cachedDestination, isNew bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if entry = d.entries[key]; entry != nil && time.Since(entry.at) < lookupInterval {
		return entry, nil, false
	}
	if d.entries == nil {
		d.entries = map[destinationKey]*cachedDestination{}
	}
	maps.DeleteFunc(d.entries, func(k destinationKey, e *cachedDestination) bool {
		return !k.isForNewMessages() && time.Since(e.at) >= lookupInterval
	})
	expired = d.entries[key]
	entry = &cachedDestination{at: time.Now(), found: make(chan struct{})}
	d.entries[key] = entry
	return entry, expired, true
}

func (d *destinationCache) forget(queue string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.entries, func(p destinationKey, _ *cachedDestination) bool { return p.queue == queue })
}

// destinationOf resolves the target of m, and reports whether the result came from the cache, so that it may be stale.
func (b *Broker) destinationOf(ctx context.Context, c *conn, target broker.Target, m *broker.Message) (to destination, wasCached bool, err error) {
	if target.Queue == "" {
		to, err = b.resolveTarget(ctx, c, target)
		return to, false, err
	}
	key := destinationKey{queue: target.Queue, replay: isReplay(m), imported: m.Headers[broker.HeaderImported] != nil}
	return c.destinations.get(ctx, key, func() (destination, error) {
		to, err := b.findDestination(context.WithoutCancel(ctx), c, key) // others may wait for it
		if err == nil {
			to.verifier.onFailure = func() { c.destinations.forget(key.queue) }
			to.verifier.forNewMessages = key.isForNewMessages()
		}
		return to, err
	})
}

// findDestination returns a route that reaches only the subscription, and refuses one through a topic that has other
// subscriptions. A replay may take such a route, because the operator was shown those subscriptions beforehand.
func (b *Broker) findDestination(ctx context.Context, c *conn, key destinationKey) (destination, error) {
	to, err := b.resolveTarget(ctx, c, broker.Target{Queue: key.queue})
	switch {
	// to.subscription is nil for one of the driver's own queues, whose topic reaches nobody else.
	case err != nil, to.subscription == nil, key.replay:
		return to, err
	// An import into a subscription of failed messages goes to its -back subscription, a private one that Holdfast
	// reads together with it.
	case key.imported && c.keepsFailures(ctx, to.subscription):
		return b.backDestination(ctx, c, to.source)
	}
	return to, b.checkOnlySubscription(ctx, c, to.subscription)
}
