package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/topology"
)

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

// belongsTo reports whether a queue has the consumer's name in its own, or is in the consumer's manifest.
func (f *Facts) belongsTo(queue, consumer string) bool {
	words := func(name string) string { return "." + nameSeparators.Replace(strings.ToLower(name)) + "." }
	return strings.Contains(words(queue), words(consumer)) || slices.ContainsFunc(f.Manifests, func(m topology.Manifest) bool {
		return m.Service == consumer && slices.ContainsFunc(m.Consumes, func(c topology.Consumption) bool { return c.Queue == queue })
	})
}

// unmatchedInboxes is for [Report.Blind]: HF110 would apply if a queue of unknown owner used the inbox.
func (f *Facts) unmatchedInboxes() (blind []string) {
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
