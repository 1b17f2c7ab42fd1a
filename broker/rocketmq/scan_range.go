package rocketmq

import (
	"context"
)

// offsetRange is a run of messages in one queue of a topic.
type offsetRange struct {
	node     *brokerNode
	topic    string
	queue    int
	from, to int64
}

// ranges returns the ranges of messages that wait in a queue now.
func (b *Broker) ranges(ctx context.Context, p queueRef) ([]offsetRange, error) {
	switch {
	case p.held:
		return nil, unsupported("to browse held messages: they wait in the broker's timer, and come back by themselves")
	case p.topic != "":
		return b.topicRanges(ctx, p.topic)
	}
	return b.sourceRanges(ctx, p.source)
}

func (b *Broker) topicRanges(ctx context.Context, topic string) (list []offsetRange, err error) {
	nodes, _, err := b.cluster.nodes(ctx, topic)
	if err != nil {
		return nil, err
	}
	for _, at := range nodes {
		for queue := range at.queues {
			s := offsetRange{node: at, topic: topic, queue: queue}
			if s.from, err = at.conn.offset(ctx, reqMinOffset, topic, queue); err == nil {
				s.to, err = at.conn.offset(ctx, reqMaxOffset, topic, queue)
			}
			if err != nil {
				return nil, classify("count topic "+topic, err)
			}
			list = append(list, s)
		}
	}
	return list, nil
}

// sourceRanges returns the messages not yet delivered to the group. It excludes unsettled ones and those that wait for
// a retry.
func (b *Broker) sourceRanges(ctx context.Context, s source) (list []offsetRange, err error) {
	nodes, _, err := b.cluster.nodes(ctx, s.topic)
	if err != nil {
		return nil, err
	}
	for _, at := range nodes {
		if err := at.conn.findGroup(ctx, s.group); err != nil {
			return nil, classify("find consumer group "+s.group, err)
		}
		for _, topic := range []string{s.topic, s.retryTopicV1(), s.retryTopicV2()} {
			queues, err := at.conn.topicQueues(ctx, topic)
			if codeOf(err) == codeNoTopic && topic != s.topic {
				continue // nothing came back yet
			}
			if err != nil {
				return nil, classify("count topic "+topic, err)
			}
			for queue := range queues {
				run := offsetRange{node: at, topic: topic, queue: queue}
				if run.from, err = at.conn.committedOffset(ctx, s.group, topic, queue); err == nil {
					run.to, err = at.conn.offset(ctx, reqMaxOffset, topic, queue)
				}
				if err != nil {
					return nil, classify("count topic "+topic, err)
				}
				list = append(list, run)
			}
		}
	}
	return list, nil
}

// each calls do with each message of the range until do returns true or an error.
func (s *offsetRange) each(ctx context.Context, do func(*record) (over bool, err error)) (over bool, err error) {
	for offset := s.from; offset < s.to; {
		list, next, err := s.node.conn.pull(ctx, s.topic, s.queue, offset, maxPullBatch)
		if err != nil {
			return true, classify("read topic "+s.topic, err)
		}
		for i := range list {
			if list[i].offset >= s.to {
				return false, nil
			}
			if over, err := do(&list[i]); over || err != nil {
				return true, err
			}
		}
		if next <= offset {
			return false, nil // it ends sooner than it said
		}
		offset = next
	}
	return false, nil
}

// skip moves the start of the range past a floor. If the floor's message is not at its offset, the broker has dropped
// it or the topic was made again, and all messages are newer.
func (s *offsetRange) skip(ctx context.Context, floor tombstone) error {
	if floor.Next <= s.from {
		return nil
	}
	list, _, err := s.node.conn.pull(ctx, s.topic, s.queue, floor.Next-1, 1)
	if len(list) > 0 && list[0].physical == floor.Physical {
		s.from = floor.Next
	}
	return classify("read topic "+s.topic, err)
}

// first is the oldest message of the range, or nil.
func (s *offsetRange) first(ctx context.Context) (found *record, err error) {
	_, err = s.each(ctx, func(m *record) (bool, error) {
		found = m
		return true, nil
	})
	return found, err
}
