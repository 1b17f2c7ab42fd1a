package app

import (
	"cmp"
	"slices"
)

// Serve has two modes. It either moves failed messages from the brokers into the failure store, or it only watches the
// queues and raises alarms. No setting names the mode: it follows from what the configuration has.

// OnlyWatches reports whether serve only raises alarms, and moves no message from any broker into a store.
func (c *ServeConfig) OnlyWatches() bool {
	watchesAll := c.Webhook != nil && c.namesNoQueue()
	return watchesAll || c.queuesAreOnlyWatched // see chooseMode
}

// chooseMode decides what the setting "queues" means. Usually serve moves the parked messages of those queues into its
// store. But with a webhook, no database, and no other setting that needs a store, queues only chooses what is watched.
// A serve that only watches gets [WatchStore] as its default database.
func (c *ServeConfig) chooseMode(hasExternalBroker bool) {
	asksForStore := func(b *ServedBroker) bool {
		ingests := slices.ContainsFunc(b.Queues, func(q Named) bool { return q.Where == IngestFlag })
		return ingests || len(b.DeadLetters)+len(b.deadLetterPatterns)+len(b.Inboxes) > 0
	}
	wantsStore := c.Store.URL != "" || slices.ContainsFunc(c.Brokers, asksForStore)
	c.queuesAreOnlyWatched = hasExternalBroker && c.Webhook != nil && !wantsStore
	if hasExternalBroker && c.OnlyWatches() {
		c.Store.URL = cmp.Or(c.Store.URL, WatchStore)
	}
}

// IngestFlag is the flag that asks serve to store a queue's parked messages. Such a queue has it as its [Named].Where.
const IngestFlag = "--ingest"

// namesNoQueue reports whether no broker's entry names a queue. Serve then watches all queues.
func (c *ServeConfig) namesNoQueue() bool {
	for _, b := range c.Brokers {
		if !b.namesNoQueue() {
			return false
		}
	}
	return true
}

// namesNoQueue reports whether the entry has no name or pattern under "queues" and "dead_letters". Serve then takes
// nothing from the broker.
func (b *ServedBroker) namesNoQueue() bool {
	return len(b.Queues)+len(b.DeadLetters) == 0 && !b.HasPatterns()
}

// needsReceipts reports whether serve needs a receipt queue, on which consumers report the outcome of replayed
// messages. It needs one unless it only watches and uses [WatchStore], which has no message to replay.
func (c *ServeConfig) needsReceipts() bool { return c.Store.URL != WatchStore || !c.OnlyWatches() }
