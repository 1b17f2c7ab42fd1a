package app

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This is the part of a [queueFinder] that decides whether serve takes a failure queue, by the names and patterns under
// the settings "queues" and "dead_letters".

// takerOf returns the finder whose entry in the configuration takes q, or nil. An entry that names q wins over one with
// a pattern. No pattern takes a queue that may have live work.
func (f *queueFinder) takerOf(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) (*queueFinder, matchedQueue) {
	for _, neighbour := range f.neighbours {
		if slices.Contains(neighbour.named, q.Name) {
			return neighbour, matchedQueue{}
		}
	}
	consumed := slices.ContainsFunc(f.neighbours, func(neighbour *queueFinder) bool { return neighbour.served.namesAsWorkQueue(q.Name) })
	mayHaveLiveWork := consumed || q.Doubtful() || mayBeInUse(q) // doubtful is a name such as payment.failed
	if f.served.takesNothing || mayHaveLiveWork {
		return nil, matchedQueue{}
	}
	for _, neighbour := range f.neighbours {
		if match, ok := neighbour.matchPatterns(ctx, catalog, q); ok {
			return neighbour, match
		}
	}
	return nil, matchedQueue{}
}

// mayBeInUse reports whether the broker shows that somebody may still need the messages of q: it seems to be a work
// queue, or its messages go on to another queue when they expire.
func mayBeInUse(q queues.FailureQueue) bool { return q.Live != "" || q.InUse != "" || q.Forwards }

// matchPatterns reports whether a pattern of f's entry matches q. The patterns under "queues" are for work queues, and
// match q if it is the parked queue of one. Those under dead_letters match q's own name.
func (f *queueFinder) matchPatterns(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) (matchedQueue, bool) {
	// On RabbitMQ a queue may have a * in its name. An entry that names such a queue means only that one, and is no
	// pattern for others. failureQueueOf says which failure queue an entry would name.
	matches := func(patterns []queuePattern, name string, failureQueueOf func(entry string) string) bool {
		namesAnotherQueue := func(p queuePattern) bool {
			_, exists := catalog.Listed(ctx, failureQueueOf(p.Name))
			return exists && p.Name != name
		}
		return matchesAny(slices.DeleteFunc(slices.Clone(patterns), namesAnotherQueue), name)
	}
	for _, source := range append([]string{queues.ParkedSource(f.driver, q.Name)}, q.Sources...) {
		parksInQ := source != "" && f.parkedQueue(source) == q.Name
		if parksInQ && matches(f.served.queuePatterns, source, f.parkedQueue) {
			return matchedQueue{source: source}, true
		}
	}
	itself := func(entry string) string { return entry }
	return matchedQueue{}, q.Role == queues.RoleDead && matches(f.served.deadLetterPatterns, q.Name, itself)
}

func (f *queueFinder) parkedQueue(source string) string {
	parked, _ := f.driver.ParkedPlace(source)
	return parked
}

// stillMatched returns the queues that patterns matched in the last scan, except those that are certainly gone or in
// use. Matching them anew would lose some, because a list may be incomplete. Also, RabbitMQ's list shows a dead-letter
// queue as a work queue while serve consumes it and keeps it empty.
func (f *queueFinder) stillMatched(ctx context.Context, catalog *queues.Catalog) map[string]matchedQueue {
	kept := map[string]matchedQueue{}
	for name, match := range f.current().matched {
		if q, listed := catalog.Listed(ctx, name); listed {
			if !mayBeInUse(q) {
				kept[name] = match
			}
		} else if _, err := f.driver.Depth(ctx, name); !errors.Is(err, broker.ErrMissing) {
			kept[name] = match // the list lacks it, but the broker has not said that it is gone
		}
	}
	return kept
}

// addLiteralNames is called if the list has failed. On RabbitMQ, a pattern may in fact be the name of a queue that has
// a * in it. Serve can find such a queue over AMQP, without the management API, and adds it to found.matched.
func (f *queueFinder) addLiteralNames(ctx context.Context, found *foundQueues) {
	add := func(queue string, match matchedQueue) {
		if _, err := f.driver.Depth(ctx, queue); err == nil {
			found.matched[queue] = match
		}
	}
	// Only RabbitMQ has virtual hosts. With SharedParked, queuesToDrain has added the one parked queue already.
	if VHostOf(f.served.Config.URL) == "" || f.served.Config.SharedParked || f.served.takesNothing {
		return
	}
	for _, p := range f.served.queuePatterns {
		add(f.parkedQueue(p.Name), matchedQueue{source: p.Name})
	}
	for _, p := range f.served.deadLetterPatterns {
		add(p.Name, matchedQueue{})
	}
}

// linkFinders tells each finder which entries see the same queues, so that only one of them takes or counts each queue.
// That happens on RabbitMQ, if several entries name one virtual host with different namespaces.
func (c *ServeConfig) linkFinders() {
	for _, b := range c.Brokers {
		for _, other := range c.Brokers {
			if b.finder == nil || other.finder == nil { // it could not be opened
				continue
			}
			if other == b || isSameVirtualHost(b.Config.URL, other.Config.URL) {
				b.finder.neighbours = append(b.finder.neighbours, other.finder)
			}
		}
	}
}

func isSameVirtualHost(url, otherURL string) bool {
	return VHostOf(url) != "" && BrokerIDOf(url).Match(BrokerIDOf(otherURL)) == queues.SameBroker
}
