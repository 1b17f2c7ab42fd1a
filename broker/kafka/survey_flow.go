package kafka

// This file answers holdfast queue NAME: it counts a group, and names what keeps its members from their records.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// ReadFlow counts the records that wait for a group, apart from those of blocked keys. For a bare topic it has nothing.
func (b *Broker) ReadFlow(ctx context.Context, queue string) (r flow.Reading, err error) {
	q, err := b.backlogOf(ctx, queue)
	if err != nil || q.group == nil {
		return r, err
	}
	if _, err := b.setAsideBlocked(ctx, q); err != nil {
		return r, err
	}
	// A client such as Flink commits without joining its group, so an empty group does not prove that it has stopped.
	if q.consumers > 0 || q.consumers == 0 && (q.hasRetryTopic || !b.cluster.onlyCommits(ctx, q.group.group)) {
		r.Consumers = optional.Counted(int64(q.consumers))
	}
	r.Warnings = slices.Concat(q.group.paged.describeUnreadable(q.group.topicNames()))
	logs := q.logs
	if q.consumers > 0 && !q.group.isShareGroup() {
		logs = q.withoutUncommitted(&r)
		q.describeAssignment(&r)
	}
	waiting, _, err := b.logs.countWaiting(ctx, logs)
	r.Waiting = int64(waiting)
	var passed int64
	for _, p := range logs {
		if p.kind == appTopic {
			passed += p.to - p.countOffsets()
		}
	}
	r.Progress = optional.Counted(passed)
	if !q.group.isShareGroup() { // there, several members read one partition
		describeBottleneck(&r, q.logs, logs, len(q.members.clients(q.group.topicNames())))
	}
	return r, err
}

// withoutUncommitted leaves out the partitions in which a running group of another client has no commit. It may have
// started at their end, so their records are not known to wait.
func (q *backlog) withoutUncommitted(r *flow.Reading) []*partitionLog {
	hasUncommittedRecords := false
	logs := slices.DeleteFunc(slices.Clone(q.logs), func(p *partitionLog) bool {
		_, committed := q.group.commits.Lookup(p.topic, p.partition)
		isUncertain := !committed && p.kind == appTopic && !q.hasRetryTopic
		hasUncommittedRecords = hasUncommittedRecords || isUncertain && p.countOffsets() > 0
		return isUncertain
	})
	hasOwner := slices.ContainsFunc(q.members.clients(q.group.topicNames()), func(c broker.Client) bool { return c.Partitions > 0 })
	if hasUncommittedRecords && hasOwner && !slices.ContainsFunc(q.group.topicNames(), q.group.hasCommits) {
		r.Warnings = append(r.Warnings, "the group has members, but has committed no offset in this topic. They may have started at the latest record (auto.offset.reset), and so skip the earlier ones. "+
			"Or they never commit, or do not finish their first batch. Without a commit, a restart repeats or skips records")
	}
	return logs
}

// describeAssignment names the partitions that no member reads, and the members that have none.
func (q *backlog) describeAssignment(r *flow.Reading) {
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
		r.Settings = append(r.Settings, fmt.Sprintf("no partition is left for %d of its %d members. A partition goes to only one member of a group, so more members do not help", idle, len(readers)))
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

// describeBottleneck says whether more members would be of no use, and names a partition that has most of the lag. all
// are the group's partitions, and counted those whose lag is known.
func describeBottleneck(r *flow.Reading, all, counted []*partitionLog, members int) {
	partitions := len(ofAppTopics(all))
	if partitions > 0 && members >= partitions {
		r.Bottleneck = "the group already has a member for each partition"
	}
	const (
		minLag  = 20
		minSkew = 3 // times the average of the others, because one of two partitions nearly always has most
	)
	counted = ofAppTopics(counted)
	var total int64
	for _, p := range counted {
		total += p.countOffsets()
	}
	if partitions < 2 || total < minLag {
		return
	}
	hot := slices.MaxFunc(counted, func(a, b *partitionLog) int { return cmp.Compare(a.countOffsets(), b.countOffsets()) })
	lag := hot.countOffsets()
	if rest := total - lag; lag > rest && lag*int64(partitions-1) >= minSkew*rest {
		r.Bottleneck = "most of the lag is in one partition, which only one member can read"
		r.Causes = append(r.Causes, fmt.Sprintf("Partition %d of topic %s has %s of the lag of %s. Look for a hot key, which gets most of the records, or for a slow member.",
			hot.partition, hot.topic, textfmt.Number(lag), textfmt.Number(total)))
	}
}

func ofAppTopics(logs []*partitionLog) []*partitionLog {
	return slices.DeleteFunc(slices.Clone(logs), func(p *partitionLog) bool { return p.kind != appTopic })
}
