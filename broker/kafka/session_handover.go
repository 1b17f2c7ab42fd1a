package kafka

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

// Peers implements [optional.Member].
func (s *session) Peers(ctx context.Context) (peers optional.Peers, err error) {
	members, err := s.broker.cluster.describeMembers(ctx, s.topology.group)
	if err != nil {
		return peers, err
	}
	commits, err := s.broker.cluster.groupOffsets(ctx, s.topology.group)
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
			if isSource(topic) {
				peers.Progress += decodeLedger(commit.At, commit.Metadata).next
			}
		}
	}
	return peers, err
}
