package searchcmd

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// On Kafka, a queue is named TOPIC/GROUP, where GROUP is a consumer group. In a list, the filter queue:TOPIC also
// selects the queues of that topic's groups, but a replay takes only the queues that it names exactly. This file
// bridges that difference. It also handles the name */GROUP, which stands for a group that may read several topics.

// missedTopicNotes returns a note for each queue */GROUP whose stored messages f leaves out, although they may be from
// a topic that f asks for.
func missedTopicNotes(session *storesession.Session, f failures.Filter) (notes []string) {
	root, err := filter.Parse(string(f), time.Now())
	if err != nil { // the search reports it
		return nil
	}
	for _, b := range session.Snapshot.Backlogs { // the stored messages, counted by queue
		note := root.ListDoubt(b.Queue) // empty unless the filter may have missed this queue
		if note != "" && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	return notes
}

// withConsumerGroupsOf prepares f for a suggested replay of the group of failures g. It replaces each topic by the
// queues TOPIC/GROUP in which those messages have failed.
func withConsumerGroupsOf(f failures.Filter, g failures.Group) failures.Filter {
	return failures.Filter(filter.NameGroups(string(f), slices.Collect(maps.Keys(g.Queues))))
}

// withShownConsumerGroups is [withConsumerGroupsOf] for one page of messages. Later pages may have further consumer
// groups of the topic, so it also takes the other queues with failed messages on the same brokers.
func withShownConsumerGroups(session *storesession.Session, f failures.Filter, shown []failures.Summary) failures.Filter {
	var queues []string
	for _, m := range shown {
		queues = append(queues, m.Queue)
	}
	// Add no queues unless a shown message has matched by its topic. On RabbitMQ, a slash is just a part of a name.
	hasMatchedByTopic := filter.NameGroups(string(f), queues) != string(f)
	if !hasMatchedByTopic {
		return f
	}
	for _, b := range session.Snapshot.Backlogs {
		if slices.ContainsFunc(shown, func(m failures.Summary) bool { return m.Broker == b.Broker }) {
			queues = append(queues, b.Queue)
		}
	}
	return failures.Filter(filter.NameGroups(string(f), queues))
}
