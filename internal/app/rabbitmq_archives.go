package app

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// markArchives fills [queues.FailureQueue].CopiesOf and Twins from the bindings.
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

// twinsOf returns the queues that get a dead letter of source together with queue. It tries the key of each binding that
// may be relevant, and lets a pattern stand for the keys that match it.
func twinsOf(index *topology.Index, source, queue string) (twins []string) {
	from := index.Queue(source)
	if from == nil {
		return nil
	}
	exchange, has := from.DeadLetter()
	if !has {
		return nil
	}
	bindings := index.From(exchange)
	if from.Text(topology.ArgDeadLetterKey) != "" { // all its letters take the same way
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

// originalQueue returns the queue that is named after source, if it certainly gets every dead letter of source that
// reaches archive.
func originalQueue(index *topology.Index, source, archive string) (original string) {
	keys := keysThatReach(index, source, archive)
	for i, key := range keys {
		reached := deadLetterDestinations(index, source, key)
		if !slices.Contains(reached, archive) { // a hold or a parked queue has that source, too
			return ""
		}
		own := slices.DeleteFunc(reached, func(name string) bool {
			return !queuename.NamedAfter(name, source) || queues.NamedAsArchive(name, source)
		})
		if len(own) != 1 || own[0] == archive || i > 0 && own[0] != original {
			return ""
		}
		original = own[0]
	}
	return original
}

// keysThatReach returns keys that stand for all dead letters of source that may reach a queue, or none if the bindings
// do not tell. A pattern stands for none, because another binding may match the pattern itself and not all its keys.
func keysThatReach(index *topology.Index, source, queue string) (keys []string) {
	from := index.Queue(source)
	if from == nil {
		return nil
	}
	name, has := from.DeadLetter()
	exchange := index.Exchange(name)
	switch {
	case !has, exchange == nil, !slices.Contains([]string{"fanout", "direct", "topic"}, exchange.Type), !leadsOnlyToQueues(index, name):
		return nil
	case exchange.Type == "fanout", from.Text(topology.ArgDeadLetterKey) != "":
		return []string{""} // all its letters take the same way
	case exchange.Type != "direct":
		return nil
	}
	for _, b := range index.To(queue) {
		if b.Source == name {
			keys = append(keys, b.Key)
		}
	}
	return keys
}

func leadsOnlyToQueues(index *topology.Index, exchange string) bool {
	return !slices.ContainsFunc(index.From(exchange), func(b *topology.Binding) bool { return b.ToExchange })
}
