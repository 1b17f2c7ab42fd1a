package kafka

// This file counts a group's progress for those who judge the queue. It reads the ledger in each commit. Each
// failure adds a record to the driver's retry or hold topic, which the group reads too: a copy, or a note about a record
// that waits in place.

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Sample counts what a group has settled and copied, and what waits in each partition.
func (b *Broker) Sample(ctx context.Context, queue string) (totals flow.Sample, err error) {
	all, err := b.groupBacklog(ctx, queue)
	if err != nil {
		return totals, err
	}
	q, err := b.setAsideBlocked(ctx, all)
	if err != nil {
		return totals, err
	}
	if q.denied != nil {
		totals.Warning = "records behind a blocked key may count as waiting: " + q.denied.Error()
	}
	if unreadable := slices.Concat(q.group.paged.describeUnreadable(q.group.topicNames())); len(unreadable) > 0 {
		totals.Warning = unreadable[0]
	}
	own := []string{b.names.topic(q.group.source, retryTopic), b.names.topic(q.group.source, holdTopic)}
	var finished int64
	for _, topic := range slices.Concat(q.group.topicNames(), own) {
		for partition := range q.group.commits[topic] {
			finished += q.group.ledger(topic, partition).countSettled()
		}
	}
	totals.Finished = optional.Counted(finished)
	totals.ReadyHasUnsettled = true
	b.addMembers(ctx, &totals, q.backlog)
	totals.DelayedOrHeld, totals.BehindKey, totals.Unsettled = q.totals()
	if err := b.addPartitions(ctx, &totals, q); err != nil || !q.hasRetryTopic {
		return totals, err
	}
	err = b.addCopies(ctx, &totals, q.backlog, own)
	return totals, err
}

func (b *Broker) addMembers(ctx context.Context, totals *flow.Sample, q *backlog) {
	if q.consumers != unknownConsumers {
		totals.Consumers = optional.Counted(int64(q.consumers))
	}
	// A client such as Flink commits without joining its group, so an empty group does not prove that it has stopped.
	totals.Clients.Unlisted = q.consumers == 0 && !q.hasRetryTopic && b.cluster.onlyCommits(ctx, q.group.group)
	for _, m := range q.members {
		totals.Clients.IDs = append(totals.Clients.IDs, m.id)
	}
}

func partitionName(p *partitionLog) string { return fmt.Sprint(p.topic, "/", p.partition) }

func (l ledger) countSettled() int64 { return l.next - int64(len(l.open)) - l.countInTails() }

// addPartitions adds each partition's backlog to totals, and sums them up in totals.Ready.
func (b *Broker) addPartitions(ctx context.Context, totals *flow.Sample, q *keyBacklog) error {
	var ready int64
	ends := map[string]map[int32]int64{}
	for _, p := range q.logs {
		waiting, err := b.logs.estimateWaiting(ctx, p)
		if err == nil && ends[p.topic] == nil && p.kind == appTopic {
			ends[p.topic], err = b.logs.highWatermarks(ctx, p.topic)
		}
		if err != nil {
			return err
		}
		// Records behind an open transaction, from p.to up to the high watermark, cannot be read yet. A group that
		// is past some of them reads uncommitted records, so nothing blocks it.
		next := q.group.ledger(p.topic, p.partition).next
		uncommitted := max(ends[p.topic][p.partition]-max(p.to, next), 0)
		described := q.describePartition(p, waiting+uncommitted)
		if next <= p.to {
			described.Blocked = uncommitted
		}
		described.End += uncommitted
		ready += waiting + uncommitted
		totals.Partitions = append(totals.Partitions, described)
	}
	totals.Ready = optional.Counted(ready)
	return nil
}

// estimateWaiting counts a large backlog by its offsets. It reads a small one, to tell records from the markers of
// transactions.
func (l logReader) estimateWaiting(ctx context.Context, p *partitionLog) (int64, error) {
	const maxRead = 100
	if offsets := p.countOffsets(); offsets > maxRead {
		return offsets, nil
	}
	n, _, err := l.countWaiting(ctx, []*partitionLog{p})
	return int64(n), err
}

// describePartition returns the numbers of one partition. Its Backlog is waiting plus the records that members are
// working on.
func (q *keyBacklog) describePartition(p *partitionLog, waiting int64) flow.Partition {
	out := flow.Partition{Name: partitionName(p), Backlog: waiting, End: p.to}
	if !q.group.isShareGroup() { // there, several members read one partition
		out.Owner = q.members.ownerOf(partitionID{p.topic, p.partition})
	}
	if _, committed := q.group.commits.Lookup(p.topic, p.partition); !committed && p.kind == appTopic {
		return out
	}
	l := q.group.ledger(p.topic, p.partition)
	for _, o := range l.open {
		if o.deliveries > 0 && q.consumers > 0 {
			out.Backlog++
		}
	}
	keys := q.of(p)
	out.Backlog -= int64(keys.delivered)
	out.BehindKey, out.IsFull = keys.behind, keys.isFull
	out.Deleted = max(p.from-l.lowest(), 0)
	out.Offset = optional.Counted(q.unfinished(p).skipGone(p.from))
	out.Finished = optional.Counted(l.countSettled())
	return out
}

// addCopies counts the copies of failed records that were ever written to the topics own, and those that still wait for
// their time. It leaves out replays, and work that was published to the queue's name.
//
// Members forward those, and due retries, within the retry topic. That settles one record and writes another, which
// is neither a success nor a failure.
func (b *Broker) addCopies(ctx context.Context, totals *flow.Sample, q *backlog, own []string) error {
	for _, topic := range own {
		logs, err := b.logs.list(ctx, topic)
		if err != nil && !isMissingOrDenied(err) {
			return err
		}
		for _, p := range logs {
			if p.kind != holdTopic && p.partition == replayPartition {
				continue
			}
			unread := offsetRange{max(q.group.ledger(topic, p.partition).next, p.from), p.to}
			if p.kind == holdTopic && unread.from < unread.to { // a held copy keeps the group from the notes after it
				if err := b.removals.loadTombstones(ctx, p); err != nil && !isMissingOrDenied(err) {
					return err
				}
			}
			waiting := p.gone.missing(unread)
			finished := max(unread.to-unread.from, 0) - waiting
			isForwarded := q.group.getsForwardedCopies(p, len(logs))
			if isForwarded {
				finished -= p.to
			} else {
				totals.Copies += p.to
			}
			if !isForwarded || slices.Contains(q.delayed, p.partition) {
				totals.DelayedOrHeld += waiting
			}
			totals.Finished = optional.Counted(totals.Finished.Or(0) + finished)
		}
	}
	return nil
}

// getsForwardedCopies reports whether p is one of the last partitions of a retry topic, which [retryLayout] has for due
// copies. If the source has grown and the retry topic has not, it may take a delay's partition for one. Those failures
// are then not counted, but do not pass for successes either.
func (s *sourceInfo) getsForwardedCopies(p *partitionLog, partitions int) bool {
	widest := 0
	if s.isMultiTopic() {
		widest = 2 // its topics may have different owners, even if each has one partition
	}
	for _, topic := range s.topics {
		widest = max(widest, len(topic.partitions))
	}
	layout := retryLayout{partitions: partitions, delays: partitions - retryPartitions(0, widest)}
	return p.kind == retryTopic && layout.delays >= 0 && layout.isDue(p.partition)
}
