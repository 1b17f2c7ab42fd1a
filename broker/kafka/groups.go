package kafka

// This file finds the queues of a cluster from its consumer groups. In code a queue is a source{topic, group}, and
// groupTopics is the "*".
//
// Not every topic that a group reads is a queue. Holdfast's consumers also read the driver's own topics. Their retry
// topic is named after their queue, so it shows which of the two forms they use. A group that uses another client may
// read a replay topic, which takes the replayed records of one of its queues.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// allCommits returns the offsets of each group that this user may describe. With an error it returns what it has read.
func (c *cluster) allCommits(ctx context.Context) (map[string]kadm.OffsetResponses, error) {
	groups, listErr := c.listGroups(ctx)
	commits, err := c.commitsOf(ctx, groups)
	return commits, cmp.Or(listErr, err)
}

func (c *cluster) listGroups(ctx context.Context) (kadm.ListedGroups, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	groups, err := c.admin.ListGroups(ctx)
	return groups, classify("list the groups", err)
}

// commitsOf returns the offsets of groups. That a group has vanished, or that this user may not describe it, is no
// error.
func (c *cluster) commitsOf(ctx context.Context, groups kadm.ListedGroups) (commits map[string]kadm.OffsetResponses, err error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	commits = map[string]kadm.OffsetResponses{}
	for group, offsets := range c.admin.FetchManyOffsets(ctx, groups.Groups()...) {
		commits[group] = offsets.Fetched
		if !errors.Is(offsets.Err, kerr.GroupIDNotFound) && !isDenied(offsets.Err) {
			err = cmp.Or(err, classify(fmt.Sprintf("read the offsets of group %.100q", group), offsets.Err))
		}
	}
	return commits, err
}

// isConsoleGroup recognises the groups that kafka-console-consumer leaves behind.
func isConsoleGroup(group string) bool { return strings.HasPrefix(group, "console-consumer-") }

// onlyCommits reports whether a group commits offsets although nobody has ever joined it. Flink, for one, assigns
// partitions itself. A group gets its protocol type from the first member that joins.
func (c *cluster) onlyCommits(ctx context.Context, group string) bool {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	described, err := c.admin.DescribeGroups(ctx, group)
	return err == nil && described[group].State == "Empty" && described[group].ProtocolType == ""
}

// hasHadConsumers reports whether consumers have joined a group that is now empty. It cannot tell which topics they
// read, because Kafka keeps no subscriptions of former members. If they have committed nothing, Kafka soon forgets the
// group (offsets.retention.check.interval.ms), and the answer becomes false.
func (c *cluster) hasHadConsumers(ctx context.Context, group string) bool {
	groups, _ := c.listGroups(ctx) // a group that cannot be listed is not known to have had any
	return groups[group].ProtocolType == "consumer" && groups[group].State == "Empty"
}

// Sources lists each TOPIC/GROUP that has offsets or members, and */GROUP for a list. It leaves out Holdfast's own
// topics, replay topics, and those to which another client's running group no longer subscribes. Kafka hides the groups
// that this user may not describe. If only a part of the search fails, it returns queues and an error.
func (b *Broker) Sources(ctx context.Context) (queues []string, err error) {
	existing, err := b.cluster.listTopics(ctx) // needed because a member may subscribe to a topic that does not exist
	if err != nil {
		return nil, err
	}
	readers, err := b.cluster.allReaders(ctx) // each group's members and offsets; with an error, those that were read
	for group, r := range readers {
		for _, src := range b.names.sourcesOf(group, r) {
			if !isConsoleGroup(group) && (src.isMultiTopic() || existing.Has(src.topic)) {
				queues = append(queues, src.String())
			}
		}
	}
	slices.Sort(queues)
	return queues, err
}

// ListsReading returns each */GROUP whose list or pattern includes a topic, for Holdfast's commands. If only a part of
// the search fails, it returns queues and an error.
func (b *Broker) ListsReading(ctx context.Context, topic string) (queues []string, err error) {
	readers, err := b.cluster.allReaders(ctx)
	for group, r := range readers {
		sources := b.names.sourcesOf(group, r)
		list := source{groupTopics, group}
		// The group may have a list, and beside it the queue TOPIC/GROUP. Then that is why it reads the topic.
		isSeparateQueue := slices.Contains(sources, source{topic, group})
		if slices.Contains(sources, list) && slices.Contains(r.topics(), topic) && !isSeparateQueue {
			queues = append(queues, list.String())
		}
	}
	slices.Sort(queues)
	return queues, err
}

// sourcesOf returns the queues of a group, judging by the topics on which it has offsets or subscribers.
func (n names) sourcesOf(group string, r reader) (sources []source) {
	topics := r.topics()
	subscriptionsKnown := slices.ContainsFunc(r.members, func(m memberInfo) bool { return len(m.topics) > 0 })
	listRetry := n.topic(source{groupTopics, group}, retryTopic) // the name of the retry topic of */GROUP
	for _, topic := range topics {
		src := source{topic, group}
		hasOwnRetryTopic := slices.Contains(topics, n.topic(src, retryTopic))
		unsubscribed := subscriptionsKnown && !r.members.include(topic)
		switch {
		case topic == listRetry: // it shows that the queue */GROUP exists
			sources = append(sources, src.wholeGroup())
		case n.kindOf(topic) != appTopic, hasCopiesFor(topic, group, topics):
			// The driver's own topics are no queues. kindOf only knows those of n's namespace (the prefix of their
			// names), and hasCopiesFor finds those of consumers that use another.
		case hasOwnRetryTopic: // Holdfast reads it as a single topic
			sources = append(sources, src)
		case src.isReplayTopic(): // it is part of the queue whose replays it takes
		case slices.Contains(topics, listRetry): // it is part of */GROUP
		case unsubscribed: // only old offsets are left
		default: // another client reads it
			sources = append(sources, src)
		}
	}
	return sources
}

// hasCopiesFor reports whether topic is the retry, hold or parked topic of one of the group's queues, in any namespace.
// topics are all that the group reads.
func hasCopiesFor(topic, group string, topics []string) bool {
	for _, queueTopic := range append(slices.Clip(topics), groupTopics) {
		for _, kind := range ownKinds {
			if !strings.HasSuffix(topic, string(kind)) { // only saves building a name
				continue
			}
			// A name is NAMESPACE.TOPIC.GROUP.KIND, so that for an empty namespace is the ending of all of them, unless
			// they were cut for their length.
			ending := names{}.topic(source{queueTopic, group}, kind)
			if strings.HasSuffix(topic, ending) {
				return true
			}
		}
	}
	return false
}
