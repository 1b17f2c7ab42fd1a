package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/orderingkey"
)

// Publish implements [broker.Publisher]. A target's Exchange is a topic, and its Key is the record's key, unless m has an
// ordering key of its own.
//
// A record for the queue TOPIC/GROUP goes to the group's retry topic. If Holdfast has never consumed that queue, it goes
// to TOPIC, where all groups get it.
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	send, end := b.PublishMany(ctx)
	defer end()
	return send.AndWait(target, m)
}

// PublishMany implements [broker.Serial].
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	copies := copyBuilder{broker: b}
	return func(target broker.Target, m *broker.Message) (func() error, error) {
		to, err := copies.resolve(ctx, target)
		if err != nil {
			return nil, err
		}
		return b.producer.beginSend(ctx, to.address(publishedRecord(m, target.Key))), nil
	}, func() {}
}

// headerRoutingKey has the routing key of a message whose ordering key is the record's key.
const headerRoutingKey = "routing-key"

func publishedRecord(m *broker.Message, key string) record {
	m, keys := orderingkey.Split(m, key)
	r := recordOf(m, keys.Native)
	if keys.Routing != "" {
		r = r.with(headerRoutingKey, keys.Routing)
	}
	return r
}

// destination is a topic that exists, and to which we may write.
type destination struct {
	topicInfo
	kind topicKind
}

func (d destination) address(r record) *kgo.Record {
	if d.kind == foreignTopic {
		return r.plain(d.name)
	}
	return r.wrapped(d.name, replayPartition, 0)
}

func (c *cluster) resolveTarget(ctx context.Context, t broker.Target) (to destination, err error) {
	topic := cmp.Or(t.Queue, t.Exchange)
	if topic == "" {
		return to, fmt.Errorf("%w: kafka: a target is a queue, or a topic (Exchange) and a key", broker.ErrConfig)
	}
	if strings.Contains(t.Queue, "/") {
		topic, err = c.topicForGroup(ctx, t.Queue)
	}
	if err == nil {
		to, err = c.findDestination(ctx, topic)
	}
	if errors.Is(err, broker.ErrMissing) {
		err = fmt.Errorf("%w: %w", broker.ErrUnrouted, err)
	}
	return to, err
}

func (c *cluster) findDestination(ctx context.Context, topic string) (destination, error) {
	if !validTopic(topic) {
		return destination{}, fmt.Errorf("kafka: %.100q is not the name of a topic: %w", topic, broker.ErrMissing)
	}
	info, err := c.describeTopic(ctx, topic)
	return destination{info, c.names.kindOf(topic)}, cmp.Or(info.needs(kmsg.ACLOperationWrite), err)
}

// topicForGroup chooses the source only if it is certain that the group exists, and that it is not Holdfast's.
func (c *cluster) topicForGroup(ctx context.Context, queue string) (string, error) {
	src, err := parseSource(queue)
	if err != nil {
		return "", err
	}
	own, err := c.describeTopics(ctx, c.names.topic(src, retryTopic), c.names.topic(src, parkedTopic))
	if err != nil {
		return "", err
	}
	if !errors.Is(own[0].err, broker.ErrMissing) || own[1].err == nil {
		return own[0].name, nil
	}
	group, err := c.describeSource(ctx, src)
	if err == nil && len(group.commits[src.topic]) == 0 {
		err = fmt.Errorf("kafka: group %q has never read topic %s: %w", src.group, src.topic, broker.ErrMissing)
	}
	for topic := range group.commits {
		if ns, ok := strings.CutSuffix(topic, strings.TrimPrefix(own[0].name, c.names.ns)); ok {
			err = fmt.Errorf("%w: kafka: the consumers of %v use the namespace %q", broker.ErrConfig, src, ns)
		}
	}
	return src.topic, err
}
