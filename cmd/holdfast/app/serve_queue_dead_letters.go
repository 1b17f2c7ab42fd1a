package app

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// addDeadLetters lists the failure queues that serve leaves on the broker, with their counts, so that new dead letters
// can raise an alarm. Each is attributed to its owner, the watched queue whose failures it gets.
//
// If a failure queue has no single owner and serve only watches, it gets a state of its own. The second result is
// watched with an entry appended for each such queue. addDeadLetters also sets HasOtherGroups and Unrouted on the
// watched queues.
func (w *queueWatch) addDeadLetters(watched []incident.Queue, stored storedQueues) (incident.Listing, []incident.Queue) {
	found := w.lastScan()
	listing := incident.Listing{Broker: w.Name, Complete: found.err == nil, OnlyWatched: w.onlyWatches, Sources: map[string][]string{}}
	listing.Refused = w.Look().Refused // the queues that serve does not drain, because it has met live work there
	byTopic := watchedByTopic(watched)
	for i, q := range watched {
		watched[i].HasOtherGroups = hasOtherGroups(q.Queue, byTopic)
		watched[i].Unrouted = found.unroutedRetriesOf(q.Queue)
	}
	for _, q := range found.left {
		count, counted := found.counts[q.Name]
		source := onlySource(q)
		isWatched := slices.Contains(byTopic[q.Name], q.Name) // q itself is watched, as if it were a work queue
		hasOwnState := isWatched && w.onlyWatches
		if !counted || hasOwnState || w.ignoresAny(q.Name, source) {
			continue
		}
		owners := ownersOf(q, byTopic)
		switch {
		case len(owners) == 1:
			source = owners[0]
		case w.onlyWatches: // it has no single owner, and so gets a state of its own
			source = q.Name
			listing.Sources[q.Name] = owners
			watched = append(watched, w.entryForDeadLetterQueue(q.Name, 0))
		}
		listing.Untaken = append(listing.Untaken, incident.FailureQueue{Queue: q.Name, Source: source, Messages: count, MayBeLive: q.Doubtful()})
		if q.Full {
			listing.Full = append(listing.Full, q.Name)
		}
	}
	// A dead-letter queue with a state of its own keeps that state while it cannot be counted.
	for _, name := range stored.deadLetterQueuesWithState {
		_, counted := found.counts[name]
		mayStillExist := !counted && !listing.Complete
		if mayStillExist && w.onlyWatches && byTopic[name] == nil {
			watched = append(watched, w.entryForDeadLetterQueue(name, incident.Unknown))
		}
	}
	return listing, watched
}

func (w *queueWatch) ignoresAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return matchesAny(w.settings.ignored, name) })
}

// hasOtherGroups reports whether queue is a TOPIC/GROUP whose topic has another watched group.
func hasOtherGroups(queue string, byTopic map[string][]string) bool {
	topic, _, isGroup := strings.Cut(queue, "/")
	return isGroup && slices.ContainsFunc(byTopic[topic], func(other string) bool { return other != queue && other != topic })
}

// entryForDeadLetterQueue returns the entry by which a dead-letter queue is watched under its own name. ready is 0, or
// [incident.Unknown] if the queue could not be counted. Its messages are reported as dead letters, not as a backlog.
func (w *queueWatch) entryForDeadLetterQueue(name string, ready int64) incident.Queue {
	return incident.Queue{
		Source: incident.Source{Broker: w.Name, Queue: name}, Ready: ready, Consumers: incident.Unknown, KeepsDeadLetters: true,
		HeldFailed: &queues.FailedCount{},
	}
}

// watchedByTopic indexes the watched queues by their names. A queue TOPIC/GROUP is also listed under its topic, because
// the source of a failure queue may be known only as a topic.
func watchedByTopic(watched []incident.Queue) map[string][]string {
	byTopic := map[string][]string{}
	for _, q := range watched {
		byTopic[q.Queue] = append(byTopic[q.Queue], q.Queue)
		if topic, _, hasGroup := strings.Cut(q.Queue, "/"); hasGroup {
			byTopic[topic] = append(byTopic[topic], q.Queue)
		}
	}
	return byTopic
}

// ownersOf returns the watched queues whose failures may go to q.
func ownersOf(q queues.FailureQueue, byTopic map[string][]string) (owners []string) {
	sources := q.Sources
	if len(sources) == 0 {
		sources = []string{queuename.Source(q.Name)}
	}
	for _, source := range sources {
		owners = append(owners, byTopic[source]...)
	}
	return slices.Compact(slices.Sorted(slices.Values(owners)))
}
