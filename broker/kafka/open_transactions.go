package kafka

// A producer's open transaction hides its own records, and all later ones of the partition, from whoever reads only
// committed records. The driver's scans read that way, so a group may seem to have nothing left while records pile up.
// This section counts those records.

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// openTransaction is the oldest one of a partition.
type openTransaction struct {
	partitionID
	offset  int64 // of its first record
	blocked int64 // the offsets from there on that the group has not passed
}

// openTransactions returns those behind which records wait for a group. It returns none for a topic, and none
// for a share group, which by default reads uncommitted records.
func (l logReader) openTransactions(ctx context.Context, q *backlog) (all []openTransaction, err error) {
	if q.group == nil || q.group.isShareGroup() {
		return nil, nil
	}
	for _, topic := range q.group.topics {
		if !q.hasLogsOf(topic.name) {
			continue
		}
		found, err := l.openTransactionsIn(ctx, q.group, topic.name)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// hasLogsOf is false for a topic whose records a new consumer would skip.
func (q *backlog) hasLogsOf(topic string) bool {
	return slices.ContainsFunc(q.logs, func(p *partitionLog) bool { return p.topic == topic })
}

// openTransactionsIn asks for the ends first, and then for the readable ends. In the other order, records that arrive
// between the two answers would pass for a transaction.
func (l logReader) openTransactionsIn(ctx context.Context, group *sourceInfo, topic string) (all []openTransaction, err error) {
	ends, err := l.highWatermarks(ctx, topic)
	if err != nil {
		return nil, err
	}
	logs, err := l.list(ctx, topic)
	for _, p := range logs {
		firstBlocked := max(p.to, group.ledger(topic, p.partition).next) // a group may read uncommitted records
		if blocked := ends[p.partition] - firstBlocked; blocked > 0 {
			all = append(all, openTransaction{partitionID{topic, p.partition}, p.to, blocked})
		}
	}
	return all, err
}

// countBlocked returns how many records wait for a group behind open transactions.
func (l logReader) countBlocked(ctx context.Context, q *backlog) (n int, err error) {
	open, err := l.openTransactions(ctx, q)
	for _, t := range open {
		n += int(t.blocked)
	}
	return n, err
}

func (s *queueSurvey) examineTransactions(ctx context.Context, q *backlog) error {
	open, err := s.broker.logs.openTransactions(ctx, q)
	for _, t := range open {
		// A group that has passed the transaction's start reads uncommitted records, so nothing blocks it. It still has
		// records to read, which the driver's scans cannot see.
		if s.group.ledger(t.topic, t.index).next > t.offset {
			s.Unwatched = true
			continue
		}
		s.Blocked = append(s.Blocked, fmt.Sprintf("%s has %s behind an open transaction, which begins at offset %d",
			s.namePartition(t.partitionID), textfmt.Amount(t.blocked, "record"), t.offset))
	}
	return err
}
