package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// memberInfo is what the coordinator says about a member. During a rebalance it may know only the id.
type memberInfo struct {
	id       string
	topics   []string
	assigned map[string][]int32
}

type groupMembers []memberInfo

// include reports whether a member subscribes to a topic.
func (g groupMembers) include(topic string) bool {
	return slices.ContainsFunc(g, func(m memberInfo) bool { return slices.Contains(m.topics, topic) })
}

// describeMembers asks in both group protocols, because each denies the groups of the other.
func (c *cluster) describeMembers(ctx context.Context, group string) (members groupMembers, err error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	classic, err := c.admin.DescribeGroups(ctx, group)
	if err = cmp.Or(err, classic[group].Err); !errors.Is(err, kerr.GroupIDNotFound) && classic[group].State != "Dead" {
		for _, m := range classic[group].Members {
			members = append(members, classicMember(m))
		}
		return members, classify(fmt.Sprintf("describe group %q", group), err)
	}
	modern, _ := c.admin.DescribeConsumerGroups(ctx, group) // an older broker has no such groups
	for _, m := range modern[group].Members {
		info := memberInfo{id: m.MemberID, assigned: map[string][]int32{}}
		info.topics = slices.Concat(m.SubscribedTopics, m.Assignment.Topics()) // a pattern names no topics
		m.Assignment.EachPartitions(func(topic string, partitions []int32) { info.assigned[topic] = partitions })
		members = append(members, info)
	}
	return members, nil
}

func classicMember(m kadm.DescribedGroupMember) memberInfo {
	info := memberInfo{id: m.MemberID, assigned: map[string][]int32{}}
	if joined, ok := m.Join.AsConsumer(); ok {
		info.topics = joined.Topics
	}
	if assigned, ok := m.Assigned.AsConsumer(); ok {
		for _, t := range assigned.Topics {
			info.assigned[t.Topic] = t.Partitions
		}
	}
	return info
}

// unreadRetries returns an explanation if members read the source and none reads its retry topic, or else "".
func (n names) unreadRetries(src source, members groupMembers) string {
	retry := n.topic(src, retryTopic)
	if !members.include(src.topic) || members.include(retry) {
		return ""
	}
	return fmt.Sprintf("group %q uses another client, and no member reads its copies in topic %s. "+
		"Start a consumer of Holdfast, or replay with --to-queue %s, which reaches every group", src.group, retry, src.topic)
}
