package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// allCommits returns the offsets of each group that this user may describe. With an error it returns what it has read.
func (c *cluster) allCommits(ctx context.Context) (map[string]kadm.OffsetResponses, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	groups, err := c.admin.ListGroups(ctx)
	err = classify("list the groups", err)
	commits := map[string]kadm.OffsetResponses{}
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

// onlyCommits reports whether nobody has ever joined a group. Flink, for one, assigns partitions itself and only commits.
func (c *cluster) onlyCommits(ctx context.Context, group string) bool {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	described, err := c.admin.DescribeGroups(ctx, group)
	return err == nil && described[group].State == "Empty" && described[group].ProtocolType == ""
}

// Sources lists each TOPIC/GROUP that has offsets, and */GROUP for a list. It leaves out Holdfast's own topics, and those to which another
// client's running group no longer subscribes. Kafka hides the groups that this user may not describe. If only a part of
// the search fails, it returns queues and an error.
func (b *Broker) Sources(ctx context.Context) (queues []string, err error) {
	commits, err := b.cluster.allCommits(ctx)
	for group, topics := range commits {
		if isConsoleGroup(group) {
			continue
		}
		members, _ := b.cluster.describeMembers(ctx, group) // a survey reports the error
		subscribed := slices.ContainsFunc(members, func(m memberInfo) bool { return len(m.topics) > 0 })
		listRetry := b.names.topic(source{groupTopics, group}, retryTopic)
		for topic := range topics {
			src := source{topic, group}
			alone := topics[b.names.topic(src, retryTopic)] != nil
			switch {
			case topic == listRetry:
				queues = append(queues, src.wholeGroup().String())
			case b.names.kindOf(topic) != foreignTopic, hasCopiesFor(topic, group, topics):
			case !alone && (topics[listRetry] != nil || subscribed && !members.include(topic)):
			default:
				queues = append(queues, src.String())
			}
		}
	}
	slices.Sort(queues)
	return queues, err
}

// hasCopiesFor reports whether topic is Holdfast's in any namespace, for one of the group's topics.
func hasCopiesFor(topic, group string, topics kadm.OffsetResponses) bool {
	for _, other := range append(slices.Collect(maps.Keys(topics)), groupTopics) {
		for _, kind := range ownKinds {
			if strings.HasSuffix(topic, string(kind)) && strings.HasSuffix(topic, names{}.topic(source{other, group}, kind)) {
				return true
			}
		}
	}
	return false
}
