package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Publish implements [broker.Publisher]. A target's Exchange is a topic, and its Key is the record's key, unless m has an
// ordering key of its own.
//
// A record for the queue TOPIC/GROUP goes to the group's retry topic. If Holdfast has never consumed that queue, it goes
// to TOPIC.replay.GROUP if the group reads that, or else to TOPIC, where all groups get it.
// If the group has gone back to another client, the error is [broker.ErrUnrouted].
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	send, end := b.PublishMany(ctx)
	defer end()
	return send.AndWait(target, m)
}

// PublishMany implements [broker.Serial].
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	copies := copyBuilder{broker: b, groupIsOptional: true}
	return func(target broker.Target, m *broker.Message) (func() error, error) {
		to, err := copies.resolve(ctx, target)
		if err != nil {
			return nil, err
		}
		r, err := to.withHome(publishedRecord(m, target.Key), m)
		if err != nil {
			return nil, err
		}
		err = copies.checkRead(ctx, target, to, r)
		if err != nil {
			return nil, err
		}
		return b.producer.beginSend(ctx, to.addressAt(r, parsePartition(r.home))), nil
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

	// sources are the topics to which its records may belong, if it is the retry topic for a list.
	sources []string

	// replayOf is the source for which it takes copies, if it is a replay topic.
	replayOf string
}

// withHome tells a list's members to which of their topics r belongs. m is the message from which it was made.
func (d destination) withHome(r record, m *broker.Message) (record, error) {
	home := parsePartition(cmp.Or(r.home, r.position))
	failedIn, _ := m.Headers[broker.HeaderExchange].(string)
	origin := cmp.Or(m.Origin.Exchange, failedIn)
	switch {
	case d.sources == nil, slices.Contains(d.sources, home.topic):
	case len(d.sources) == 1:
		r.home = partitionID{d.sources[0], partitionByKey}.String()
	case slices.Contains(d.sources, origin): // an import may lack its position
		r.home = partitionID{origin, partitionByKey}.String()
	default:
		return r, fmt.Errorf("kafka: the record is from none of the group's topics, so name one, as in TOPIC/GROUP: %w", broker.ErrUnrouted)
	}
	return r, nil
}

func (d destination) address(r record) *kgo.Record {
	if d.kind == foreignTopic {
		return r.plain(d.name)
	}
	return r.wrapped(d.name, replayPartition, 0)
}

// addressAt keeps a copy in the partition that its original had in d. Its producer may not hash keys as we do.
func (d destination) addressAt(r record, home partitionID) *kgo.Record {
	out := d.address(r)
	if partition, kept := d.partitionFor(home); kept {
		out.Partition = partition
	}
	return out
}

func (d destination) partitionFor(home partitionID) (partition int32, kept bool) {
	switch {
	case d.kind != foreignTopic, home.index < 0, len(d.partitions) == 0:
		return 0, false
	case d.replayOf != "" && home.topic == d.replayOf: // it may have fewer partitions
		return home.index % int32(len(d.partitions)), true
	}
	return home.index, home.topic == d.name && int(home.index) < len(d.partitions)
}

func (c *cluster) resolveTarget(ctx context.Context, t broker.Target) (to destination, err error) {
	topic := cmp.Or(t.Queue, t.Exchange)
	if topic == "" {
		return to, fmt.Errorf("%w: kafka: a target is a queue, or a topic (Exchange) and a key", broker.ErrConfig)
	}
	var sources []string
	if strings.Contains(t.Queue, "/") {
		topic, sources, err = c.topicForGroup(ctx, t.Queue)
	}
	if err == nil {
		to, err = c.findDestination(ctx, topic)
		to.sources = sources
	}
	if topic == queuename.ReplayTopic(t.Queue) {
		to.replayOf, _, _ = strings.Cut(t.Queue, "/")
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
	return destination{topicInfo: info, kind: c.names.kindOf(topic)}, cmp.Or(info.needs(kmsg.ACLOperationWrite), err)
}

// topicForGroup chooses the source only if it is certain that the group exists, and that it is not Holdfast's.
// See [destination] for sources.
func (c *cluster) topicForGroup(ctx context.Context, queue string) (topic string, sources []string, err error) {
	src, err := parseSource(queue)
	if err != nil {
		return "", nil, err
	}
	if src.several() {
		sources, err = c.topicsOf(ctx, src.wholeGroup())
		return c.names.topic(src, retryTopic), append([]string{}, sources...), err
	}
	own, err := c.describeTopics(ctx, c.names.topic(src, retryTopic), c.names.topic(src, holdTopic), c.names.topic(src.wholeGroup(), retryTopic))
	if err != nil {
		return "", nil, err
	}
	retry, hold, listRetry := own[0], own[1], own[2] // a parked topic proves nothing: a person may have parked by hand
	if isAbsent(retry.err) && listRetry.err == nil {
		commits, err := c.groupOffsets(ctx, src.group)
		if err != nil || len(commits[src.topic]) > 0 {
			return listRetry.name, []string{src.topic}, err
		}
	}
	if !errors.Is(retry.err, broker.ErrMissing) || hold.err == nil {
		return retry.name, nil, nil
	}
	topic, err = c.topicForOtherClient(ctx, src)
	return topic, nil, err
}

// checkOtherClient returns an error unless a group without topics in our namespace reads its source, and without Holdfast.
func (c *cluster) checkOtherClient(ctx context.Context, src source) error {
	group, err := c.describeQueue(ctx, src)
	if err == nil && !group.hasCommits(src.topic) && group.subscriber == nil {
		err = fmt.Errorf("kafka: group %q has never read topic %s: %w", src.group, src.topic, broker.ErrMissing)
	}
	for topic := range group.commits {
		for _, queue := range []source{src, src.wholeGroup()} {
			ending := strings.TrimPrefix(c.names.topic(queue, retryTopic), c.names.ns)
			if ns, ok := strings.CutSuffix(topic, ending); ok && ns != c.names.ns {
				err = fmt.Errorf("%w: kafka: the consumers of %v use the namespace %q", broker.ErrConfig, src, ns)
			}
		}
	}
	return err
}
