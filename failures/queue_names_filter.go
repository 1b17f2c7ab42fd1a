package failures

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// On a broker with topics, such as Kafka, a source queue is a topic with a consumer group, named TOPIC/GROUP. This
// section decides what queue:TOPIC means in a [Filter]. A list or a count includes the topic's groups. A plan, which
// changes messages, takes only the groups that it names.

// matchesSource tests a condition queue: on the messages of one source queue.
func (s *messageSearch) matchesSource(c *filter.Node, source Source) bool {
	onlyReads := s.topicGroups != nil // a plan's search has no topicGroups
	// A Kafka group that reads several topics has the queue */GROUP, and the store does not know which topics those
	// are. So a plan with -queue:TOPIC must leave out that queue too: the negated condition counts as a match.
	mayReadExcludedTopic := !onlyReads && s.names[source.Broker].HasLists && c.SparesList(source.Queue)
	return mayReadExcludedTopic || c.MatchesSource(s.names, source.Broker, source.Queue) || slices.Contains(s.topicGroups[c.Value], source)
}

// namesExactQueue reports whether a condition has the name of one queue, and no pattern.
func namesExactQueue(c *filter.Node) bool {
	return c.Is("queue", "place") && !c.Wild() && c.Value != ""
}

// selectedNames returns the queues that f asks for without a wildcard. A name under two negations counts.
func (f Filter) selectedNames() (names []string) {
	for _, part := range f.parts() {
		for c := range part.Conditions() {
			selectsQueue := c.Is("queue") && namesExactQueue(c) && !c.Negated
			if selectsQueue && !slices.Contains(names, c.Value) {
				names = append(names, c.Value)
			}
		}
	}
	return names
}

// groupsOfTopics returns, for each topic that a filter asks for, the queues of its consumer groups that have had
// failures. The result is never nil.
func groupsOfTopics(t *tx, f Filter) map[string][]Source {
	groups := map[string][]Source{}
	for _, topic := range f.selectedNames() {
		for brokerName, queues := range queuesByBroker(t) {
			for _, group := range t.queueNames().Groups(brokerName, topic, queues) {
				groups[topic] = append(groups[topic], Source{brokerName, group})
			}
		}
	}
	return groups
}

// queuesByBroker returns the source queues that have had failures, on the brokers that have topics.
func queuesByBroker(t *tx) map[string][]string {
	queues := map[string][]string{}
	for brokerName, known := range t.queueNames() {
		if !known.HasTopics {
			continue
		}
		for _, s := range t.knownSources() {
			if s.Broker == brokerName {
				queues[brokerName] = append(queues[brokerName], s.Queue)
			}
		}
	}
	return queues
}

// topicInPlanError explains why a plan has found no message, if its filter names a topic. A list shows the messages of
// all the topic's consumer groups, but a plan takes only those of a group that it names. The error offers those groups.
// It is nil if the filter names no topic.
func topicInPlanError(ctx context.Context, db database, f Filter) error {
	var topic resolve.Name
	err := db.read(ctx, "listing the groups of a topic", func(t *tx) error {
		groups := groupsOfTopics(t, f)
		for _, name := range f.selectedNames() {
			topic = resolve.Name{Queue: name}
			for _, source := range groups[name] {
				if t.scope.has(source) && !slices.Contains(topic.Groups, source.Queue) {
					topic.Groups = append(topic.Groups, source.Queue)
				}
			}
			if len(topic.Groups) > 0 {
				break
			}
		}
		return nil
	})
	if err != nil || len(topic.Groups) == 0 {
		return err
	}
	slices.Sort(topic.Groups)
	return errorf(ErrNotFound, "%s", topic.Choice())
}
