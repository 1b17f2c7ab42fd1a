package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// subscriptions has the topics of each member of a group. They may be empty during a rebalance.
type subscriptions [][]string

func (s subscriptions) include(topic string) bool {
	return slices.ContainsFunc(s, func(topics []string) bool { return slices.Contains(topics, topic) })
}

// describeMembers asks in both group protocols, because each denies the groups of the other.
func (c *cluster) describeMembers(ctx context.Context, group string) (members subscriptions, err error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	classic, err := c.admin.DescribeGroups(ctx, group)
	if err = cmp.Or(err, classic[group].Err); !errors.Is(err, kerr.GroupIDNotFound) && classic[group].State != "Dead" {
		members = make(subscriptions, len(classic[group].Members))
		for i, m := range classic[group].Members {
			if joined, ok := m.Join.AsConsumer(); ok {
				members[i] = joined.Topics
			}
		}
		return members, classify(fmt.Sprintf("describe group %q", group), err)
	}
	modern, _ := c.admin.DescribeConsumerGroups(ctx, group) // an older broker has no such groups
	for _, m := range modern[group].Members {
		members = append(members, slices.Concat(m.SubscribedTopics, m.Assignment.Topics())) // a pattern names no topics
	}
	return members, nil
}

// unreadRetries returns an explanation if members read the source and none reads its retry topic, or else "".
func (n names) unreadRetries(src source, members subscriptions) string {
	retry := n.topic(src, retryTopic)
	if !members.include(src.topic) || members.include(retry) {
		return ""
	}
	return fmt.Sprintf("group %q uses another client, and no member reads its copies in topic %s. "+
		"Start a consumer of Holdfast, or replay with --to-queue %s, which reaches every group", src.group, retry, src.topic)
}
