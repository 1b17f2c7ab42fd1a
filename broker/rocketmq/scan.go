package rocketmq

import (
	"bytes"
	"cmp"
	"context"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Depth implements [broker.Sifter]. For a source it counts undelivered messages, and counts the group's clients as
// consumers.
func (b *Broker) Depth(ctx context.Context, queue string) (d broker.Depth, err error) {
	p, err := parseQueueRef(queue)
	if err != nil {
		return broker.Depth{}, err
	}
	ranges, err := b.ranges(ctx, p)
	if err != nil {
		return broker.Depth{}, err
	}
	all := b.tombstoneLogsFor(p)
	for i := range ranges {
		run := &ranges[i]
		k, err := all.trim(ctx, run)
		if err != nil {
			return broker.Depth{}, err
		}
		gone, err := k.count(ctx, run)
		if err != nil {
			return broker.Depth{}, err
		}
		d.Messages += int(max(run.to-run.from, 0)) - gone
	}
	if p.topic != "" {
		return d, nil
	}
	readers, err := b.describeReaders(ctx, p.source)
	d.Detour = !readers.pushesNow()
	d.Consumers = len(readers.clients)
	d.Unread = readers.unread(p.source)
	return d, err
}

// tombstoneLogs holds a topic's tombstones, by broker. A source has none: nothing is removed from it.
type tombstoneLogs struct {
	topic  string
	byNode map[*brokerNode]*tombstoneLog
}

func (b *Broker) tombstoneLogsFor(p queueRef) *tombstoneLogs {
	m := &tombstoneLogs{byNode: map[*brokerNode]*tombstoneLog{}}
	if p.topic != "" {
		m.topic = b.names.tombstoneTopic(p.topic)
	}
	return m
}

// trim moves the start of a range past what was drained, and returns the tombstones on its broker.
func (p *tombstoneLogs) trim(ctx context.Context, run *offsetRange) (*tombstoneLog, error) {
	k, err := p.forNode(ctx, run.node)
	if err != nil {
		return nil, err
	}
	return k, run.skip(ctx, k.floors[run.queue])
}

// forNode returns the tombstones on a broker, read on the first call.
func (p *tombstoneLogs) forNode(ctx context.Context, at *brokerNode) (*tombstoneLog, error) {
	if k := p.byNode[at]; k != nil {
		return k, nil
	}
	k := newTombstoneLog(at, p.topic)
	p.byNode[at] = k
	if p.topic == "" {
		return k, nil
	}
	return k, k.read(ctx)
}

// Sift scans a queue, and implements [broker.Sifter]. Browsing changes nothing and does not count as a delivery:
// messages are read by their offset, not consumed. Nothing can be removed from a source, which others read too.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	p, err := parseQueueRef(queue)
	if err != nil {
		return broker.Sifted{}, err
	}
	ranges, err := b.ranges(ctx, p)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &scanRun{broker: b, queue: queue, ref: p, Run: sift.Run{Options: opts, Pick: pick}, tombstones: b.tombstoneLogsFor(p), targets: targetCache{}}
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
	targets    targetCache
	mu         sync.Mutex // guards the tombstones of the current range
}

// scan visits each message of a range, and reports whether the scan is over.
func (s *scanRun) scan(ctx context.Context, run *offsetRange) (over bool, err error) {
	k, err := s.tombstones.trim(ctx, run)
	if err != nil {
		return true, err
	}
	// The mover removes beside the scan, so it needs a log of its own.
	written := newTombstoneLog(k.node, k.topic)
	written.next = k.next
	written.topicExists = k.topicExists
	mover := sift.NewMover(ctx, &s.Run, s.MaxCopied(), func(ctx context.Context, list []scannedMessage) []error {
		made := make([]tombstone, len(list))
		for i, h := range list {
			made[i] = tombstoneFor(h.raw)
		}
		errs := written.writeAll(ctx, made)
		s.mu.Lock()
		defer s.mu.Unlock()
		k.takeFrom(written)
		return errs
	})
	over, err = run.each(ctx, func(m *record) (bool, error) {
		s.mu.Lock()
		removed := k.removed[tombstoneFor(m)]
		s.mu.Unlock()
		if removed {
			return false, nil
		}
		stored := s.broker.names.toStored(s.queue, s.ref, m)
		if s.Options.Native {
			stored.Native = nativeFields(m, stored.Message, k.node)
		}
		return mover.Visit(ctx, stored, scannedMessage{s, k.node, m, stored}), nil
	})
	return over, mover.Finish(err)
}

// toStored converts a message to the form that an operator sees.
func (n names) toStored(queue string, p queueRef, m *record) *broker.Stored {
	out := m.decode()
	c, err := m.properties.readCapture("")
	out.Origin = m.origin(p.source)
	if p.topic != "" {
		out.Origin.Queue = ""
	}
	dead := deadLetterReason(m.topic)
	if from := m.deadLetterSource(c); dead != "" && from.topic != "" {
		out.Origin.Exchange = from.topic
		if validName(from.topic) {
			out.Origin.Queue = from.String()
		}
	}
	if c != nil && n.isParkedTopic(m.topic) {
		out.Origin = c.Origin
	} else {
		c = c.Spent(out.Origin) // anybody may send there
	}
	if c != nil {
		out.Attempt = c.Attempt
		out.Lap = c.Lap
	}
	return &broker.Stored{Message: &out, Queue: queue, Capture: c, CaptureErr: err, DeadLettered: dead}
}

// scannedMessage implements [sift.Message].
type scannedMessage struct {
	*scanRun
	node   *brokerNode
	raw    *record
	stored *broker.Stored
}

// CheckRemoval is for Holdfast's own check before a move.
func (*Broker) CheckRemoval(_ context.Context, queue string) error {
	p, err := parseQueueRef(queue)
	if err != nil {
		return err
	}
	return p.checkRemovable()
}

func (p queueRef) checkRemovable() error {
	if p.topic == "" {
		return unsupported("to remove a message from topic %s, which others read too: consume it", p.source.topic)
	}
	return nil
}

// Begin waits for each copy, because a broker stores the requests of a connection in any order.
func (h scannedMessage) Begin(ctx context.Context, a broker.Action) (confirm func() error, err error) {
	if a.Verb == broker.VerbReply {
		return nil, unsupported("a reply")
	}
	if err := h.ref.checkRemovable(); err != nil || a.Verb == broker.VerbDrop {
		return nil, err
	}
	to, err := h.targets.resolveTarget(ctx, h.broker, h.node.name, a.Target)
	if err != nil {
		return nil, err
	}
	return nil, to.publish(ctx, h.broker.names.copyForAction(h.raw, h.stored, a))
}

// copyForAction makes the copy that an action asks for.
func (n names) copyForAction(m *record, stored *broker.Stored, a broker.Action) outgoing {
	want := allHeaders
	if a.Fresh {
		want = exceptFailureHeaders
	}
	out := copyRecord(m, want)
	if !a.Fresh && !n.isParkedTopic(m.topic) { // moving a message by hand does not make its failure headers trusted
		out = copyRecord(m, exceptCapture)
		if stored.Capture != nil {
			stored.Capture.Each(out.properties.set)
		}
	}
	if a.Fresh {
		stored.History(a.Target).Each(out.properties.set)
		if out.properties.size() > maxProperties-sizeMargin {
			out = copyRecord(m, want) // matching the original matters more
		}
		if body := stored.FreshBody(); !bytes.Equal(body, stored.Message.Body) {
			out.body = body
			out.sysFlag = out.sysFlag &^ (flagCompressed | flagCompression)
		}
	}
	for name, v := range a.Stamp {
		out.properties.set(name, v)
	}
	if a.Target.Queue != "" {
		out.setOriginKey(cmp.Or(a.Target.Key, stored.Message.Origin.Key))
	} else if a.Target.Key != "" {
		out.properties.set(propertyTags, a.Target.Key)
	}
	return out
}
