package gcppubsub

// A subscription's transforms change each message before its delivery, for example to remove personal data. A replay
// through -back does not pass them. That is right for a message that a consumer has received before, so -back must not
// get the transforms too. But Pub/Sub dead-letters a message as it was published. This file finds the copies that would
// reach a handler untransformed, so that the check before a replay can ask the operator.

import (
	"context"
	"slices"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// InspectMessages returns a function that fills in the facts about each message of one replay. It is for Holdfast's own
// check.
func (b *Broker) InspectMessages() queues.InspectFunc {
	skips := map[string]bool{} // by subscription: whether a copy for it skips a transform
	return func(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) (err error) {
		src, invalid := b.names.source(to.Queue)
		// A copy for a topic passes the transforms of each subscription. Publishing reports an invalid name.
		if to.Queue == "" || invalid != nil || !b.isUntransformed(m, src) {
			return nil
		}
		skipsOne, known := skips[src.path]
		if !known {
			if skipsOne, err = b.skipsTransform(ctx, src); err != nil {
				return err
			}
			skips[src.path] = skipsOne
		}
		facts.Untransformed = skipsOne
		return nil
	}
}

// isUntransformed reports whether m is a failed message that has not passed the transforms of src.
func (b *Broker) isUntransformed(m *broker.Stored, src source) bool {
	if parked := m.Capture != nil && m.Capture.Reason != ""; parked {
		return b.names.shortSubscription(m.Message.Origin.Queue) != src.queue
	}
	failedIn, isDeadLetter := m.Message.Headers[deadLetterFrom].(string)
	return isDeadLetter && failedIn != b.names.ownQueue(src, backSuffix).id // what was in -back is a copy already
}

// skipsTransform reports whether src has a transform, and gets its copies through -back.
func (b *Broker) skipsTransform(ctx context.Context, src source) (bool, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return false, err
	}
	sub, err := c.sourceSubscription(ctx, src)
	if isAny(err, broker.ErrMissing, broker.ErrPermission) { // the copy needs the same lookup, and reports that
		return false, nil
	}
	isEnabled := func(t *pubsubpb.MessageTransform) bool { return !t.GetDisabled() }
	if err != nil || !slices.ContainsFunc(sub.GetMessageTransforms(), isEnabled) {
		return false, err
	}
	other, err := b.usesAnotherClient(ctx, c, src, sub)
	return !other, err
}
