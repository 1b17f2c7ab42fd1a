package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Drain implements [broker.Drainer]. It reads a topic by offset, and removes a batch with one tombstone for each queue.
// Nothing hides a message meanwhile, so two drains may both hand it over.
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	p, err := parseQueueRef(queue)
	if err != nil {
		return err
	}
	if p.topic == "" {
		if _, err := b.ranges(ctx, p); err != nil {
			return err
		}
		return p.checkRemovable()
	}
	nodes, _, err := b.cluster.nodes(ctx, p.topic)
	if err != nil {
		return err
	}
	for _, at := range nodes {
		if err := at.ensureTopic(ctx, b.names.drainMarker(queue)); err != nil {
			return err
		}
	}
	return sift.Drain(ctx, &drainReader{broker: b, topic: p.topic}, most, keep)
}

// Drained implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (bool, error) {
	marked, err := b.nodesMarkedDrained(ctx, queue)
	return len(marked) > 0, err
}

// Undrain implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	marked, err := b.nodesMarkedDrained(ctx, queue)
	for _, at := range marked {
		topic := b.names.drainMarker(queue)
		if _, err := at.conn.invoke(ctx, command{code: reqDeleteTopic, fields: map[string]string{"topic": topic}}); err != nil {
			return classify("delete topic "+topic, err)
		}
	}
	return err
}

// nodesMarkedDrained are the brokers on which queue is marked as drained. It asks each of them, since name
// servers hear of a change later.
func (b *Broker) nodesMarkedDrained(ctx context.Context, queue string) (marked []*brokerNode, err error) {
	nodes, _, err := b.cluster.nodes(ctx, queue)
	if errors.Is(err, broker.ErrMissing) {
		return nil, nil
	}
	for _, at := range nodes {
		topic := b.names.drainMarker(queue)
		if _, err := at.conn.topicQueues(ctx, topic); err == nil {
			marked = append(marked, at)
		} else if codeOf(err) != codeNoTopic {
			return nil, classify("find topic "+topic, err)
		}
	}
	return marked, err
}

// drainReader implements [sift.Queue] for a topic.
type drainReader struct {
	broker      *Broker
	topic       string
	cursors     []*queueCursor
	tombstones  map[*conn]*tombstoneLog
	refreshedAt time.Time // for the topic's queues
}

// queueCursor is a drain's position in one queue of a topic. Its range begins at the first message not yet fetched.
type queueCursor struct {
	offsetRange
	tombstones *tombstoneLog
	last       tombstone // of the last message that was taken
	stale      bool      // the drain has waited, and the topic may have been made again meanwhile
}

type drainedMessage struct {
	*record
	cursor *queueCursor
}

// refreshQueues looks up the topic's queues. No batch may be pending, since reading restarts at the tombstones.
func (t *drainReader) refreshQueues(ctx context.Context) error {
	ranges, err := t.broker.topicRanges(ctx, t.topic)
	known := t.tombstones
	t.cursors, t.tombstones, t.refreshedAt = nil, map[*conn]*tombstoneLog{}, time.Now()
	for _, s := range ranges {
		c := s.node.conn
		t.tombstones[c] = cmp.Or(t.tombstones[c], known[c], newTombstoneLog(s.node, t.broker.names.tombstoneTopic(t.topic)))
		t.cursors = append(t.cursors, &queueCursor{offsetRange: s, tombstones: t.tombstones[c], stale: true})
	}
	return err
}

func (t *drainReader) Fetch(ctx context.Context, room broker.Batch, idle bool) ([]drainedMessage, error) {
	if idle && time.Since(t.refreshedAt) >= sift.LongPoll {
		if err := t.refreshQueues(ctx); err != nil {
			return nil, err
		}
	}
	for range t.cursors {
		r := t.cursors[0]
		t.cursors = append(t.cursors[1:], r) // a busy queue must not starve the others
		if list, err := r.fetch(ctx, room.Messages); len(list) > 0 || err != nil {
			return list, classify("read topic "+t.topic, err)
		}
	}
	if idle {
		t.await(ctx, room.Wait)
	}
	return nil, nil
}

// await returns when any queue has a new message, or a fault that the next pull will meet.
func (t *drainReader) await(ctx context.Context, wait time.Duration) {
	woken := make(chan struct{}, len(t.cursors))
	for _, r := range t.cursors {
		r.stale = true
		r.node.conn.invokeAsync(pullRequest(r.topic, r.queue, r.from, 1, wait), wait, func(*command, error) { woken <- struct{}{} })
	}
	select {
	case <-woken:
	case <-time.After(wait):
	case <-ctx.Done():
	}
}

// fetch returns up to n further messages that nobody has removed.
func (r *queueCursor) fetch(ctx context.Context, n int) (list []drainedMessage, err error) {
	if err := r.resume(ctx); err != nil {
		return nil, err
	}
	for len(list) == 0 {
		got, next, err := r.node.conn.pull(ctx, r.topic, r.queue, r.from, min(n, maxPullBatch))
		if err != nil || next <= r.from {
			return nil, err
		}
		r.from = next
		for i := range got {
			r.last = floorAt(&got[i])
			if !r.tombstones.removed[tombstoneFor(&got[i])] {
				list = append(list, drainedMessage{&got[i], r})
			}
		}
	}
	return list, nil
}

// resume continues after what this drain has taken or another one has removed.
func (r *queueCursor) resume(ctx context.Context) (err error) {
	if !r.stale {
		return nil
	}
	if err := r.tombstones.read(ctx); err != nil {
		return err
	}
	if r.from, err = r.node.conn.offset(ctx, reqMinOffset, r.topic, r.queue); err != nil {
		return err
	}
	r.stale = false
	return r.skip(ctx, higherFloor(r.last, r.tombstones.floors[r.queue]))
}

func (t *drainReader) Read(_ context.Context, m drainedMessage) (*broker.Stored, error) {
	s := t.broker.names.toStored(t.topic, queueRef{topic: t.topic}, m.record)
	// nothing counts a read
	s.Ref = fmt.Sprint(m.cursor.node.name, "-", m.physical, "-", m.storedAt)
	s.Redelivered = true
	s.Native = nativeFields(m.record, s.Message, m.cursor.node)
	return s, nil
}

func (t *drainReader) Remove(ctx context.Context, list []drainedMessage) error {
	last := map[*queueCursor]*record{}
	for _, m := range list {
		last[m.cursor] = m.record
	}
	for _, r := range t.cursors {
		r.stale = true
	}
	for r, m := range last {
		if err := r.tombstones.write(ctx, floorAt(m)); err != nil {
			return err
		}
	}
	return nil
}

func (*drainReader) Close([]drainedMessage) {}
