package app

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// addDeadLetters gives each failure queue that nothing takes to the watched queue whose failures it has. If that is not
// a single one, a serve that only watches gives it a state of its own, and returns it with the watched ones.
func (w *queueWatch) addDeadLetters(watched []incident.Queue, stored storedQueues) (incident.Listing, []incident.Queue) {
	found := w.deadLetters()
	l := incident.Listing{Broker: w.Name, Complete: found.err == nil, OnlyWatched: w.onlyWatches, Sources: map[string][]string{}}
	l.Refused = w.Look().Refused
	byTopic := watchedByTopic(watched)
	for i, q := range watched {
		watched[i].HasOtherGroups = hasOtherGroups(q.Queue, byTopic)
		watched[i].Unrouted = found.unroutedRetriesOf(q.Queue)
	}
	for _, q := range found.left {
		count, counted := found.counts[q.Name]
		source := onlySource(q)
		isWatched := slices.Contains(byTopic[q.Name], q.Name) // its state says more
		hasOwnState := isWatched && w.onlyWatches
		if !counted || hasOwnState || w.ignoresAny(q.Name, source) {
			continue
		}
		owners := ownersOf(q, byTopic)
		switch {
		case len(owners) == 1:
			source = owners[0]
		case w.onlyWatches:
			source = q.Name
			l.Sources[q.Name] = owners
			watched = append(watched, w.keeperOfDeadLetters(q.Name, 0))
		}
		l.Untaken = append(l.Untaken, incident.FailureQueue{Queue: q.Name, Source: source, Messages: count, MayBeLive: q.Doubtful()})
		if q.Full {
			l.Full = append(l.Full, q.Name)
		}
	}
	for _, name := range stored.keepDeadLetters {
		if _, counted := found.counts[name]; !counted && !l.Complete && w.onlyWatches && byTopic[name] == nil {
			watched = append(watched, w.keeperOfDeadLetters(name, incident.Unknown))
		}
	}
	return l, watched
}

func (w *queueWatch) ignoresAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return matchesAny(w.settings.ignored, name) })
}

// hasOtherGroups reports whether queue is a TOPIC/GROUP whose topic has another watched group.
func hasOtherGroups(queue string, byTopic map[string][]string) bool {
	topic, _, isGroup := strings.Cut(queue, "/")
	return isGroup && slices.ContainsFunc(byTopic[topic], func(other string) bool { return other != queue && other != topic })
}

func (w *queueWatch) keeperOfDeadLetters(name string, ready int64) incident.Queue {
	return incident.Queue{
		Source: incident.Source{Broker: w.Name, Queue: name}, Ready: ready, Consumers: incident.Unknown, KeepsDeadLetters: true,
		HeldFailed: &queues.FailedCount{},
	}
}

// watchedByTopic has each queue under its name, and each TOPIC/GROUP also under its topic.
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
