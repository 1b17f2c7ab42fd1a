package rocketmq

// This file counts and scans messages for an operator, who may keep, copy or remove each one. A queue is a source
// (TOPIC/GROUP) or a plain topic, such as the one in which failed messages are parked. In a queueRef, topic is set only
// for a plain topic. RocketMQ spreads a topic over brokers (nodes), and there over "message queues". A range, or span,
// is the waiting messages of one message queue.
//
// RocketMQ cannot delete a message, so a removal is a tombstone in a companion topic, and readers here skip the
// messages that have one. A "floor" is a tombstone that also covers all earlier messages of its message queue.

import (
	"bytes"
	"cmp"
	"context"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Depth implements [broker.Sifter]. For a source it counts undelivered messages, and counts the group's clients as
// consumers.
func (b *Broker) Depth(ctx context.Context, queue string) (d broker.Depth, err error) {
	ref, err := parseQueueRef(queue)
	if err != nil {
		return broker.Depth{}, err
	}
	ranges, err := b.ranges(ctx, ref)
	if err != nil {
		return broker.Depth{}, err
	}
	d.ReadCost = readcost.Log
	logs := b.tombstoneLogsFor(ref)
	for i := range ranges {
		span := &ranges[i]
		log, err := logs.trim(ctx, span)
		if err != nil {
			return broker.Depth{}, err
		}
		removed, err := log.count(ctx, span)
		if err != nil {
			return broker.Depth{}, err
		}
		d.Messages += int(max(span.to-span.from, 0)) - removed
	}
	if ref.topic != "" {
		return d, nil
	}
	readers, err := b.describeReaders(ctx, ref.source)
	// A message for just this group, such as a replay, goes through its retry topics. Unless a push consumer is
	// connected, it goes to the one for clients that use the pop request, as Holdfast does. Other clients miss it
	// there.
	d.Detour = !readers.pushesNow()
	d.Consumers = len(readers.clients)
	d.Unread = readers.unread(ref.source) // a text if the group's clients would not get such a message
	return d, err                         // the count is valid even if the clients are unknown
}

// tombstoneLogs holds a topic's tombstones, by broker. A source has none: nothing is removed from it.
type tombstoneLogs struct {
	topic  string // the companion topic; empty for a source
	byNode map[*brokerNode]*tombstoneLog
}

func (b *Broker) tombstoneLogsFor(ref queueRef) *tombstoneLogs {
	logs := &tombstoneLogs{byNode: map[*brokerNode]*tombstoneLog{}}
	if ref.topic != "" {
		logs.topic = b.names.tombstoneTopic(ref.topic)
	}
	return logs
}

// trim advances span.from past the floor of its message queue, and returns the tombstones on its broker.
func (p *tombstoneLogs) trim(ctx context.Context, span *offsetRange) (*tombstoneLog, error) {
	log, err := p.forNode(ctx, span.node)
	if err != nil {
		return nil, err
	}
	return log, span.skip(ctx, log.floors[span.queue])
}

// forNode returns the tombstones on a broker, read on the first call.
func (p *tombstoneLogs) forNode(ctx context.Context, node *brokerNode) (*tombstoneLog, error) {
	if log := p.byNode[node]; log != nil {
		return log, nil
	}
	log := newTombstoneLog(node, p.topic)
	p.byNode[node] = log
	if p.topic == "" {
		return log, nil
	}
	return log, log.read(ctx)
}

// Sift scans a queue, and implements [broker.Sifter]. Browsing changes nothing and does not count as a delivery:
// messages are read by their offset, not consumed. Nothing can be removed from a source, which others read too.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	ref, err := parseQueueRef(queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	ranges, err := b.ranges(ctx, ref)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &scanRun{broker: b, queue: queue, ref: ref, Run: sift.Run{Options: opts, Pick: pick}, tombstones: b.tombstoneLogsFor(ref), targets: targetCache{}}
	for i := range ranges {
		if over, err := s.scan(ctx, &ranges[i]); over || err != nil {
			return s.Sum, err
		}
	}
	return s.Sum, nil
}

// scanRun holds the state of one scan.
type scanRun struct {
	sift.Run
	broker     *Broker
	queue      string
	ref        queueRef
	tombstones *tombstoneLogs
	targets    targetCache // the destinations of copies that were looked up lately
	mu         sync.Mutex  // guards the tombstoneLog of the current range; see scan
}

// scan visits each message of a range, and reports whether the scan is over.
func (s *scanRun) scan(ctx context.Context, span *offsetRange) (over bool, err error) {
	log, err := s.tombstones.trim(ctx, span)
	if err != nil {
		return true, err
	}
	// The mover carries out the operator's actions. It removes the originals with the function below, in another
	// goroutine. Writing tombstones also reads them back into a log, so the mover gets one of its own, written, which
	// continues where log ends. After each batch, written is merged into log under the lock.
	written := newTombstoneLog(log.node, log.topic)
	written.next = log.next
	written.topicExists = log.topicExists
	mover := sift.NewMover(ctx, &s.Run, s.MaxCopied(), func(ctx context.Context, list []scannedMessage) []error {
		made := make([]tombstone, len(list))
		for i, h := range list {
			made[i] = tombstoneFor(h.raw)
		}
		errs := written.writeAll(ctx, made)
		s.mu.Lock()
		defer s.mu.Unlock()
		log.takeFrom(written)
		return errs
	})
	over, err = span.each(ctx, func(m *record) (bool, error) {
		s.mu.Lock()
		removed := log.removed[tombstoneFor(m)]
		s.mu.Unlock()
		if removed {
			return false, nil
		}
		stored := s.broker.formats.Attach(s.broker.names.toStored(s.queue, s.ref, m))
		if s.Options.Native { // the caller will store the message elsewhere, and needs RocketMQ's fields to restore it
			stored.Native = nativeFields(m, stored.Message, log.node)
		}
		over := mover.Visit(ctx, stored, scannedMessage{scanRun: s, node: log.node, raw: m, stored: stored})
		return over, nil
	})
	return over, mover.Finish(err)
}

// toStored converts a message to the form that an operator sees. It trusts the failure headers ([broker.Capture]) in
// full only in a parked topic, to which only Holdfast writes.
func (n names) toStored(queue string, ref queueRef, m *record) *broker.Stored {
	out := m.decode()
	const anySource = "" // accepts failure headers that were written for any queue
	capture, err := m.properties.readCapture(anySource)
	out.Origin = m.origin(ref.source)
	if ref.topic != "" {
		out.Origin.Queue = "" // a plain topic does not show which group has failed
	}
	// The exception is a group's dead-letter topic: it is named after the group, and a message there names its topic.
	deadReason := deadLetterReason(m.topic) // empty for any other topic
	if from := m.deadLetterSource(capture); deadReason != "" && from.topic != "" {
		out.Origin.Exchange = from.topic
		if validName(from.topic) { // it comes from the message, and so can be any text
			out.Origin.Queue = from.String()
		}
	}
	if capture != nil && n.isParkedTopic(m.topic) {
		out.Origin = capture.Origin
	} else {
		// Any producer may have forged them, so keep only what is safe to use. nil stays nil.
		capture = capture.Spent(out.Origin)
	}
	if capture != nil {
		out.Attempt = capture.Attempt
		out.Lap = capture.Lap // how often it was held, that is, set aside for a long wait
	}
	return &broker.Stored{Message: &out, Queue: queue, Capture: capture, CaptureErr: err, DeadLettered: deadReason}
}

// scannedMessage implements [sift.Message].
type scannedMessage struct {
	*scanRun
	node   *brokerNode
	raw    *record
	stored *broker.Stored
}

// CheckRemoval returns an error if no message can be removed from queue. It keeps the preview of a replay or a discard
// from promising what the driver would refuse.
func (*Broker) CheckRemoval(_ context.Context, queue string) error {
	ref, err := parseQueueRef(queue)
	if err != nil {
		return err
	}
	return ref.checkRemovable()
}

func (p queueRef) checkRemovable() error {
	if p.topic == "" {
		return unsupported("to remove a message from topic %s, which others read too: consume it", p.source.topic)
	}
	return nil
}

// Begin sends the copy that a asks for. A broker stores parallel requests in any order. So to keep the order of the
// copies, Begin waits for the confirmation itself, and confirm is nil.
func (h scannedMessage) Begin(ctx context.Context, a broker.Action) (confirm func() error, err error) {
	if a.Verb == broker.VerbReply {
		return nil, unsupported("a reply")
	}
	if err := h.ref.checkRemovable(); err != nil { // every action ends with the removal of the original
		return nil, err
	}
	if a.Verb == broker.VerbDrop { // it needs no copy
		return nil, nil
	}
	to, err := h.targets.resolveTarget(ctx, h.broker, h.node.name, a.Target)
	if err != nil {
		return nil, err
	}
	return nil, to.publish(ctx, h.broker.names.copyForAction(h.raw, h.stored, a))
}

// copyForAction makes the copy that an action asks for. A fresh copy starts again, and keeps only the history of its
// failures. Any other copy keeps its failure headers, as far as toStored has trusted them.
func (n names) copyForAction(m *record, stored *broker.Stored, a broker.Action) outgoing {
	var out outgoing
	switch {
	case a.Fresh:
		out = copyRecord(m, exceptFailureHeaders(stored.Message)) // neither Holdfast's nor other libraries'
		stored.History(a.Target).Each(out.properties.set)
		if out.properties.size() > maxProperties-sizeMargin {
			// There is no room, so drop the history rather than the message's own properties.
			out = copyRecord(m, exceptFailureHeaders(stored.Message))
		}
		// Some libraries record the failure in the body. FreshBody takes that out, and its result is not compressed.
		if body := stored.FreshBody(); !bytes.Equal(body, stored.Message.Body) {
			out.body = body
			out.sysFlag = out.sysFlag &^ (flagCompressed | flagCompression)
		}
	case n.isParkedTopic(m.topic):
		out = copyRecord(m, allHeaders)
	default: // moving a message by hand must not make its failure headers trusted, so copy only their safe part
		out = copyRecord(m, exceptCapture)
		if stored.Capture != nil {
			stored.Capture.Each(out.properties.set)
		}
	}
	for name, v := range a.Stamp { // extra headers, such as the id of the replay
		out.properties.set(name, v)
	}
	// RocketMQ's counterpart of a routing key is the tag. A copy for one queue keeps its tag, and gets the key in a
	// property that Holdfast shows in its place. A copy for a whole topic gets the key as its tag, by which groups
	// filter.
	if a.Target.Queue != "" {
		out.setOriginKey(cmp.Or(a.Target.Key, stored.Message.Origin.Key))
	} else if a.Target.Key != "" {
		out.properties.set(propertyTags, a.Target.Key)
	}
	return out
}
