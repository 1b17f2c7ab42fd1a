package kafka

// When a service goes back from Holdfast to another client, copies may be left in its retry topic. The group's new
// members do not read that topic, and Kafka lets nobody else commit for them. So an operator removes such copies as
// from a dead-letter topic, with marks.

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// retryBacklog returns the copies in a retry topic that its group has not settled, and that no operator has removed.
func (b *Broker) retryBacklog(ctx context.Context, topic string, logs []*partitionLog) (*backlog, error) {
	q := &backlog{queue: topic, logs: logs}
	if !slices.ContainsFunc(logs, func(p *partitionLog) bool { return p.from < p.to }) {
		return q, nil
	}
	src, known, err := b.sourceOfRetries(ctx, topic, logs)
	if err != nil || !known {
		return q, err
	}
	commits, err := b.cluster.groupOffsets(ctx, src.group)
	if err != nil {
		return nil, err
	}
	members, err := b.cluster.describeMembers(ctx, src.group)
	if err != nil {
		return nil, err
	}
	q.abandoned = !members.include(topic)
	if q.abandoned { // a consumer ignores marks, so they count only while there is none
		err = b.removals.marks.load(ctx, logs)
	}
	// This backlog only serves to add what the group's commits have settled to each p.gone.
	settled := backlog{group: &sourceInfo{source: src, commits: commits}, noRetryReader: q.abandoned}
	for _, p := range logs {
		settled.applyLedger(p)
	}
	return q, err
}

// sourceOfRetries finds the queue to which a retry topic belongs. If the topic's name has a hash, it reads the queue
// from the copies.
func (b *Broker) sourceOfRetries(ctx context.Context, topic string, logs []*partitionLog) (src source, known bool, err error) {
	if src, known := b.names.sourceOfOwn(topic); known {
		return src, true, nil
	}
	for r, err := range b.logs.waitingIn(ctx, logs...) {
		if err != nil {
			return src, false, err
		}
		src, err := parseSource(r.stored(topic).Message.Origin.Queue)
		for _, src := range []source{src, src.wholeGroup()} {
			if err == nil && b.names.topic(src, retryTopic) == topic {
				return src, true, nil
			}
		}
	}
	return src, false, nil
}

// trimRetries deletes the removed copies at the start of each partition. If it fails, or if a copy before them stays,
// they run a second time should Holdfast's consumers come back.
func (b *Broker) trimRetries(ctx context.Context, topic string) {
	q, err := b.backlogOf(ctx, topic)
	if err != nil || !q.abandoned {
		return
	}
	var below kadm.Offsets
	for _, p := range q.logs {
		below.AddOffset(topic, p.partition, min(p.gone.skip(p.from), p.to), noLeaderEpoch)
	}
	ctx, cancel := b.cluster.callContext(ctx)
	defer cancel()
	_, _ = b.cluster.admin.DeleteRecords(ctx, below) // it needs Delete, which is optional
}
