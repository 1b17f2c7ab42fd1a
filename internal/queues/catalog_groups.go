package queues

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// On brokers such as Kafka and JetStream, Holdfast names a queue TOPIC/GROUP: a topic as one consumer group reads it.
// The name of a dead-letter queue often shows only the topic, so its messages must show which group has failed on them.

// isGroup reports whether source has the form TOPIC/GROUP. On RabbitMQ, which has a Topology, a slash means nothing.
func (c *Catalog) isGroup(source string) bool {
	return c.Topology == nil && strings.Contains(source, "/")
}

// HasOnlyOthers reports whether q has messages, and each is known to come from another group than source.
func (c *Catalog) HasOnlyOthers(ctx context.Context, q FailureQueue, source string) bool {
	if !c.isGroup(source) {
		return false
	}
	s := c.contents(ctx, q)
	return s.whole && !s.mayHaveMessagesOf(source)
}

// GroupsIn returns the queues of the form topic/GROUP in which the first messages of q have failed. It returns none if
// a message names only the topic, or no queue.
func (c *Catalog) GroupsIn(ctx context.Context, q FailureQueue, topic string) []string {
	brokerMayHaveGroups := c.Topology == nil && !c.CostlyList // not RabbitMQ, SQS or Pub/Sub
	isBareTopic := topic != "" && !c.isGroup(topic)
	if !brokerMayHaveGroups || !isBareTopic || q.Role != RoleDead {
		return nil
	}
	s := c.contents(ctx, q)
	if s.sources[topic] > 0 || s.hasUnknownSources() {
		return nil
	}
	sources := slices.Sorted(maps.Keys(s.sources))
	return slices.DeleteFunc(sources, func(source string) bool { return !strings.HasPrefix(source, topic+"/") })
}
