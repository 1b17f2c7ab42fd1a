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
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// This file finds the topic for a target, which is a topic or a queue TOPIC/GROUP. A record for a queue should reach
// only that group, so it goes to the retry topic that Holdfast's consumers of the group read, if there is one. A group
// that uses another client may instead subscribe to a replay topic, TOPIC.replay.GROUP, for the same purpose.
//
// A group that reads a list of topics is the queue */GROUP (source.wholeGroup), and has one retry topic for all of
// them. So a record there names its home: the source topic, and perhaps the partition, to which it belongs. Without
// one, its position counts, which is where it was first read.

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

// maxCollected is how many records PublishMany collects before it sends them, even if nobody waits for an outcome yet.
const maxCollected = 1024

// PublishMany implements [broker.Serial]. So that records share a request, it collects them until the caller waits for
// an outcome, but for at most 10 ms.
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	// The builder resolves and caches targets. Its callers need no right to describe a target's group.
	copies := copyBuilder{broker: b, groupIsOptional: true}
	batch := newBatcher(b.producer.sendTogether)
	return func(target broker.Target, m *broker.Message) (func() error, error) {
		to, err := copies.resolve(ctx, target)
		if err != nil {
			return nil, err
		}
		r, err := to.withHome(publishedRecord(m, target.Key), m)
		if err != nil {
			return nil, err
		}
		// Refuse a record for a retry topic that the group's present members would not read.
		if subscribers.IsOperatorCopy(m) {
			err = copies.checkRead(ctx, target, to, r)
		} else {
			err = copies.checkNewRecordRead(ctx, target, to, r)
		}
		if err != nil {
			return nil, err
		}
		out := to.addressAt(r, parsePartition(r.home))
		if err := b.checkPlacement(ctx, to, out); err != nil {
			return nil, err
		}
		outcome := make(chan error, 1)
		batch.add(out, maxCollected, func(err error) { outcome <- err })
		return func() error {
			batch.flush()
			return awaitOutcome(ctx, out, outcome)
		}, nil
	}, batch.flush
}

// headerRoutingKey has the routing key of a message whose ordering key is the record's key.
const headerRoutingKey = "routing-key"

// publishedRecord returns the record for m. Its key is m's ordering key if there is one, and otherwise key. But key
// overrides an ordering key that is only passed on from a received message.
func publishedRecord(m *broker.Message, key string) record {
	m, keys := orderingkey.Split(m, key) // Native is the record's key, and Routing is key if that differs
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

	// replayOf is set if it is a replay topic, which takes the copies for one group on another client. It names the source.
	replayOf string
}

// withHome makes r name one of d.sources as its home, if d has any. m is the message from which r was made.
// partitionByKey leaves the partition to the record's key.
func (d destination) withHome(r record, m *broker.Message) (record, error) {
	home := parsePartition(cmp.Or(r.home, r.position))
	failedIn, _ := m.Headers[broker.HeaderExchange].(string) // the topic that its failure headers name
	origin := cmp.Or(m.Origin.Exchange, failedIn)
	switch {
	case d.sources == nil: // d needs no home
	case slices.Contains(d.sources, home.topic): // r has a suitable one
	case len(d.sources) == 1:
		r.home = partitionID{d.sources[0], partitionByKey}.String()
	case slices.Contains(d.sources, origin): // a message that is imported from a file may lack its position
		r.home = partitionID{origin, partitionByKey}.String()
	default:
		return r, fmt.Errorf("kafka: the record is from none of the group's topics, so name one, as in TOPIC/GROUP: %w", broker.ErrUnrouted)
	}
	return r, nil
}

// address returns r in the form for d. An application's topic gets it as it is. The driver's own topics get it wrapped
// in headers, without a delay, and in the partition whose records do not wait.
func (d destination) address(r record) *kgo.Record {
	if d.kind == appTopic {
		return r.plain(d.name)
	}
	return r.wrapped(d.name, replayPartition, 0)
}

// addressAt is address, but keeps a copy in the partition of its original, home, if d has one that corresponds. The key
// could lead elsewhere, because the original's producer may hash keys differently.
func (d destination) addressAt(r record, home partitionID) *kgo.Record {
	out := d.address(r)
	if partition, kept := d.partitionFor(home); kept {
		out.Partition = partition
	}
	return out
}

// partitionFor returns the partition of d that corresponds to home, if there is one.
func (d destination) partitionFor(home partitionID) (partition int32, kept bool) {
	switch {
	case d.kind != appTopic: // address has chosen the partition
		return 0, false
	case home.index < 0, len(d.partitions) == 0: // home names no partition, or none of d's is known
		return 0, false
	case d.replayOf != "" && home.topic == d.replayOf: // a replay topic may have fewer partitions than its source
		return home.index % int32(len(d.partitions)), true
	}
	return home.index, home.topic == d.name && int(home.index) < len(d.partitions)
}

// resolveTarget finds the destination of t. A Queue without a slash is taken for a topic. A missing topic or group is
// [broker.ErrUnrouted].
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
	// If the topic is hidden from this user, checkGranted fails too, and its error also says what to grant.
	err = cmp.Or(info.checkGranted(kmsg.ACLOperationWrite), err)
	if err == nil {
		err = c.learnBatchLimit(ctx, info)
	}
	return destination{topicInfo: info, kind: c.names.kindOf(topic)}, err
}

// topicForGroup returns the topic that takes the records for a queue. It chooses the source topic, which reaches every
// group, only if it is certain that the group exists and uses another client. See [destination] for sources.
func (c *cluster) topicForGroup(ctx context.Context, queue string) (topic string, sources []string, err error) {
	src, err := parseSource(queue)
	if err != nil {
		return "", nil, err
	}
	if src.isMultiTopic() {
		sources, err = c.topicsOf(ctx, src.wholeGroup())
		return c.names.topic(src, retryTopic), append([]string{}, sources...), err // never nil, which would mean a single topic
	}
	own, err := c.describeTopics(ctx, c.names.topic(src, retryTopic), c.names.topic(src, holdTopic), c.names.topic(src.wholeGroup(), retryTopic))
	if err != nil {
		return "", nil, err
	}
	retry, hold, listRetry := own[0], own[1], own[2]
	// If only the retry topic of */GROUP is there, the group reads a list. Offsets on this topic show that it is in it.
	if isMissingOrDenied(retry.err) && listRetry.err == nil {
		commits, err := c.groupOffsets(ctx, src.group)
		if err != nil || len(commits[src.topic]) > 0 {
			return listRetry.name, []string{src.topic}, err
		}
	}
	// Holdfast's consumers create a retry, a hold and a parked topic, so either of the first two points to them. A parked
	// topic would prove nothing, because a person may have parked another client's record by hand.
	retryMayExist := !errors.Is(retry.err, broker.ErrMissing) // it may be hidden from this user
	if retryMayExist || hold.err == nil {
		return retry.name, nil, nil
	}
	topic, err = c.topicForOtherClient(ctx, src)
	return topic, nil, err
}

// checkOtherClient checks that the group reads src's topic, and is not consumed by Holdfast in another namespace. The
// namespace is the prefix of the driver's topics.
func (c *cluster) checkOtherClient(ctx context.Context, src source) error {
	group, err := c.describeQueue(ctx, src)
	if err == nil && !group.hasCommits(src.topic) && group.subscriber == nil { // neither offsets nor a subscription
		err = fmt.Errorf("kafka: group %q has never read topic %s: %w", src.group, src.topic, broker.ErrMissing)
	}
	// Look for offsets on this queue's retry topic under another prefix. That error replaces any earlier one.
	for topic := range group.commits {
		for _, queue := range []source{src, src.wholeGroup()} {
			ending := strings.TrimPrefix(c.names.topic(queue, retryTopic), c.names.ns) // ".orders.billing.retry"
			if ns, ok := strings.CutSuffix(topic, ending); ok && ns != c.names.ns {
				err = fmt.Errorf("%w: kafka: the consumers of %v use the namespace %q", broker.ErrConfig, src, ns)
			}
		}
	}
	return err
}

// A group that uses another client reads none of Holdfast's topics, and a copy in its source topic would reach every
// group. So its service may also subscribe to a replay topic, TOPIC.replay.GROUP. The service owns that topic, which
// has plain records.

func (s source) replayTopic() string { return queuename.ReplayTopic(s.String()) }

// isReplayTopic reports whether s.topic is named like a replay topic of s.group.
func (s source) isReplayTopic() bool { return queuename.WithoutReplayTopic(s.String()) != s.String() }

// replayRoute says how copies reach a group that uses another client. The zero value means through its source topic.
type replayRoute struct {
	topic  string
	unread string // why a copy in topic might never be read, or ""
}

// findReplayRoute chooses the replay topic if that exists, unless the group runs without it. It does not fall back to
// the source while the group is stopped, because other groups would repeat their work. If ACLs hide the topic, only a
// member's subscription shows that it exists.
func (c *cluster) findReplayRoute(ctx context.Context, src source) (replayRoute, error) {
	topic := src.replayTopic()
	if !validTopic(topic) {
		return replayRoute{}, nil
	}
	info, topicErr := c.describeTopic(ctx, topic)
	if topicErr != nil && !errors.Is(topicErr, broker.ErrPermission) {
		return replayRoute{}, ignoreMissing(topicErr)
	}
	group, err := c.describeReader(ctx, src.group)
	if err != nil {
		return replayRoute{}, err
	}
	route := replayRoute{topic: topic}
	subscribed := group.members.include(topic)
	switch {
	case !subscribed && (topicErr != nil || group.members.include(src.topic)): // nothing shows that it exists, or the group runs without it
		return replayRoute{}, nil
	case topicErr != nil: // the group reads it, but ACLs hide it
		route.unread = "this user may not describe its replay topic. Grant Read and Write on topic " + topic
	case !group.hasPositionsIn(info):
		route.unread = fmt.Sprintf("group %q is not reading its replay topic %s now, and has no offsets there, so it might skip a copy. "+
			"Start its service, or wait until that has joined", src.group, topic)
	}
	return route, nil
}

// topicForOtherClient returns the topic that takes the copies for a group without Holdfast.
func (c *cluster) topicForOtherClient(ctx context.Context, src source) (string, error) {
	if err := c.checkOtherClient(ctx, src); err != nil {
		return "", err
	}
	switch route, err := c.findReplayRoute(ctx, src); {
	case route.unread != "":
		return "", fmt.Errorf("kafka: %s: %w", route.unread, broker.ErrUnrouted)
	case route.topic != "":
		return route.topic, nil
	default:
		return src.topic, err
	}
}

// addReplayTopic sets q.replay, and adds the copies that wait in the replay topic to q. A replay topic is only for a
// group on a single topic that has none of Holdfast's retry topics.
func (b *Broker) addReplayTopic(ctx context.Context, q *backlog) (err error) {
	if q.hasRetryTopic || q.group.isMultiTopic() {
		return nil
	}
	q.replay, err = b.cluster.findReplayRoute(ctx, q.group.source)
	topic := q.group.replayTopic()
	unused := q.replay.topic == "" && !q.group.hasCommits(topic)
	if err != nil || unused {
		return err
	}
	logs, err := b.logs.list(ctx, topic)
	if isMissingOrDenied(err) {
		return nil
	}
	for _, p := range logs {
		q.applyLedger(p)
	}
	q.logs = append(q.logs, logs...)
	return err
}

// fanout returns a sentence for an operator about the other groups that would get the copies on route. It returns ""
// for a replay topic that no other group is seen to read. See [broker.Depth].Fanout.
func (x *readerIndex) fanout(ctx context.Context, src source, route replayRoute) string {
	if route.topic == "" {
		return x.otherReaders(ctx, src) + replayTopicAdvice(src)
	}
	if others, err := x.otherGroups(ctx, src.group, route.topic); len(others) == 0 && err == nil {
		return ""
	}
	return x.otherReaders(ctx, source{route.topic, src.group})
}

func replayTopicAdvice(src source) string {
	if !validTopic(src.replayTopic()) || src.isReplayTopic() {
		return ""
	}
	return fmt.Sprintf(". To reach only this group, create the replay topic %s, and let its consumers subscribe to that too", src.replayTopic())
}
