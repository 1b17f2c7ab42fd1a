package gcppubsub

// To drain a subscription is to move its failed messages into the failure store. A label on the subscription records
// that, so that Holdfast's commands know that its messages are in the store. Messages that return from the store to a
// dead-letter subscription wait in a second one, whose name ends in -back, because publishing to the dead-letter topic
// would reach any other subscription of it too. A drain reads both.

import (
	"context"
	"errors"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// labelDrained marks a subscription as drained.
const labelDrained = label + "-drained"

// Drain labels queue as drained, and passes its messages to keep in batches. It implements [broker.Drainer]. It extends
// the ack deadlines of a batch for as long as keep takes.
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	c, sub, err := b.subscriptionOf(ctx, queue)
	if err != nil {
		return err
	}
	switch kind, err := b.kindOf(ctx, c, sub); {
	case err != nil:
		return err
	case kind != "" && kind != kindParked:
		// kind is empty for an application's subscription. Of the driver's own, only in -parked do messages wait for a
		// person. Holdfast itself consumes the others.
		return unsupported("to store the messages of %s: Holdfast takes them out by itself", queue)
	}
	if err := c.setDrained(ctx, sub, true); err != nil {
		return err
	}
	return sift.Drain(ctx, b.newDrainReader(c, queue), most, keep)
}

// Drained reports whether queue has the label. It implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (bool, error) {
	c, sub, err := b.subscriptionOf(ctx, queue)
	if errors.Is(err, broker.ErrMissing) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return c.isDrained(ctx, sub)
}

// Undrain removes the label. It implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	c, sub, err := b.subscriptionOf(ctx, queue)
	if err == nil {
		err = c.setDrained(ctx, sub, false)
	}
	if errors.Is(err, broker.ErrMissing) {
		return nil
	}
	return err
}

func (b *Broker) subscriptionOf(ctx context.Context, queue string) (*conn, *pubsubpb.Subscription, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, nil, err
	}
	_, sub, err := b.findSubscription(ctx, c, queue)
	return c, sub, err
}

func (c *conn) isDrained(ctx context.Context, sub *pubsubpb.Subscription) (bool, error) {
	if c.isEmulator(ctx, sub.GetName()) { // it keeps no labels, so a topic is the marker
		marker, err := c.findTopic(ctx, drainMarker(sub))
		return marker != nil, err
	}
	return sub.GetLabels()[labelDrained] != "", nil
}

func (c *conn) setDrained(ctx context.Context, sub *pubsubpb.Subscription, on bool) error {
	if drained, err := c.isDrained(ctx, sub); err != nil || drained == on {
		return err
	}
	if c.isEmulator(ctx, sub.GetName()) {
		return c.setDrainMarker(ctx, sub, on)
	}
	labels := withLabel(sub, labelDrained, "true") // the update replaces all labels, so the others must be in it
	if !on {
		delete(labels, labelDrained)
	}
	return c.updateSubscription(ctx, "change label "+labelDrained, &pubsubpb.Subscription{Name: sub.GetName(), Labels: labels}, "labels")
}

// drainReader implements [sift.Queue].
type drainReader struct {
	*storedReader
	subscriptions []scannedSubscription                              // -back, if any, and the queue; the first is being read
	refreshedAt   time.Time                                          // of that list: a -back subscription can appear at any time
	leases        map[string]*sift.Leases[*pubsubpb.ReceivedMessage] // by subscription
}

type drainedMessage struct {
	leasedMessage
	at scannedSubscription // where it was pulled from
}

func (b *Broker) newDrainReader(c *conn, queue string) *drainReader {
	// The source is left empty, because the first Fetch looks it up.
	return &drainReader{storedReader: b.newStoredReader(c, queue, source{}), leases: map[string]*sift.Leases[*pubsubpb.ReceivedMessage]{}}
}

// Fetch pulls as many messages as the batch has room for. It reads the -back subscription until an idle pull is empty,
// and then the queue itself. It looks up both again, and starts over, once in each [sift.LongPoll]. idle says that the
// caller has no messages yet, so that the pull may wait.
func (t *drainReader) Fetch(ctx context.Context, room broker.Batch, idle bool) (list []drainedMessage, err error) {
	if err := t.conn.closeReason(); err != nil {
		return nil, err
	}
	if time.Since(t.refreshedAt) >= sift.LongPoll {
		if t.source, t.subscriptions, err = t.broker.scannedSubscriptions(ctx, t.conn, t.queue); err != nil {
			return nil, err
		}
		t.refreshedAt = time.Now()
		clear(t.subscriptionsByName) // the cached settings of the subscriptions from which dead letters have come
	}
	at := t.subscriptions[0]
	switch {
	case !idle:
		// The caller has a batch begun, and could wait only briefly. But a pull that is cancelled after a short wait
		// may hide messages until their ack deadline, so do not wait at all.
		room.Wait = 0
	case at.back:
		room.Wait = countWait // a short wait, since the queue itself is next
	}
	if t.leases[at.path] == nil {
		t.leases[at.path] = sift.NewLeases(leaseQueue{t.conn, at.path}, ownAckDeadline, maxPullBatch)
	}
	got, err := t.leases[at.path].Fetch(ctx, room, idle)
	if at.back && idle && len(got) == 0 { // go on to the queue itself
		t.subscriptions = t.subscriptions[1:]
	}
	for _, m := range got {
		list = append(list, drainedMessage{m, at})
	}
	return list, err
}

func (t *drainReader) Read(ctx context.Context, m drainedMessage) (*broker.Stored, error) {
	stored, err := t.read(ctx, m.at, m.Message)
	if err != nil {
		return nil, err
	}
	delete(stored.Message.Headers, attrDeliveryAttempt) // it describes this delivery, not the message
	// By Ref the store recognises a message that comes twice. An id is unique only within its topic, so Ref adds the
	// publish time.
	stored.Ref = m.ID + "@" + m.Sent.Format(time.RFC3339Nano)
	// Without a dead-letter policy the delivery attempt is 0, and any message may be a redelivery.
	stored.Redelivered = m.Message.GetDeliveryAttempt() != 1
	// What decoding has lost, such as the ordering key, and a later copy needs.
	stored.Native = nativeFields(m.Message.GetMessage(), stored.Message, m.at)
	return stored, nil
}

func (t *drainReader) Remove(ctx context.Context, list []drainedMessage) (err error) {
	byPath := map[string][]leasedMessage{}
	for _, m := range list {
		byPath[m.at.path] = append(byPath[m.at.path], m.leasedMessage)
	}
	for path, list := range byPath {
		err = errors.Join(err, t.leases[path].Remove(ctx, list))
	}
	return err
}

// Close releases the messages that were not removed. It ignores its list, because each of t.leases knows its own.
func (t *drainReader) Close([]drainedMessage) {
	for _, l := range t.leases {
		l.Close(nil)
	}
}
