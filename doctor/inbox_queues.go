package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/topology"
)

// An inbox is a table in which a consumer records the messages that it has processed, so that it can skip duplicates.
// It must remember them for as long as a parked copy can be replayed, and HF110 checks that. But the records name only
// the consumer, not its queues. This file infers which queues use which inbox.

func anyQueue(string) bool { return true }

// usesInbox reports whether the messages of a queue go through the inbox of a consumer. Its records name no queue.
func (f *Facts) usesInbox(queue, consumer string) bool {
	if f.belongsTo(queue, consumer) {
		return true
	}
	s := f.Service
	named := s != nil && (slices.Contains(s.Queues, queue) || s.SharedParked && queue == s.Namespace) ||
		f.Broker != nil && len(f.Broker.Survey.Sources) == 1 && f.Broker.Survey.Sources[0].Queue == queue
	return named && !slices.ContainsFunc(f.Store.Inboxes, func(other store.InboxStatus) bool { return f.belongsTo(queue, other.Consumer) })
}

var nameSeparators = strings.NewReplacer("_", ".", "-", ".", "/", ".", ":", ".")

// belongsTo reports whether the queue's name contains the consumer's name as whole words, or the manifest of a service
// with the consumer's name says that it consumes the queue.
func (f *Facts) belongsTo(queue, consumer string) bool {
	words := func(name string) string { return "." + nameSeparators.Replace(strings.ToLower(name)) + "." }
	return strings.Contains(words(queue), words(consumer)) || slices.ContainsFunc(f.Manifests, func(m topology.Manifest) bool {
		return m.Service == consumer && slices.ContainsFunc(m.Consumes, func(c topology.Consumption) bool { return c.Queue == queue })
	})
}

// inboxBlindSpots lists, for [Report.Blind], the inboxes that HF110 cannot judge. Their records are younger than a
// parked message whose queue matches no inbox, and so might use any of them.
func (f *Facts) inboxBlindSpots() (blind []string) {
	if f.Store == nil || f.Service != nil && len(f.Service.Queues) > 0 {
		return nil
	}
	oldest, where := f.oldestParked(func(queue string) bool {
		return !slices.ContainsFunc(f.Store.Inboxes, func(i store.InboxStatus) bool { return f.usesInbox(queue, i.Consumer) })
	})
	for _, i := range f.Store.Inboxes {
		if i.Count > 0 && i.Oldest < oldest {
			blind = append(blind, fmt.Sprintf("whether the inbox of %q must remember the messages in %s: name its consumer's queue with --queue", i.Consumer, where))
		}
	}
	return blind
}
