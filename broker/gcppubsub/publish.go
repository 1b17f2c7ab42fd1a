package gcppubsub

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/api/iterator"

	"github.com/holdfast-mq/holdfast/broker"
)

// Publish implements [broker.Publisher]. A target is a subscription, or a
// topic (Exchange) with an ordering key (Key).
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	to, err := b.resolveTarget(ctx, c, target)
	if err != nil {
		return err
	}
	out := encodeMessage(m)
	if target.Queue != "" { // as on every other copy
		out.OrderingKey, out.Attributes = target.Key, copyHeaders(out.Attributes, allHeaders)
	}
	if target.Queue != "" && m.Headers[broker.HeaderImported] != nil && m.Origin.Queue != "" {
		out.Attributes = importedAttributes(out, m.Origin)
	}
	repack(out.Attributes)
	to.setRoute(out, target)
	if to.verifier == nil {
		if err := c.publish(ctx, to.topic, out); err != nil {
			return err
		}
		if err := c.verifyRouted(to.topic, routedCacheTTL); !errors.Is(err, broker.ErrPermission) { // a publish-only identity cannot check
			return err
		}
		return nil
	}
	if err := checkAttributes(out.Attributes); err != nil { // a fold would hide it
		return err
	}
	if to.verifier.instance == "" {
		out.Attributes[attrCopy] = "true"
	}
	if len(out.Attributes) > maxAttributes { // whoever reads a subscription of ours unfolds them
		out.Attributes = foldAttributes(out.Attributes, maxAttributes)
	}
	instance, err := to.verifier.send(ctx, out)
	if err != nil {
		return err
	}
	return to.verifier.await(instance)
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
		return fmt.Errorf("gcppubsub: topic %s has no subscription and drops every message: %w", topic, broker.ErrUnrouted)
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
}

// setRoute writes the route that the copy shows.
func (w destination) setRoute(m *pubsubpb.PubsubMessage, target broker.Target) {
	switch {
	case target.Queue == "":
		m.OrderingKey = target.Key
	case target.Key != "":
		setOriginHeaders(m.Attributes, w.sourceTopic, target.Key)
	}
}

// resolveTarget checks that a target is there. A copy for a source goes to its -back topic: every other subscription of its own
// topic would get it, too.
func (b *Broker) resolveTarget(ctx context.Context, c *conn, target broker.Target) (destination, error) {
	if target.Queue == "" {
		if target.Exchange == "" {
			return destination{}, fmt.Errorf("%w: gcppubsub: a target is a subscription, or a topic (Exchange)", broker.ErrConfig)
		}
		return destination{topic: b.names.topic(target.Exchange)}, nil
	}
	src, err := b.names.source(target.Queue)
	if err != nil {
		return destination{}, fmt.Errorf("gcppubsub: there is no subscription %.100q: %w", target.Queue, broker.ErrUnrouted)
	}
	sub, err := c.subscription(ctx, src.path)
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
	f, err := c.describeSource(ctx, src)
	if err != nil {
		return destination{}, err
	}
	there, _, err := c.ensureTopology(ctx, b.names, f, map[string]string{kindBack: backSuffix}, b.conf.Retention)
	if err != nil {
		return destination{}, err
	}
	return subscriptionDestination(c, there[kindBack], from), nil
}

func subscriptionDestination(c *conn, sub *pubsubpb.Subscription, from string) destination {
	project, id, _ := strings.Cut(strings.TrimPrefix(sub.GetName(), "projects/"), "/subscriptions/")
	kept := &subscriptionVerifier{conn: c, queue: ownQueue{project, id}, instance: sub.GetLabels()[labelInstance], run: func(look func()) { go look() }}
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
		if v != "" {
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
