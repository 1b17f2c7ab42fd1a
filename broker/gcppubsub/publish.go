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
	to, err := b.way(ctx, c, target)
	if err != nil {
		return err
	}
	out := messageOf(m)
	if target.Queue != "" { // as on every other copy
		out.OrderingKey, out.Attributes = target.Key, carried(out.Attributes, keeping)
	}
	if target.Queue != "" && m.Headers[broker.HeaderImported] != nil && m.Origin.Queue != "" {
		out.Attributes = imported(out, m.Origin)
	}
	repack(out.Attributes)
	to.mark(out, target)
	if to.kept == nil {
		if err := c.publish(ctx, to.topic, out); err != nil {
			return err
		}
		if err := c.routed(to.topic, provenFor); !errors.Is(err, broker.ErrPermission) { // a publish-only identity cannot check
			return err
		}
		return nil
	}
	if err := checkAttributes(out.Attributes); err != nil { // a fold would hide it
		return err
	}
	if to.kept.mark == "" {
		out.Attributes[attrCopy] = "true"
	}
	if len(out.Attributes) > maxAttributes { // whoever reads a subscription of ours unfolds them
		out.Attributes = folded(out.Attributes, maxAttributes)
	}
	mark, err := to.kept.send(ctx, out)
	if err != nil {
		return err
	}
	return to.kept.await(mark)
}

// provenFor is how long a publisher trusts that a topic still has a subscription.
const provenFor = time.Second

// routed checks that somebody else's topic has a subscription after it has confirmed a message. Without one, it drops the
// message. routed reuses a lookup that is younger than age.
func (c *conn) routed(topic string, age time.Duration) error {
	c.mu.Lock()
	seen := c.subscribers[topic]
	c.mu.Unlock()
	if time.Since(seen) < age {
		return nil
	}
	began := time.Now()
	switch err := c.subscribed(context.Background(), topic); {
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

// way is how a copy gets to a target.
type way struct {
	topic string
	from  string  // the topic that a consumer sees
	kept  *prover // of a subscription; nil for a topic, whose subscriptions are not ours
}

// mark writes the route that the copy shows.
func (w way) mark(m *pubsubpb.PubsubMessage, target broker.Target) {
	switch {
	case target.Queue == "":
		m.OrderingKey = target.Key
	case target.Key != "":
		route(m.Attributes, w.from, target.Key)
	}
}

// way proves that a target is there. A copy for a source goes to its -back topic: every other subscription of its own topic
// would get it, too.
func (b *Broker) way(ctx context.Context, c *conn, target broker.Target) (way, error) {
	if target.Queue == "" {
		if target.Exchange == "" {
			return way{}, fmt.Errorf("%w: gcppubsub: a target is a subscription, or a topic (Exchange)", broker.ErrConfig)
		}
		return way{topic: b.names.topic(target.Exchange)}, nil
	}
	src, err := b.names.source(target.Queue)
	if err != nil {
		return way{}, fmt.Errorf("gcppubsub: there is no subscription %.100q: %w", target.Queue, broker.ErrUnrouted)
	}
	sub, err := c.subscription(ctx, src.path)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return way{}, fmt.Errorf("gcppubsub: there is no subscription %s: %w", src.queue, broker.ErrUnrouted)
	case err != nil:
		return way{}, err
	}
	from := b.names.shortTopic(sub.GetTopic())
	switch kind, err := b.kindOf(ctx, c, sub); {
	case err != nil:
		return way{}, err
	case kind == kindParked, kind == kindBack:
		return wayTo(c, sub, from), nil
	case kind != "":
		return way{}, unsupported("a copy into %s, where messages wait for a time", src.queue)
	}
	f, err := c.find(ctx, src)
	if err != nil {
		return way{}, err
	}
	there, _, err := c.ensure(ctx, b.names, f, map[string]string{kindBack: backSuffix}, b.conf.Retention)
	if err != nil {
		return way{}, err
	}
	return wayTo(c, there[kindBack], from), nil
}

func wayTo(c *conn, sub *pubsubpb.Subscription, from string) way {
	project, id, _ := strings.Cut(strings.TrimPrefix(sub.GetName(), "projects/"), "/subscriptions/")
	kept := &prover{conn: c, place: place{project, id}, mark: sub.GetLabels()[labelMade], run: func(look func()) { go look() }}
	return way{topic: sub.GetTopic(), from: from, kept: kept}
}

// messageOf writes a message's properties as attributes.
func messageOf(m *broker.Message) *pubsubpb.PubsubMessage {
	a := make(map[string]string, len(m.Headers)+8)
	for name, v := range m.Headers {
		a[name] = text(v)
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

func text(v any) string {
	if s, ok := v.(string); ok {
		return s
	}
	return fmt.Sprint(v)
}
