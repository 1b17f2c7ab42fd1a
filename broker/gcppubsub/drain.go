package gcppubsub

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/sift"
)

// labelDrained marks a subscription as drained.
const labelDrained = label + "-drained"

// Drain implements [broker.Drainer]. It renews the leases of a batch for as long as keep takes.
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	c, sub, err := b.subscriptionOf(ctx, queue)
	if err != nil {
		return err
	}
	switch kind, err := b.kindOf(ctx, c, sub); {
	case err != nil:
		return err
	case kind != "" && kind != kindParked:
		return unsupported("to drain %s: Holdfast takes its messages out by itself", queue)
	}
	if err := c.setDrained(ctx, sub, true); err != nil {
		return err
	}
	return sift.Drain(ctx, b.newDrainReader(c, queue), most, keep)
}

// Drained implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (bool, error) {
	_, sub, err := b.subscriptionOf(ctx, queue)
	if errors.Is(err, broker.ErrMissing) {
		return false, nil
	}
	return isDrained(sub), err
}

// Undrain implements [broker.Drainer].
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

func isDrained(sub *pubsubpb.Subscription) bool { return sub.GetLabels()[labelDrained] != "" }

func (c *conn) setDrained(ctx context.Context, sub *pubsubpb.Subscription, on bool) error {
	if isDrained(sub) == on {
		return nil
	}
	labels := map[string]string{}
	maps.Copy(labels, sub.GetLabels())
	if delete(labels, labelDrained); on {
		labels[labelDrained] = "true"
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	_, err := c.subs.UpdateSubscription(ctx, &pubsubpb.UpdateSubscriptionRequest{
		Subscription: &pubsubpb.Subscription{Name: sub.GetName(), Labels: labels}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"labels"}},
	}, noRetry)
	return classify("change label "+labelDrained+" of "+sub.GetName(), "pubsub.subscriptions.update", err)
}

// drainReader implements [sift.Queue].
type drainReader struct {
	storedReader
	subscriptions []scannedSubscription
	refreshedAt   time.Time                  // a -back subscription appears when a message is given back
	leased        map[string]*leasedMessages // by subscription
}

type drainedMessage struct {
	*pubsubpb.ReceivedMessage
	at scannedSubscription
}

func (b *Broker) newDrainReader(c *conn, queue string) *drainReader {
	return &drainReader{storedReader: storedReader{broker: b, conn: c, queue: queue}, leased: map[string]*leasedMessages{}}
}

func (t *drainReader) Fetch(ctx context.Context, room broker.Batch, idle bool) (list []drainedMessage, err error) {
	if err := t.conn.closeReason(); err != nil {
		return nil, err
	}
	if time.Since(t.refreshedAt) >= sift.LongPoll {
		if t.source, t.subscriptions, err = t.broker.scannedSubscriptions(ctx, t.conn, t.queue); err != nil {
			return nil, err
		}
		t.refreshedAt, t.backSources = time.Now(), map[string]string{}
	}
	for i, at := range t.subscriptions {
		var wait time.Duration // a pull that is cut off after a moment may hide messages for a lease
		if idle && i == len(t.subscriptions)-1 {
			wait = room.Wait
		}
		if list, err = t.pull(ctx, at, min(room.Messages, maxPullBatch), wait); len(list) > 0 || err != nil {
			break
		}
	}
	return list, err
}

func (t *drainReader) pull(ctx context.Context, at scannedSubscription, n int, wait time.Duration) (list []drainedMessage, err error) {
	bounded, cancel := context.WithTimeout(ctx, wait+t.conn.callTimeout)
	defer cancel()
	got, err := t.conn.pullWithin(bounded, at.path, n, wait)
	if t.leased[at.path] == nil {
		t.leased[at.path] = t.conn.newLeasedMessages(ctx, at.path, 0, false)
	}
	got = t.leased[at.path].add(got, time.Now())
	slices.SortStableFunc(got, byPublishTime)
	for _, m := range got {
		list = append(list, drainedMessage{m, at})
	}
	return list, classify("drain "+at.path, "pubsub.subscriptions.consume", err)
}

func (t *drainReader) Read(ctx context.Context, m drainedMessage) (*broker.Stored, error) {
	p, err := t.unfold(ctx, m.at, m.GetMessage())
	if err != nil {
		return nil, err
	}
	s := t.toStored(m.at, p)
	delete(s.Message.Headers, clientPrefix+"deliveryattempt")
	// An id is unique only within its topic. Without a dead-letter policy, nothing counts deliveries.
	s.Ref = p.GetMessageId() + "@" + p.GetPublishTime().AsTime().Format(time.RFC3339Nano)
	s.Redelivered, s.Native = m.GetDeliveryAttempt() != 1, nativeFields(p, s.Message, m.at)
	return s, nil
}

func (t *drainReader) Remove(_ context.Context, list []drainedMessage) error {
	byPath := map[string][]*pubsubpb.ReceivedMessage{}
	for _, m := range list {
		byPath[m.at.path] = append(byPath[m.at.path], m.ReceivedMessage)
	}
	for path, list := range byPath {
		if _, err := t.leased[path].remove(list); err != nil && !isPermanent(err) {
			return err
		}
		t.leased[path].forget(list) // also those whose lease was over
	}
	return nil
}

func (t *drainReader) Close([]drainedMessage) {
	for _, g := range t.leased {
		g.releaseAll()
	}
}
