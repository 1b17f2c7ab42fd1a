package rocketmq

// RocketMQ cannot remove a message from a topic. So when an operator replays or discards one, or a drain takes it, the
// driver records that as a tombstone: a JSON message in a companion topic with one queue, on the same broker.
// Holdfast's readers skip the messages that have one. A tombstone is newer than its message, so it never expires first.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// tombstone says that a message was removed.
type tombstone struct {
	// Physical is the message's position in the broker's log. It is never reused, even if the topic is deleted and
	// recreated.
	Physical int64 `json:"physical"`
	Queue    int   `json:"queue"` // which of the topic's numbered message queues has it

	// Next, if set, is the offset after the message, and makes the tombstone a floor: all earlier messages of the queue
	// were removed, too.
	Next int64 `json:"next,omitempty"`
}

func tombstoneFor(m *record) tombstone { return tombstone{Physical: m.physical, Queue: m.queue} }

// floorAt returns the tombstone that covers m and all earlier messages of its queue.
func floorAt(m *record) tombstone {
	return tombstone{Physical: m.physical, Queue: m.queue, Next: m.offset + 1}
}

// higherFloor is the later one of two floors of a queue. It compares positions in the log, since offsets begin anew in
// a recreated topic. a may be the zero tombstone, for no floor.
func higherFloor(a, b tombstone) tombstone {
	if a.Next == 0 || b.Physical > a.Physical {
		return b
	}
	return a
}

// tombstoneLog holds the tombstones of one topic on one broker.
type tombstoneLog struct {
	node        *brokerNode
	topic       string             // the companion topic
	next        int64              // the offset of the first tombstone that has not been read
	topicExists bool               // the topic is known to exist
	removed     map[tombstone]bool // the tombstones of single messages
	floors      map[int]tombstone  // the highest floor of each queue
}

func newTombstoneLog(at *brokerNode, topic string) *tombstoneLog {
	return &tombstoneLog{node: at, topic: topic, removed: map[tombstone]bool{}, floors: map[int]tombstone{}}
}

func (k *tombstoneLog) add(stone tombstone) {
	if stone.Next == 0 { // not a floor
		k.removed[stone] = true
		return
	}
	k.floors[stone.Queue] = higherFloor(k.floors[stone.Queue], stone)
}

// has reports whether the log has read this tombstone, or a floor that covers it.
func (k *tombstoneLog) has(stone tombstone) bool {
	floor, hasFloor := k.floors[stone.Queue]
	covered := hasFloor && floor.Physical >= stone.Physical
	return k.removed[stone] || covered
}

// read adds the tombstones that were written since the last call, by any process. It skips messages that do not decode
// as one.
func (k *tombstoneLog) read(ctx context.Context) error {
	if !k.topicExists {
		_, err := k.node.conn.topicQueues(ctx, k.topic)
		if codeOf(err) == codeNoTopic {
			return nil // nothing was removed yet
		}
		if err != nil {
			return classify("read topic "+k.topic, err)
		}
		k.topicExists = true
	}
	end, err := k.node.conn.offset(ctx, reqMaxOffset, k.topic, 0) // 0 is the topic's only queue
	if err != nil {
		return classify("read topic "+k.topic, err)
	}
	span := offsetRange{node: k.node, topic: k.topic, from: k.next, to: end}
	_, err = span.each(ctx, func(m *record) (bool, error) {
		var stone tombstone
		if json.Unmarshal(m.body, &stone) == nil {
			k.add(stone)
		}
		return false, nil
	})
	if err == nil {
		k.next = max(k.next, end)
	}
	return err
}

// write stores a tombstone, and returns once readers can see it.
func (k *tombstoneLog) write(ctx context.Context, stone tombstone) error {
	return k.writeAll(ctx, []tombstone{stone})[0]
}

// writeAll is write for many, with a result for each.
func (k *tombstoneLog) writeAll(ctx context.Context, list []tombstone) (errs []error) {
	if !k.topicExists {
		if err := k.node.ensureTopic(ctx, k.topic); err != nil {
			return slices.Repeat([]error{err}, len(list))
		}
		k.topicExists = true
	}
	for chunk := range slices.Chunk(list, copyPublisherWindow) { // a broker refuses sends if too many wait at once
		errs = append(errs, sift.InParallel(chunk, func(stone tombstone) error { return k.publish(ctx, stone) })...)
	}
	// Wait until each stored tombstone can be read. One wait reads all that is new into k, so it usually covers the
	// later ones too. Once a wait has failed, those that are still unread get its error without another wait.
	var waitErr error
	for i, stone := range list {
		if errs[i] != nil || k.has(stone) {
			continue
		}
		if waitErr == nil {
			waitErr = k.awaitVisible(ctx, stone)
		}
		errs[i] = waitErr
	}
	return errs
}

// takeFrom moves the tombstones of later into k. later must have started reading where k ended.
func (k *tombstoneLog) takeFrom(later *tombstoneLog) {
	maps.Copy(k.removed, later.removed)
	clear(later.removed) // so that the next call need not copy them again; the floors are few, and stay
	for _, floor := range later.floors {
		k.add(floor)
	}
	k.next = later.next
	k.topicExists = later.topicExists
}

func (k *tombstoneLog) publish(ctx context.Context, stone tombstone) error {
	body, err := json.Marshal(stone)
	if err != nil {
		return err
	}
	if err := k.node.conn.publish(ctx, outgoing{body: body, born: time.Now().UnixMilli(), properties: properties{}}, k.topic, 0); err != nil {
		return fmt.Errorf("rocketmq: to mark a message as removed: %w", err)
	}
	return nil
}

// awaitVisible reads the log until it has stone. A broker confirms a message a moment before readers can see it.
func (k *tombstoneLog) awaitVisible(ctx context.Context, stone tombstone) error {
	ctx, cancel := context.WithTimeout(ctx, k.node.conn.callTimeout)
	defer cancel()
	for {
		if err := k.read(ctx); err != nil || k.has(stone) {
			return err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return errors.Join(broker.ErrUnknown, ctx.Err()) // the tombstone may yet appear
		}
	}
}

// count returns how many messages of a range have a tombstone of their own. The range must already start after its
// floor. Tombstones from before its first message are ignored: the broker has dropped their messages, or the floor
// covers them.
func (k *tombstoneLog) count(ctx context.Context, s *offsetRange) (n int, err error) {
	if len(k.removed) == 0 {
		return 0, nil
	}
	first, err := s.first(ctx)
	if first == nil || err != nil {
		return 0, err
	}
	for stone := range k.removed {
		if stone.Queue == s.queue && stone.Physical >= first.physical {
			n++
		}
	}
	return n, nil
}
