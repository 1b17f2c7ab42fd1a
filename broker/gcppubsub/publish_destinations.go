package gcppubsub

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// destinationCache has the destinations of a connection's publications. Finding one takes up to five administrator
// operations, of which a whole project has only 6,000 a minute.
type destinationCache struct {
	mu      sync.Mutex
	entries map[destinationKey]*cachedDestination
}

// destinationKey is what decides the destination of a message for a subscription.
type destinationKey struct {
	queue            string
	replay, imported bool
}

type cachedDestination struct {
	at    time.Time
	found chan struct{} // closed when the others are set
	to    destination
	err   error
}

// get lets concurrent callers share one call of find. isOld is true if another caller has made it.
func (d *destinationCache) get(ctx context.Context, p destinationKey, find func() (destination, error)) (to destination, isOld bool, err error) {
	entry, isNew := d.entry(p)
	if isNew {
		go func() {
			defer close(entry.found)
			if entry.to, entry.err = find(); entry.err != nil {
				d.forget(p.queue)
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

func (d *destinationCache) entry(p destinationKey) (entry *cachedDestination, isNew bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if entry = d.entries[p]; entry != nil && time.Since(entry.at) < lookupInterval {
		return entry, false
	}
	if d.entries == nil {
		d.entries = map[destinationKey]*cachedDestination{}
	}
	maps.DeleteFunc(d.entries, func(_ destinationKey, e *cachedDestination) bool { return time.Since(e.at) >= lookupInterval })
	entry = &cachedDestination{at: time.Now(), found: make(chan struct{})}
	d.entries[p] = entry
	return entry, true
}

func (d *destinationCache) forget(queue string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.entries, func(p destinationKey, _ *cachedDestination) bool { return p.queue == queue })
}

// destinationOf also reports whether the destination was known before, and so may have changed.
func (b *Broker) destinationOf(ctx context.Context, c *conn, target broker.Target, m *broker.Message) (to destination, isOld bool, err error) {
	if target.Queue == "" {
		to, err = b.resolveTarget(ctx, c, target)
		return to, false, err
	}
	p := destinationKey{queue: target.Queue, replay: isReplay(m), imported: m.Headers[broker.HeaderImported] != nil}
	return c.destinations.get(ctx, p, func() (destination, error) {
		to, err := b.findDestination(context.WithoutCancel(ctx), c, p) // others may wait for it
		if err == nil {
			to.verifier.onFailure = func() { c.destinations.forget(p.queue) }
		}
		return to, err
	})
}

// findDestination returns a route that reaches only the subscription, unless a replay's preview has named the others.
func (b *Broker) findDestination(ctx context.Context, c *conn, p destinationKey) (destination, error) {
	to, err := b.resolveTarget(ctx, c, broker.Target{Queue: p.queue})
	switch {
	case err != nil, to.subscription == nil, p.replay:
		return to, err
	case p.imported && c.keepsFailures(ctx, to.subscription):
		return b.backDestination(ctx, c, to.source)
	}
	return to, b.checkOnlySubscription(ctx, c, to.subscription)
}
