package kafka

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// FindParkedQueues is for Holdfast's own check before it prunes an inbox.
func (b *Broker) FindParkedQueues(ctx context.Context, queue string) (optional.ParkedQueues, error) {
	found, err := optional.FindOwnParkedQueue(ctx, b, queue)
	if err != nil {
		return found, err
	}
	topics, err := b.cluster.listTopics(ctx)
	for _, topic := range topics.Names() {
		other, is := namespaceThatParksIn(topic, queue)
		if !is || other == b.names {
			continue
		}
		// Only that namespace can read its marks, which say whether a failure store empties the topic.
		empty := !topics.Has(other.marksTopic().name) && !b.mayHaveRecords(ctx, topic)
		found.Others = append(found.Others, optional.OtherParkedQueue{Name: topic, Namespace: other.ns, Empty: empty})
	}
	return found, err
}

// namespaceThatParksIn tries each dot, because a namespace may have some.
func namespaceThatParksIn(topic, queue string) (names, bool) {
	if !strings.HasSuffix(topic, "."+string(parkedTopic)) {
		return names{}, false
	}
	for i, r := range topic {
		if n := (names{topic[:i]}); r == '.' && n.place(queue, parkedTopic) == topic {
			return n, true
		}
	}
	return names{}, false
}
