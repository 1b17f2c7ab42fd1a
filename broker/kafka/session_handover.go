package kafka

// A consumer that cannot work may leave its group, so that healthy members get its partitions. That only helps if there
// are other members, and if they succeed. This section finds that out from the group's commits. A failed record is
// settled too, but leaves a copy in one of the driver's topics. So the successes are the settled records minus the
// copies.

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ optional.Member = (*session)(nil)

// Joined implements [optional.Member].
func (s *session) Joined() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.member.id != ""
}

// Peers implements [optional.Member]. It counts the other members that may read the source, the group's successes
// (Progress), and the records that it has settled in the source (Taken).
func (s *session) Peers(ctx context.Context) (peers optional.Peers, err error) {
	members, err := s.broker.cluster.describeMembers(ctx, s.topology.group)
	if err != nil {
		return peers, err
	}
	commits, err := s.broker.cluster.groupOffsets(ctx, s.topology.group)
	if err != nil {
		return peers, err
	}
	copies, err := s.countCopies(ctx) // after the commits, so that a copy under way never looks like a success
	peers.Progress = -copies
	s.mu.Lock()
	defer s.mu.Unlock()
	isSource := func(topic string) bool { return s.topology.consumed.sourcePartitions(topic) > 0 }
	for _, m := range members {
		rebalancing := len(m.topics) == 0
		if m.id != s.member.id && (rebalancing || slices.ContainsFunc(m.topics, isSource)) {
			peers.Members++
		}
	}
	for topic, partitions := range commits {
		for _, commit := range partitions {
			l := decodeLedger(commit.At, commit.Metadata) // the commit's metadata lists the records that are not settled yet
			settled := l.countSettled()
			if s.topology.consumed[topic] != nil {
				peers.Progress += settled
			}
			if isSource(topic) {
				peers.Taken += settled
			}
		}
	}
	return peers, err
}

// countCopies returns how many records were ever written to the queue's retry, hold and parked topics.
func (s *session) countCopies(ctx context.Context) (copies int64, _ error) {
	for _, topic := range s.topology.own {
		logs, err := s.broker.logs.list(ctx, topic.name)
		if err != nil {
			return 0, err
		}
		for _, p := range logs {
			copies += p.to
		}
	}
	return copies, nil
}
