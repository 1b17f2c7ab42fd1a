package kafka

// This file answers holdfast queue NAME: it names what keeps its members from their records.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

// ReadSettings describes how a group's partitions are assigned. For a bare topic it has nothing.
func (b *Broker) ReadSettings(ctx context.Context, queue string) (r flow.Settings, err error) {
	q, err := b.backlogOf(ctx, queue)
	if err != nil || q.group == nil {
		return r, err
	}
	r.Warnings = slices.Concat(q.group.paged.describeUnreadable(q.group.topicNames()))
	if q.consumers > 0 && !q.group.isShareGroup() {
		q.warnOfNoCommit(&r)
		q.describeAssignment(&r)
	}
	return r, nil
}

// warnOfNoCommit warns of a running group of another client that has no commit, although its topics have records.
func (q *backlog) warnOfNoCommit(r *flow.Settings) {
	hasUncommittedRecords := !q.hasRetryTopic && slices.ContainsFunc(q.logs, func(p *partitionLog) bool {
		_, committed := q.group.commits.Lookup(p.topic, p.partition)
		return !committed && p.kind == appTopic && p.countOffsets() > 0
	})
	hasOwner := slices.ContainsFunc(q.members.clients(q.group.topicNames()), func(c broker.Client) bool { return c.Partitions > 0 })
	if hasUncommittedRecords && hasOwner && !slices.ContainsFunc(q.group.topicNames(), q.group.hasCommits) {
		r.Warnings = append(r.Warnings, "the group has members, but has committed no offset in this topic. They may have started at the latest record (auto.offset.reset), and so skip the earlier ones. "+
			"Or they never commit, or do not finish their first batch. Without a commit, a restart repeats or skips records")
	}
}

// describeAssignment names the partitions that no member reads, and the members that have none.
func (q *backlog) describeAssignment(r *flow.Settings) {
	readers := q.members.clients(q.group.topicNames())
	idle := 0
	for _, member := range readers {
		if member.Partitions == 0 {
			idle++
		}
	}
	if q.isRebalancing {
		if idle == len(readers) {
			r.Warnings = append(r.Warnings, "no member has a partition, so nothing is read: the group is rebalancing. If that lasts, a member does not answer, or members keep joining. The service's log says which")
		}
		return
	}
	var unread []string
	for _, topic := range q.group.topics {
		unread = append(unread, q.members.describeUnread(topic)...)
	}
	switch {
	case len(unread) > 0:
		r.Warnings = slices.Concat(r.Warnings, unread, []string{q.members.explainUnassigned()})
	case idle == len(readers): // and their subscriptions are not known
		r.Warnings = append(r.Warnings, "the broker shows no member with a partition of this queue, and no rebalance. The service's log may say what it was assigned")
	case idle > 0:
		r.Notes = append(r.Notes, fmt.Sprintf("no partition is left for %d of its %d members. A partition goes to only one member of a group, so more members do not help", idle, len(readers)))
	}
}

// describeUnread compares the assignment of a topic with the members' subscriptions. A client leads a classic group,
// and the broker accepts whatever it assigns.
func (g groupMembers) describeUnread(topic topicInfo) (lines []string) {
	var strangers []string
	assigned, misassigned := 0, 0
	for _, m := range g {
		n := len(m.assigned[topic.name])
		assigned += n
		if n > 0 && !m.mayRead(topic.name) {
			misassigned += n
			strangers = append(strangers, m.client.String())
		}
	}
	if misassigned > 0 {
		lines = append(lines, fmt.Sprintf("the group has assigned %s of topic %s to a member that does not subscribe to that topic, such as %s",
			textfmt.Count(misassigned, "partition"), topic.name, slices.Min(strangers)))
	}
	if n := len(topic.partitions) - assigned; n > 0 && g.include(topic.name) {
		lines = append(lines, fmt.Sprintf("the group is not rebalancing, and has assigned %s of topic %s to no member, so nothing is read there", textfmt.Count(n, "partition"), topic.name))
	}
	return lines
}

// explainUnassigned names the likely cause of partitions that no subscriber has.
func (g groupMembers) explainUnassigned() string {
	// Sorted, because a warning counts only if each reading has the same words.
	var subscriptions []string
	for _, m := range g {
		if topics := slices.Compact(slices.Sorted(slices.Values(m.topics))); len(topics) > 0 {
			subscriptions = append(subscriptions, strings.Join(topics, ", "))
		}
	}
	subscriptions = slices.Compact(slices.Sorted(slices.Values(subscriptions)))
	if len(subscriptions) < 2 {
		return "The group's leader may not have seen new partitions yet, which can take metadata.max.age.ms. If it lasts, check the assignor, and restart a member."
	}
	return fmt.Sprintf("Its members subscribe to different topics: one to %.200s, and another to %.200s. Some clients assign partitions as if all had the same. "+
		"Give each service its own group id, or all members the same topics.", subscriptions[0], subscriptions[1])
}
