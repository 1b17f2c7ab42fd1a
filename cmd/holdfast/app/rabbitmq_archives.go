package app

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// Some sites bind a second queue to a dead-letter exchange, as an archive: it gets a copy of each dead letter. Holdfast
// must not count those copies as further failures, or empty the archive in a replay. This section finds such queues
// from the bindings.

// markArchives fills two fields of each queue, by source. Twins are the other queues that get some of the same dead
// letters. CopiesOf is set where the bindings prove that the queue is an archive, and names the queue with the
// originals.
func markArchives(index *topology.Index, all []queues.FailureQueue) {
	for i := range all {
		q := &all[i]
		for _, source := range q.Sources {
			if twins := twinsOf(index, source, q.Name); len(twins) > 0 {
				if q.Twins == nil {
					q.Twins = map[string][]string{}
				}
				q.Twins[source] = twins
			}
			if original := originalQueue(index, source, q.Name); original != "" {
				if q.CopiesOf == nil {
					q.CopiesOf = map[string]string{}
				}
				q.CopiesOf[source] = original
			}
		}
	}
}

// twinsOf returns the queues that get a dead letter of source together with queue. It routes the key of each binding of
// the dead-letter exchange. A topic pattern is routed as if it were a key, in place of all the keys that match it.
func twinsOf(index *topology.Index, source, queue string) (twins []string) {
	sourceQueue := index.Queue(source)
	if sourceQueue == nil {
		return nil
	}
	exchange, has := sourceQueue.DeadLetter()
	if !has {
		return nil
	}
	bindings := index.From(exchange)
	if sourceQueue.Text(topology.ArgDeadLetterKey) != "" { // all dead letters get that key, so one try is enough
		bindings = bindings[:min(len(bindings), 1)]
	}
	tried := map[string]bool{}
	for _, b := range bindings {
		if tried[b.Key] {
			continue
		}
		tried[b.Key] = true
		if reached := deadLetterDestinations(index, source, b.Key); slices.Contains(reached, queue) {
			twins = append(twins, reached...)
		}
	}
	slices.Sort(twins)
	return slices.DeleteFunc(slices.Compact(twins), func(name string) bool { return name == queue })
}

// originalQueue returns the dead-letter queue that is named after source, such as orders.dlq, if it certainly gets
// every dead letter of source that reaches archive. Otherwise it returns "".
func originalQueue(index *topology.Index, source, archive string) (original string) {
	keys := keysThatReach(index, source, archive)
	for i, key := range keys {
		reached := deadLetterDestinations(index, source, key)
		if !slices.Contains(reached, archive) { // as for a parked queue, which has a source but gets no dead letters
			return ""
		}
		// Keep the names such as orders.dlq, but not those that suggest an archive.
		candidates := slices.DeleteFunc(reached, func(name string) bool {
			return !queuename.NamedAfter(name, source) || queues.NamedAsArchive(name, source)
		})
		if len(candidates) != 1 || candidates[0] == archive {
			return ""
		}
		if i > 0 && candidates[0] != original { // all keys must lead to the same original
			return ""
		}
		original = candidates[0]
	}
	return original
}

// keysThatReach returns routing keys that together cover all dead letters of source that may reach queue, or nil if the
// bindings do not tell. They do not on a topic exchange, unless source sets a fixed key: a test with the text of a
// pattern proves nothing about all the keys that it matches.
func keysThatReach(index *topology.Index, source, queue string) (keys []string) {
	sourceQueue := index.Queue(source)
	if sourceQueue == nil {
		return nil
	}
	exchangeName, has := sourceQueue.DeadLetter()
	exchange := index.Exchange(exchangeName)
	if !has || exchange == nil {
		return nil
	}
	isPredictable := slices.Contains([]string{"fanout", "direct", "topic"}, exchange.Type) && leadsOnlyToQueues(index, exchangeName)
	switch {
	case !isPredictable:
		return nil
	case exchange.Type == "fanout", sourceQueue.Text(topology.ArgDeadLetterKey) != "":
		return []string{""} // the message's own key does not matter, so any key will do
	case exchange.Type != "direct": // a topic exchange
		return nil
	}
	for _, b := range index.To(queue) {
		if b.Source == exchangeName {
			keys = append(keys, b.Key)
		}
	}
	return keys
}

func leadsOnlyToQueues(index *topology.Index, exchange string) bool {
	return !slices.ContainsFunc(index.From(exchange), func(b *topology.Binding) bool { return b.ToExchange })
}
