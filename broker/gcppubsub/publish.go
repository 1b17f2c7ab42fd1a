package gcppubsub

// Pub/Sub publishes only to topics, but Holdfast also sends messages to a single subscription, such as a replay to the
// service that has failed. If a Holdfast consumer reads that subscription, the message goes to its -back topic, which
// only that consumer reads. Otherwise it usually goes through the subscription's own topic.
//
// Pub/Sub confirms a message even if no subscription keeps it. So the driver checks that one exists: before a new
// message for a topic, by a recent lookup, and after any other message, by a new one.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/api/iterator"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
)

// Publish implements [broker.Publisher]. A target is a subscription, or a topic (Exchange) with an ordering key (Key).
// If the message has an ordering key of its own, not one that is just passed on from a received message, that is used
// instead.
//
// Until a consumer of Holdfast has attached to a subscription, its messages go through its topic. If other
// subscriptions would get them too, the error is [broker.ErrUnrouted], except for an operator's replay, or an import
// into a subscription of failed messages.
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	wasCached, err := b.publishOnce(ctx, c, target, m)
	// The cached destination may be stale: the subscription may have been made again, with another topic or filter.
	if wasCached && isAny(err, broker.ErrUnrouted, broker.ErrRefused) {
		c.destinations.forget(target.Queue)
		_, err = b.publishOnce(ctx, c, target, m)
	}
	return err
}

// publishOnce publishes and verifies m. mayBeStale says that its destination came from the cache.
func (b *Broker) publishOnce(ctx context.Context, c *conn, target broker.Target, m *broker.Message) (mayBeStale bool, err error) {
	to, wasCached, err := b.destinationOf(ctx, c, target, m)
	if err != nil {
		return false, err
	}
	out, err := to.encodeChecked(m, target)
	switch {
	case err != nil:
		return wasCached, err
	case to.verifier == nil && subscribers.IsOperatorCopy(m): // the target is a topic, whose destination is not cached
		return false, c.copyToTopic(ctx, to.topic, out)
	case to.verifier == nil:
		return false, c.publishToTopic(ctx, to.topic, out)
	}
	return wasCached, to.verifier.store(ctx, []*pubsubpb.PubsubMessage{out})[0]
}

// PublishMany implements [broker.Serial]. Messages with one ordering key go one after the other.
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	copies := &copyBuilder{broker: b}
	return sift.PublishMany(ctx, func(target broker.Target, m *broker.Message) (p sift.PreparedCopy, err error) {
		if copies.conn == nil { // connect at the first message, which can report an error
			if copies.conn, err = b.connection(ctx); err != nil {
				return p, err
			}
		}
		to, _, err := b.destinationOf(ctx, copies.conn, target, m)
		if err != nil {
			return p, err
		}
		out, err := to.encodeChecked(m, target)
		if err != nil {
			return p, err
		}
		p = copies.prepare(ctx, to, out) // two steps: the publish, and the check that a subscription has kept it
		// For a topic, one function replaces both steps. Key keeps the order.
		if to.verifier == nil {
			publish := copies.conn.publishToTopic
			if subscribers.IsOperatorCopy(m) {
				publish = copies.conn.copyToTopic
			}
			p = sift.PreparedCopy{Key: p.Key, Publish: func() error { return publish(ctx, to.topic, out) }}
		}
		return p, nil
	})
}

// encodeChecked encodes m, and refuses it if the subscription's filter would drop it.
func (dest destination) encodeChecked(m *broker.Message, target broker.Target) (*pubsubpb.PubsubMessage, error) {
	out, err := dest.encodePublished(m, target)
	return out, cmp.Or(err, dest.checkFilter(m, out, isReplay(m)))
}

// encodePublished encodes m. For one of the driver's subscriptions, it folds excess attributes into JSON.
func (dest destination) encodePublished(m *broker.Message, target broker.Target) (*pubsubpb.PubsubMessage, error) {
	out := dest.encode(m, target)
	if dest.verifier == nil {
		return out, nil
	}
	if err := checkAttributes(out.Attributes); err != nil { // check first: folding would hide an invalid attribute
		return nil, err
	}
	// A subscription that the driver has created has an instance id. One without may have been made by hand, and from
	// such a one Holdfast takes only messages that are marked as its own.
	if dest.ours() && !dest.verifier.hasInstance() {
		out.Attributes[attrCopy] = "true"
	}
	if dest.ours() && len(out.Attributes) > maxAttributes { // whoever reads a subscription of ours unfolds them
		out.Attributes = foldAttributes(out.Attributes, maxAttributes)
	}
	return out, nil
}

// isReplay reports whether an operator sends m to a consumer again, perhaps edited. An import, by which a message is
// put back from a file or from the failure store, is no replay.
func isReplay(m *broker.Message) bool {
	return m.Headers[broker.HeaderImported] == nil && (m.Headers[broker.HeaderReplayID] != nil || m.Headers[broker.HeaderEdited] != nil)
}

// encode converts m. It sets the ordering key, and fits any failure headers of an edited or imported message into
// attributes.
func (dest destination) encode(m *broker.Message, target broker.Target) *pubsubpb.PubsubMessage {
	// keys.Native is the ordering key. keys.Routing is the target's key, if that is another.
	m, keys := orderingkey.Split(m, target.Key)
	out := encodeMessage(m)
	if keys.Routing != "" && keys.Routing != m.Type {
		out.Attributes[attrRoutingKey] = keys.Routing
	}
	target.Key = keys.Native
	if target.Queue != "" { // for a subscription, drop the attributes of an earlier delivery, as every copy does
		out.OrderingKey = target.Key
		out.Attributes = copyHeaders(out.Attributes, allHeaders)
	}
	// The failure headers of an import may be forged, so they are checked against the origin that it states, if any.
	if target.Queue != "" && m.Headers[broker.HeaderImported] != nil && m.Origin.Queue != "" {
		out.Attributes = importedAttributes(out, m.Origin)
	}
	repack(out.Attributes) // if the error text is too long for one attribute, spreads the failure headers over several
	dest.setRoute(out, target)
	return out
}

// publishToTopic publishes a new message, unless the topic is known to have no subscription.
func (c *conn) publishToTopic(ctx context.Context, topic string, m *pubsubpb.PubsubMessage) error {
	err := c.topicCheck.Check(ctx, topic, func(ctx context.Context) error {
		err := c.lookUpSubscription(ctx, topic)
		if errors.Is(err, broker.ErrMissing) {
			return fmt.Errorf("gcppubsub: there is no topic %s: %w", topic, broker.ErrUnrouted)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.publish(ctx, topic, m)
}

// copyToTopic publishes an operator's copy, which counts only if a later lookup finds a subscription. It also looks
// first, so that a lookup which keeps failing does not leave one more copy at each try.
func (c *conn) copyToTopic(ctx context.Context, topic string, m *pubsubpb.PubsubMessage) error {
	if err := c.verifyRouted(topic, routedCacheTTL); err != nil {
		return err
	}
	if err := c.publish(ctx, topic, m); err != nil {
		return err
	}
	return verificationError(c.verifyRouted(topic, 0))
}

// routedCacheTTL is how long the check before a copy trusts that a topic still has a subscription.
const routedCacheTTL = time.Second

// verifyRouted is the strict check that a topic has a subscription: it fails if its lookup does. It reuses a lookup
// that is younger than maxAge.
func (c *conn) verifyRouted(topic string, maxAge time.Duration) error {
	c.mu.Lock()
	seen := c.subscribers[topic]
	c.mu.Unlock()
	if time.Since(seen) < maxAge {
		return nil
	}
	began := time.Now()
	if err := c.lookUpSubscription(context.Background(), topic); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribers[topic] = began
	return nil
}

// lookUpSubscription returns nil if a topic has a subscription, without which it confirms messages and drops them.
func (c *conn) lookUpSubscription(ctx context.Context, topic string) error {
	err := c.checkHasSubscription(ctx, topic)
	if errors.Is(err, iterator.Done) { // the list of its subscriptions is empty
		return fmt.Errorf("gcppubsub: topic %s has no subscription and drops every message: %w", topic, optional.ErrNoSubscriber)
	}
	return classify("see whether anybody subscribes to "+topic, "pubsub.topics.get", err)
}

// destination is a resolved target.
type destination struct {
	topic       string                // the topic to publish to
	sourceTopic string                // the topic that a consumer sees as the origin, even by way of -back
	verifier    *subscriptionVerifier // checks that the target subscription keeps what is published; nil if the target is a topic

	// These are set for a subscription that gets its copies through its own topic.
	source       source
	subscription *pubsubpb.Subscription
}

// ours reports whether the destination is one of the driver's own subscriptions, which only Holdfast reads.
func (dest destination) ours() bool { return dest.verifier != nil && !dest.verifier.ownedByUser }

// checkFilter refuses out, the copy of m, if the subscription's filter may not take it. Pub/Sub would confirm and drop
// it. An unedited replay to the subscription that the message came from has passed that filter before.
func (dest destination) checkFilter(m *broker.Message, out *pubsubpb.PubsubMessage, replay bool) error {
	filter := dest.subscription.GetFilter() // empty if subscription is nil
	_, edited := out.GetAttributes()[broker.HeaderEdited]
	passedBefore := replay && !edited && m.Origin.Queue == dest.source.queue
	if filter == "" || passedBefore || passesFilter(filter, out.GetAttributes()) {
		return nil
	}
	return fmt.Errorf("gcppubsub: the message does not match the filter of subscription %s: %w", dest.source.queue, broker.ErrRefused)
}

// setRoute records the target's key: as the ordering key for a topic, and in attributes for one of the driver's
// subscriptions, where the consumer reads it as the message's origin.
func (dest destination) setRoute(m *pubsubpb.PubsubMessage, target broker.Target) {
	switch {
	case target.Queue == "":
		m.OrderingKey = target.Key
	case target.Key != "" && dest.ours():
		setOriginHeaders(m.Attributes, dest.sourceTopic, target.Key)
	}
}

// resolveTarget finds the topic through which a target is reached, and checks that a target subscription exists. It may
// create the subscription's -back queue.
func (b *Broker) resolveTarget(ctx context.Context, c *conn, target broker.Target) (destination, error) {
	if target.Queue == "" {
		if target.Exchange == "" {
			return destination{}, fmt.Errorf("%w: gcppubsub: a target is a subscription, or a topic (Exchange), and neither is known", broker.ErrConfig)
		}
		return destination{topic: b.names.topic(target.Exchange)}, nil
	}
	src, err := b.names.source(target.Queue)
	if err != nil { // no subscription can have that name
		return destination{}, fmt.Errorf("gcppubsub: there is no subscription %.100q: %w", target.Queue, broker.ErrUnrouted)
	}
	sub, err := c.sourceSubscription(ctx, src)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return destination{}, fmt.Errorf("gcppubsub: there is no subscription %s: %w", src.queue, broker.ErrUnrouted)
	case err != nil:
		return destination{}, err
	}
	from := b.names.shortTopic(sub.GetTopic())
	switch kind, err := b.kindOf(ctx, c, sub); {
	case err != nil:
		return destination{}, err
	case kind == kindParked, kind == kindBack: // the driver's own, each with a topic to itself
		return subscriptionDestination(c, sub, from), nil
	case kind != "": // a hold, retry or receipt queue
		return destination{}, unsupported("a copy into %s, where messages wait for a time", src.queue)
	}
	switch other, err := b.usesAnotherClient(ctx, c, src, sub); {
	case err != nil:
		return destination{}, err
	case !other: // a Holdfast consumer has attached to it
		return b.backDestination(ctx, c, src)
	}
	// The subscription shows no sign of a Holdfast consumer, so the message goes through its topic.
	to := subscriptionDestination(c, sub, from)
	to.verifier.ownedByUser = true
	to.verifier.filter = sub.GetFilter()
	to.source = src
	to.subscription = sub
	return to, nil
}

// backDestination returns the -back queue of src, and creates it if it is missing.
func (b *Broker) backDestination(ctx context.Context, c *conn, src source) (destination, error) {
	info, err := c.describeSource(ctx, src)
	if err != nil {
		return destination{}, err
	}
	queues, _, err := c.ensureTopology(ctx, b.names, info, map[string]string{kindBack: backSuffix}, b.conf.Retention)
	if err != nil {
		return destination{}, err
	}
	return subscriptionDestination(c, queues[kindBack], b.names.shortTopic(info.topic)), nil
}

// subscriptionDestination returns the destination that publishes to the topic of sub, and checks that sub keeps the
// messages.
func subscriptionDestination(c *conn, sub *pubsubpb.Subscription, sourceTopic string) destination {
	project, id, _ := strings.Cut(strings.TrimPrefix(sub.GetName(), "projects/"), "/subscriptions/")
	verifier := &subscriptionVerifier{conn: c, queue: ownQueue{project, id}, topic: sub.GetTopic(), instance: sub.GetLabels()[labelInstance], run: func(task func()) { go task() }}
	return destination{topic: sub.GetTopic(), sourceTopic: sourceTopic, verifier: verifier}
}

// encodeMessage writes a message's properties as attributes.
func encodeMessage(m *broker.Message) *pubsubpb.PubsubMessage {
	attrs := make(map[string]string, len(m.Headers)+8) // with room for the eight properties
	for name, v := range m.Headers {
		attrs[name] = formatValue(v)
	}
	for name, v := range map[string]string{
		attrMessageID: m.ID, attrCorrelationID: m.CorrelationID, attrReplyTo: m.ReplyTo, attrContentType: m.ContentType,
		attrContentEncoding: m.ContentEncoding, attrType: m.Type, attrAppID: m.AppID,
	} {
		// A received message without a Message-Id has Pub/Sub's id as its ID. That needs no second attribute.
		repeatsPubSubID := name == attrMessageID && v == attrs[HeaderMessageID]
		if v != "" && !repeatsPubSubID {
			attrs[name] = v
		}
	}
	if !m.Timestamp.IsZero() {
		attrs[attrTimestamp] = m.Timestamp.UTC().Format(time.RFC3339Nano)
	}
	return &pubsubpb.PubsubMessage{Data: m.Body, Attributes: attrs}
}

func formatValue(v any) string {
	if s, ok := v.(string); ok {
		return s
	}
	return fmt.Sprint(v)
}
