package rocketmq

// A drain moves the messages of a topic into the failure store. RocketMQ cannot delete a message, so the drain records
// its progress as tombstones in a companion topic (see tombstones.go). It writes "floors": tombstones which say that a
// message and all before it in its message queue are removed.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Drain passes the messages of a topic in batches to the function keep, which stores them, and implements
// [broker.Drainer]. It first flags the topic as drained, by creating an empty marker topic. The flag tells other tools
// that the topic's messages are in a failure store. It reads by offset, which hides nothing from other readers, so two
// drains may both pass on the same message.
func (b *Broker) Drain(ctx context.Context, queue string, limits broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	ref, err := parseQueueRef(queue)
	if err != nil {
		return err
	}
	if ref.topic == "" {
		// queue is a TOPIC/GROUP, which cannot be drained, because other groups read the topic too. checkRemovable
		// returns that error. But if the queue is missing, report that first: ranges looks it up.
		if _, err := b.ranges(ctx, ref); err != nil {
			return err
		}
		return ref.checkRemovable()
	}
	nodes, _, err := b.cluster.nodes(ctx, ref.topic)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if err := node.ensureTopic(ctx, b.names.drainMarker(queue)); err != nil {
			return err
		}
	}
	return sift.Drain(ctx, &drainReader{broker: b, topic: ref.topic}, limits, keep)
}

// Drained reports whether a drain has flagged queue, and implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (bool, error) {
	marked, err := b.nodesMarkedDrained(ctx, queue)
	return len(marked) > 0, err
}

// Undrain removes that flag, and implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	marked, err := b.nodesMarkedDrained(ctx, queue)
	for _, at := range marked {
		topic := b.names.drainMarker(queue)
		if _, err := at.conn.invoke(ctx, command{code: reqDeleteTopic, fields: map[string]string{"topic": topic}}); err != nil {
			return classify("delete topic "+topic, err)
		}
	}
	return err // from nodesMarkedDrained
}

// nodesMarkedDrained returns the brokers that have the marker topic of queue. It asks each broker, because the name
// servers learn of a change late.
func (b *Broker) nodesMarkedDrained(ctx context.Context, queue string) (marked []*brokerNode, err error) {
	nodes, _, err := b.cluster.nodes(ctx, queue)
	if errors.Is(err, broker.ErrMissing) { // a topic that does not exist counts as not drained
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
	return marked, err // from cluster.nodes
}

// drainReader implements [sift.Queue] for a topic.
type drainReader struct {
	broker      *Broker
	topic       string
	cursors     []*queueCursor          // one for each message queue, in the order of their next turns
	tombstones  map[*conn]*tombstoneLog // by broker
	refreshedAt time.Time               // when refreshQueues last ran
}

// queueCursor is a drain's position in one message queue of a topic. Of its range, only the start (from) is used here:
// the offset of the first message that is not fetched yet.
type queueCursor struct {
	offsetRange
	tombstones *tombstoneLog
	last       tombstone // a floor at the last message that was fetched; it is not stored

	// stale makes the next fetch find its position again. While the drain waited or stored a batch, the topic may have
	// been recreated, or another drain may have removed messages.
	stale bool
}

type drainedMessage struct {
	*record
	cursor *queueCursor
}

// refreshQueues looks up the topic's message queues, and replaces the cursors. No batch may be pending (fetched, but
// not removed yet), because the new cursors start at the tombstones and would fetch it again.
func (t *drainReader) refreshQueues(ctx context.Context) error {
	ranges, err := t.broker.topicRanges(ctx, t.topic)
	previous := t.tombstones
	t.cursors = nil
	t.tombstones = map[*conn]*tombstoneLog{}
	t.refreshedAt = time.Now()
	for _, s := range ranges {
		c := s.node.conn
		// The queues of one broker share one log. Reusing the previous log saves reading its tombstones again.
		if t.tombstones[c] == nil {
			emptyLog := newTombstoneLog(s.node, t.broker.names.tombstoneTopic(t.topic))
			t.tombstones[c] = cmp.Or(previous[c], emptyLog)
		}
		t.cursors = append(t.cursors, &queueCursor{offsetRange: s, tombstones: t.tombstones[c], stale: true})
	}
	return err
}

// Fetch returns messages from the next message queue that has any. idle means that no batch is pending. Only then does
// it look for new queues, at most once per sift.LongPoll. And only then does it wait for a message, which the next call
// returns.
func (t *drainReader) Fetch(ctx context.Context, room broker.Batch, idle bool) ([]drainedMessage, error) {
	if idle && time.Since(t.refreshedAt) >= sift.LongPoll {
		if err := t.refreshQueues(ctx); err != nil {
			return nil, err
		}
	}
	for range t.cursors {
		cursor := t.cursors[0]
		t.cursors = append(t.cursors[1:], cursor) // a busy queue must not starve the others
		if list, err := cursor.fetch(ctx, room.Messages); len(list) > 0 || err != nil {
			return list, classify("read topic "+t.topic, err)
		}
	}
	if idle {
		t.await(ctx, room.Wait)
	}
	return nil, nil
}

// await waits until any queue has a new message, for up to wait. An error also ends the wait; if it lasts, the next
// pull meets it too. It marks all cursors as stale.
func (t *drainReader) await(ctx context.Context, wait time.Duration) {
	woken := make(chan struct{}, len(t.cursors)) // with room for all answers, since the others arrive after the return
	for _, cursor := range t.cursors {
		cursor.stale = true
		// A pull of one message, which the broker holds back until there is one. Its answer only serves as a signal.
		cursor.node.conn.invokeAsync(pullRequest(cursor.topic, cursor.queue, cursor.from, 1, wait), wait, func(*command, error) { woken <- struct{}{} })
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
		if err != nil || next <= r.from { // the offset does not advance at the end of the queue
			return nil, err
		}
		r.from = next
		for i := range got {
			r.last = floorAt(&got[i])
			if !r.tombstones.removed[tombstoneFor(&got[i])] { // an operator may have removed this single message
				list = append(list, drainedMessage{&got[i], r})
			}
		}
	}
	return list, nil
}

// resume moves a stale cursor to the oldest message that the broker has, and from there past the messages that this
// drain has fetched, or that any drain has removed. skip ignores a floor from before the topic was recreated.
func (r *queueCursor) resume(ctx context.Context) (err error) {
	if !r.stale {
		return nil
	}
	if err := r.tombstones.read(ctx); err != nil { // adds the new ones
		return err
	}
	if r.from, err = r.node.conn.offset(ctx, reqMinOffset, r.topic, r.queue); err != nil {
		return err
	}
	r.stale = false
	return r.skip(ctx, higherFloor(r.last, r.tombstones.floors[r.queue]))
}

// Read decodes a message for the store.
func (t *drainReader) Read(_ context.Context, m drainedMessage) (*broker.Stored, error) {
	s := t.broker.formats.Attach(t.broker.names.toStored(t.topic, queueRef{topic: t.topic}, m.record))
	// The Ref is the same each time that the message is read. physical is its position in the broker's log.
	s.Ref = fmt.Sprint(m.cursor.node.name, "-", m.physical, "-", m.storedAt)
	// The broker does not count reads by offset, so any message may have been read before.
	s.Redelivered = true
	s.Native = nativeFields(m.record, s.Message, m.cursor.node) // what is needed to restore it
	return s, nil
}

// Remove writes one floor for each message queue, at its last message in list. It marks all cursors as stale.
func (t *drainReader) Remove(ctx context.Context, list []drainedMessage) error {
	last := map[*queueCursor]*record{}
	for _, m := range list {
		last[m.cursor] = m.record
	}
	for _, cursor := range t.cursors {
		cursor.stale = true
	}
	for cursor, m := range last {
		if err := cursor.tombstones.write(ctx, floorAt(m)); err != nil {
			return err
		}
	}
	return nil
}

// Close has nothing to release, because reading by offset hides no message.
func (*drainReader) Close([]drainedMessage) {}
