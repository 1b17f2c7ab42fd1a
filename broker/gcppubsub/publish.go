package gcppubsub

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
)

// Publish implements [broker.Publisher]. A target is a subscription, or a
// topic (Exchange) with an ordering key (Key). A message's own ordering key comes first.
//
// Until a consumer of Holdfast has attached to a subscription, its messages go through its topic. If other subscriptions
// would get them too, the error is [broker.ErrUnrouted].
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	isOld, err := b.publishOnce(ctx, c, target, m)
	if isOld && isAny(err, broker.ErrUnrouted, broker.ErrRefused) { // the subscription may have been made again
		c.destinations.forget(target.Queue)
		_, err = b.publishOnce(ctx, c, target, m)
	}
	return err
}

func (b *Broker) publishOnce(ctx context.Context, c *conn, target broker.Target, m *broker.Message) (destinationIsOld bool, err error) {
	to, isOld, err := b.destinationOf(ctx, c, target, m)
	if err != nil {
		return false, err
	}
	out, err := to.encodeChecked(m, target)
	switch {
	case err != nil:
		return isOld, err
	case to.verifier == nil:
		return false, c.publishToTopic(ctx, to.topic, out)
	}
	return isOld, to.verifier.store(ctx, []*pubsubpb.PubsubMessage{out})[0]
}

// PublishMany implements [broker.Serial]. Messages with one ordering key go one after the other.
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	copies := &copyBuilder{broker: b}
	return sift.PublishMany(ctx, func(target broker.Target, m *broker.Message) (p sift.PreparedCopy, err error) {
		if copies.conn == nil {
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
		p = copies.prepare(ctx, to, out)
		if to.verifier == nil { // unlike a courier, a publisher needs no grant to see subscriptions
			p = sift.PreparedCopy{Key: p.Key, Publish: func() error { return copies.conn.publishToTopic(ctx, to.topic, out) }}
		}
		return p, nil
	})
}

func (w destination) encodeChecked(m *broker.Message, target broker.Target) (*pubsubpb.PubsubMessage, error) {
	out, err := w.encodePublished(m, target)
	return out, cmp.Or(err, w.checkFilter(m, out, isReplay(m)))
}

func (w destination) encodePublished(m *broker.Message, target broker.Target) (*pubsubpb.PubsubMessage, error) {
	out := w.encode(m, target)
	if w.verifier == nil {
		return out, nil
	}
	if err := checkAttributes(out.Attributes); err != nil { // a fold would hide it
		return nil, err
	}
	if w.ours() && !w.verifier.hasInstance() {
		out.Attributes[attrCopy] = "true"
	}
	if w.ours() && len(out.Attributes) > maxAttributes { // whoever reads a subscription of ours unfolds them
		out.Attributes = foldAttributes(out.Attributes, maxAttributes)
	}
	return out, nil
}

func isReplay(m *broker.Message) bool {
	return m.Headers[broker.HeaderImported] == nil && (m.Headers[broker.HeaderReplayID] != nil || m.Headers[broker.HeaderEdited] != nil)
}

func (w destination) encode(m *broker.Message, target broker.Target) *pubsubpb.PubsubMessage {
	m, keys := orderingkey.Split(m, target.Key)
	out := encodeMessage(m)
	if keys.Routing != "" && keys.Routing != m.Type {
		out.Attributes[attrRoutingKey] = keys.Routing
	}
	target.Key = keys.Native
	if target.Queue != "" { // as on every other copy
		out.OrderingKey = target.Key
		out.Attributes = copyHeaders(out.Attributes, allHeaders)
	}
	if target.Queue != "" && m.Headers[broker.HeaderImported] != nil && m.Origin.Queue != "" {
		out.Attributes = importedAttributes(out, m.Origin)
	}
	repack(out.Attributes)
	w.setRoute(out, target)
	return out
}

func (c *conn) publishToTopic(ctx context.Context, topic string, m *pubsubpb.PubsubMessage) error {
	if err := c.publish(ctx, topic, m); err != nil {
		return err
	}
	if err := c.verifyRouted(topic, routedCacheTTL); !errors.Is(err, broker.ErrPermission) { // a publish-only identity cannot check
		return err
	}
	return nil
}

// routedCacheTTL is how long a publisher trusts that a topic still has a subscription.
const routedCacheTTL = time.Second

// verifyRouted checks that somebody else's topic has a subscription after it has confirmed a message. Without one, it drops the
// message. routed reuses a lookup that is younger than age.
func (c *conn) verifyRouted(topic string, age time.Duration) error {
	c.mu.Lock()
	seen := c.subscribers[topic]
	c.mu.Unlock()
	if time.Since(seen) < age {
		return nil
	}
	began := time.Now()
	switch err := c.checkHasSubscription(context.Background(), topic); {
	case errors.Is(err, iterator.Done):
		return fmt.Errorf("gcppubsub: topic %s has no subscription and drops every message: %w", topic, optional.ErrNoSubscriber)
	case err != nil:
		return classify("see whether anybody subscribes to "+topic, "pubsub.topics.get", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribers[topic] = began
	return nil
}

// destination is a resolved target.
type destination struct {
	topic       string
	sourceTopic string                // the topic that a consumer sees
	verifier    *subscriptionVerifier // of a subscription; nil for a topic, whose subscriptions are not ours

	// These are set for a subscription that gets its copies through its own topic.
	source       source
	subscription *pubsubpb.Subscription
}

// ours reports whether only Holdfast reads the copies.
func (w destination) ours() bool { return w.verifier != nil && !w.verifier.usersOwn }

// checkFilter refuses the copy of m if the subscription's filter may not take it. Pub/Sub would confirm and drop it.
func (w destination) checkFilter(m *broker.Message, out *pubsubpb.PubsubMessage, replay bool) error {
	filter := w.subscription.GetFilter()
	_, edited := out.GetAttributes()[broker.HeaderEdited]
	passedBefore := replay && !edited && m.Origin.Queue == w.source.queue
	if filter == "" || passedBefore || passesFilter(filter, out.GetAttributes()) {
		return nil
	}
	return fmt.Errorf("gcppubsub: the message does not match the filter of subscription %s: %w", w.source.queue, broker.ErrRefused)
}

// setRoute writes the route that the copy shows.
func (w destination) setRoute(m *pubsubpb.PubsubMessage, target broker.Target) {
	switch {
	case target.Queue == "":
		m.OrderingKey = target.Key
	case target.Key != "" && w.ours():
		setOriginHeaders(m.Attributes, w.sourceTopic, target.Key)
	}
}

// resolveTarget checks that a target is there. A copy for a source goes to its -back topic: every other subscription of its own
// topic would get it, too. A service that does not use Holdfast can be reached in no other way.
func (b *Broker) resolveTarget(ctx context.Context, c *conn, target broker.Target) (destination, error) {
	if target.Queue == "" {
		if target.Exchange == "" {
			return destination{}, fmt.Errorf("%w: gcppubsub: a target is a subscription, or a topic (Exchange), and neither is known", broker.ErrConfig)
		}
		return destination{topic: b.names.topic(target.Exchange)}, nil
	}
	src, err := b.names.source(target.Queue)
	if err != nil {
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
	case kind == kindParked, kind == kindBack:
		return subscriptionDestination(c, sub, from), nil
	case kind != "":
		return destination{}, unsupported("a copy into %s, where messages wait for a time", src.queue)
	}
	switch other, err := b.usesAnotherClient(ctx, c, src, sub); {
	case err != nil:
		return destination{}, err
	case !other:
		return b.backDestination(ctx, c, src)
	}
	to := subscriptionDestination(c, sub, from)
	to.verifier.usersOwn = true
	to.verifier.filter = sub.GetFilter()
	to.source = src
	to.subscription = sub
	return to, nil
}

func (b *Broker) backDestination(ctx context.Context, c *conn, src source) (destination, error) {
	f, err := c.describeSource(ctx, src)
	if err != nil {
		return destination{}, err
	}
	there, _, err := c.ensureTopology(ctx, b.names, f, map[string]string{kindBack: backSuffix}, b.conf.Retention)
	if err != nil {
		return destination{}, err
	}
	return subscriptionDestination(c, there[kindBack], b.names.shortTopic(f.topic)), nil
}

func subscriptionDestination(c *conn, sub *pubsubpb.Subscription, from string) destination {
	project, id, _ := strings.Cut(strings.TrimPrefix(sub.GetName(), "projects/"), "/subscriptions/")
	kept := &subscriptionVerifier{conn: c, queue: ownQueue{project, id}, topic: sub.GetTopic(), instance: sub.GetLabels()[labelInstance], run: func(look func()) { go look() }}
	return destination{topic: sub.GetTopic(), sourceTopic: from, verifier: kept}
}

// encodeMessage writes a message's properties as attributes.
func encodeMessage(m *broker.Message) *pubsubpb.PubsubMessage {
	a := make(map[string]string, len(m.Headers)+8)
	for name, v := range m.Headers {
		a[name] = formatValue(v)
	}
	for name, v := range map[string]string{
		attrMessageID: m.ID, attrCorrelationID: m.CorrelationID, attrReplyTo: m.ReplyTo, attrContentType: m.ContentType,
		attrContentEncoding: m.ContentEncoding, attrType: m.Type, attrAppID: m.AppID,
	} {
		if v != "" && (name != attrMessageID || v != a[HeaderMessageID]) {
			a[name] = v
		}
	}
	if !m.Timestamp.IsZero() {
		a[attrTimestamp] = m.Timestamp.UTC().Format(time.RFC3339Nano)
	}
	return &pubsubpb.PubsubMessage{Data: m.Body, Attributes: a}
}

func formatValue(v any) string {
	if s, ok := v.(string); ok {
		return s
	}
	return fmt.Sprint(v)
}
