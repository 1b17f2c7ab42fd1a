package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/topology"
)

// An inbox is a table in which a consumer records the messages that it has processed, so that it can skip duplicates.
// A failed message is parked until a person replays it, and the inbox must keep its records for that long. The check
// HF110 verifies this. But the records name only the consumer, not its queues. This file infers which queues use which
// inbox.

// usesInbox reports whether the messages of a queue seem to go through the inbox of a consumer. A queue that the user
// has named counts for every inbox, unless it clearly belongs to one of them.
func (f *Facts) usesInbox(queue, consumer string) bool {
	if f.belongsTo(queue, consumer) {
		return true
	}
	ownsQueue := func(other store.InboxStatus) bool { return f.belongsTo(queue, other.Consumer) }
	return f.isNamedByUser(queue) && !slices.ContainsFunc(f.Store.Inboxes, ownsQueue)
}

// isNamedByUser reports whether the doctor was pointed at this queue: it is one of the service's, or the only one that
// was surveyed.
func (f *Facts) isNamedByUser(queue string) bool {
	if s := f.Service; s != nil {
		// Callers derive queue from a name such as orders.parked. For a shared parked queue, that gives the namespace.
		isSharedParked := s.SharedParked && queue == s.Namespace
		if isSharedParked || slices.Contains(s.Queues, queue) {
			return true
		}
	}
	return f.Broker != nil && len(f.Broker.Survey.Sources) == 1 && f.Broker.Survey.Sources[0].Queue == queue
}

var nameSeparators = strings.NewReplacer("_", ".", "-", ".", "/", ".", ":", ".")

// belongsTo reports whether a queue clearly belongs to a consumer. Either its name contains the consumer's name as
// whole words, as orders.billing contains billing. Or the service of that name lists the queue in its manifest, the
// file that says what it consumes.
func (f *Facts) belongsTo(queue, consumer string) bool {
	// With a dot on both sides of each word, a substring is a run of whole words.
	dotted := func(name string) string { return "." + nameSeparators.Replace(strings.ToLower(name)) + "." }
	if strings.Contains(dotted(queue), dotted(consumer)) {
		return true
	}
	return slices.ContainsFunc(f.Manifests, func(m topology.Manifest) bool {
		return m.Service == consumer && slices.ContainsFunc(m.Consumes, func(c topology.Consumption) bool { return c.Queue == queue })
	})
}

// inboxBlindSpots lists, for [Report.Blind], the inboxes that HF110 cannot judge. If the queue of a parked message
// matches no inbox, it might use any of them. That matters for each inbox whose records are all younger than the
// message.
func (f *Facts) inboxBlindSpots() (blind []string) {
	userNamedQueues := f.Service != nil && len(f.Service.Queues) > 0
	if f.Store == nil || userNamedQueues {
		return nil
	}
	parkedAge, where := f.oldestParked(func(queue string) bool { // among the queues that match no inbox
		return !slices.ContainsFunc(f.Store.Inboxes, func(inbox store.InboxStatus) bool { return f.usesInbox(queue, inbox.Consumer) })
	})
	for _, inbox := range f.Store.Inboxes {
		if inbox.Count > 0 && inbox.Oldest < parkedAge {
			blind = append(blind, fmt.Sprintf("whether the inbox of %q must remember the messages in %s: name its consumer's queue with --queue", inbox.Consumer, where))
		}
	}
	return blind
}
