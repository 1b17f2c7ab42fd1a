package rocketmq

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

// RocketMQ cannot remove a message from a topic. Tombstones in a companion topic on the same broker record removals. A
// tombstone is confirmed like any message. It is newer than its message, so it never expires first.

// tombstone says that a message was removed.
type tombstone struct {
	// Physical is the message's position in the broker's log. It is never reused, even if the topic is deleted and
	// recreated.
	Physical int64 `json:"physical"`
	Queue    int   `json:"queue"`

	// Next, if set, is the offset after the message, and makes the tombstone a floor: all earlier messages of the queue
	// were removed, too.
	Next int64 `json:"next,omitempty"`
}

func tombstoneFor(m *record) tombstone { return tombstone{Physical: m.physical, Queue: m.queue} }

// floorAt is the floor that ends with m.
func floorAt(m *record) tombstone { return tombstone{m.physical, m.queue, m.offset + 1} }

// higherFloor is the higher one of two floors. The zero tombstone is below all.
func higherFloor(a, b tombstone) tombstone {
	if a.Next == 0 || b.Physical > a.Physical {
		return b
	}
	return a
}

// tombstoneLog holds the tombstones of one topic on one broker.
type tombstoneLog struct {
	node        *brokerNode
	topic       string
	next        int64 // the first that was not read
	topicExists bool  // the topic is known to exist
	removed     map[tombstone]bool
	floors      map[int]tombstone // the highest of each queue
}

func newTombstoneLog(at *brokerNode, topic string) *tombstoneLog {
	return &tombstoneLog{node: at, topic: topic, removed: map[tombstone]bool{}, floors: map[int]tombstone{}}
}

func (k *tombstoneLog) add(made tombstone) {
	if made.Next == 0 {
		k.removed[made] = true
		return
	}
	k.floors[made.Queue] = higherFloor(k.floors[made.Queue], made)
}

func (k *tombstoneLog) has(made tombstone) bool {
	floor, there := k.floors[made.Queue]
	return k.removed[made] || there && floor.Physical >= made.Physical
}

// read reads new tombstones.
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
	end, err := k.node.conn.offset(ctx, reqMaxOffset, k.topic, 0)
	if err != nil {
		return classify("read topic "+k.topic, err)
	}
	run := offsetRange{node: k.node, topic: k.topic, from: k.next, to: end}
	_, err = run.each(ctx, func(m *record) (bool, error) {
		var made tombstone
		if json.Unmarshal(m.body, &made) == nil {
			k.add(made)
		}
		return false, nil
	})
	if err == nil {
		k.next = max(k.next, end)
	}
	return err
}

// write stores a tombstone, and returns once readers can see it.
func (k *tombstoneLog) write(ctx context.Context, made tombstone) error {
	return k.writeAll(ctx, []tombstone{made})[0]
}

// writeAll is write for many, with a result for each.
func (k *tombstoneLog) writeAll(ctx context.Context, list []tombstone) (errs []error) {
	if !k.topicExists {
		if err := k.node.ensureTopic(ctx, k.topic); err != nil {
			return slices.Repeat([]error{err}, len(list))
		}
		k.topicExists = true
	}
	for some := range slices.Chunk(list, courierWindow) {
		errs = append(errs, sift.InParallel(some, func(made tombstone) error { return k.publish(ctx, made) })...)
	}
	var unread error
	for i, made := range list {
		if errs[i] != nil || k.has(made) {
			continue
		}
		if unread == nil {
			unread = k.awaitVisible(ctx, made)
		}
		errs[i] = unread
	}
	return errs
}

// takeFrom moves the tombstones of a log that has read on from where k ended. Some may be another process's.
func (k *tombstoneLog) takeFrom(later *tombstoneLog) {
	maps.Copy(k.removed, later.removed)
	clear(later.removed)
	for _, floor := range later.floors {
		k.add(floor)
	}
	k.next = later.next
	k.topicExists = later.topicExists
}

func (k *tombstoneLog) publish(ctx context.Context, made tombstone) error {
	body, err := json.Marshal(made)
	if err != nil {
		return err
	}
	if err := k.node.conn.publish(ctx, outgoing{body: body, born: time.Now().UnixMilli(), properties: properties{}}, k.topic, 0); err != nil {
		return fmt.Errorf("rocketmq: to mark a message as removed: %w", err)
	}
	return nil
}

// awaitVisible waits for a tombstone: a broker shows what it has stored a moment later.
func (k *tombstoneLog) awaitVisible(ctx context.Context, made tombstone) error {
	ctx, cancel := context.WithTimeout(ctx, k.node.conn.callTimeout)
	defer cancel()
	for {
		if err := k.read(ctx); err != nil || k.has(made) {
			return err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return errors.Join(broker.ErrUnknown, ctx.Err())
		}
	}
}

// count returns how many messages of a range have a tombstone. It ignores tombstones older than the first message: the
// broker has dropped their messages.
func (k *tombstoneLog) count(ctx context.Context, s *offsetRange) (n int, err error) {
	if len(k.removed) == 0 {
		return 0, nil
	}
	first, err := s.first(ctx)
	if first == nil || err != nil {
		return 0, err
	}
	for m := range k.removed {
		if m.Queue == s.queue && m.Physical >= first.physical {
			n++
		}
	}
	return n, nil
}
