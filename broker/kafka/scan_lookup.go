package kafka

// This file finds the topics that hold the failed records of a queue (TOPIC/GROUP) or a topic. They are the driver's
// own retry, hold and parked topics, and the dead-letter topics of other libraries, which are known only by their
// names. kindOf tells them apart: it returns appTopic for any topic that is not the driver's.
//
// A group that reads a list of topics is the queue */GROUP (source.wholeGroup). A group that uses another client may
// read a replay topic, TOPIC.replay.GROUP, through which it gets failed records again.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// FailureQueues implements [broker.FailureQueueFinder]. Kafka itself knows no dead-letter topics, so it goes by their
// names, such as orders-dlt. A name such as payment.failed counts only if the topic's first record tells of a failure.
// An empty queue asks for all of them.
func (b *Broker) FailureQueues(ctx context.Context, queue string) ([]broker.FailureQueue, error) {
	return (&failureSearch{broker: b}).FailureQueues(ctx, queue)
}

// newSearch is the tool NewSearch.
func (b *Broker) newSearch() broker.Tools {
	search, tools := &failureSearch{broker: b}, b.Tools()
	tools.FailureQueueFinder, tools.Sources, tools.ListsReading = search, search.Sources, search.ListsReading
	return tools
}

// failureSearch answers for many queues from one list of the cluster's topics, and one of its groups.
type failureSearch struct {
	broker  *Broker
	topics  optional.Lookup[kadm.TopicDetails]
	sources optional.Lookup[[]string]
}

func (s *failureSearch) Sources(ctx context.Context) ([]string, error) {
	return s.sources.Get(ctx, s.broker.Sources)
}

func (s *failureSearch) ListsReading(ctx context.Context, topic string) ([]string, error) {
	return s.broker.ListsReading(ctx, topic)
}

func (s *failureSearch) FailureQueues(ctx context.Context, queue string) ([]broker.FailureQueue, error) {
	b := s.broker
	topics, err := s.topics.Get(ctx, b.cluster.listTopics)
	if err != nil {
		return nil, err
	}
	found, err := b.failureQueuesAmong(ctx, topics, queue)
	b.addHashedSources(ctx, found)
	return found, errors.Join(err, b.checkRelatedQueues(ctx, topics, queue))
}

// addHashedSources fills in, in found, the Sources of the driver's topics whose names have a hash. They get one if the
// name would be ambiguous or too long, as when the source has a dot. A hash cannot be reversed, so it builds the names
// for all groups' topics, and compares them.
func (b *Broker) addHashedSources(ctx context.Context, found []broker.FailureQueue) {
	// ByName is set for the topics of other libraries, so this looks for one of the driver's without a source.
	if !slices.ContainsFunc(found, func(q broker.FailureQueue) bool { return !q.ByName && len(q.Sources) == 0 }) {
		return
	}
	commits, _ := b.cluster.allCommits(ctx) // after an error, a topic is listed without its source
	sources := map[string][]string{}        // by the name of the driver's topic
	for group, topics := range commits {
		for _, topic := range append(slices.Collect(maps.Keys(topics)), groupTopics) { // groupTopics is the * of */GROUP
			src := source{topic, group}
			for _, kind := range ownKinds {
				sources[b.names.topic(src, kind)] = []string{src.String()}
			}
		}
	}
	for i, q := range found {
		if len(q.Sources) == 0 {
			found[i].Sources = sources[q.Queue]
		}
	}
}

// checkRelatedQueues returns an error if failures of the same topic and group wait under another queue's name: under
// */GROUP when TOPIC/GROUP was asked for, or the other way round. The caller would otherwise take its list for
// complete.
func (b *Broker) checkRelatedQueues(ctx context.Context, topics kadm.TopicDetails, queue string) (err error) {
	src, invalid := parseSource(queue)
	if invalid != nil {
		return nil //nolint:nilerr // it is the name of a topic
	}
	if !topics.Has(b.names.topic(src.wholeGroup(), parkedTopic)) {
		return nil // Holdfast has not consumed a list for this group
	}
	groupReads, err := b.cluster.topicsOf(ctx, src.wholeGroup())
	for _, topic := range groupReads {
		// For */GROUP, each TOPIC/GROUP is related. For TOPIC/GROUP, */GROUP is, if the list has that topic.
		related := source{topic, src.group}
		if src.topic == topic {
			related = src.wholeGroup()
		} else if !src.isMultiTopic() {
			continue
		}
		found, findErr := b.failureQueuesAmong(ctx, topics, related.String())
		err = errors.Join(err, findErr)
		if slices.ContainsFunc(found, func(q broker.FailureQueue) bool { return b.mayHaveRecords(ctx, q.Queue) }) {
			err = errors.Join(err, fmt.Errorf("group %q has failed messages under the queue %s too", src.group, textfmt.ShellWord(related.String())))
		}
	}
	return err
}

// mayHaveRecords reports whether a topic has records, cannot be counted, or is drained: its records are then moved into
// a database, and may wait there.
func (b *Broker) mayHaveRecords(ctx context.Context, topic string) bool {
	drained, _ := b.Drained(ctx, topic)
	depth, err := b.Depth(ctx, topic)
	return drained || err != nil || depth.Messages > 0
}

// failureQueuesAmong picks the topics that hold failures of queue, or of any queue if that is empty.
func (b *Broker) failureQueuesAmong(ctx context.Context, topics kadm.TopicDetails, queue string) (found []broker.FailureQueue, err error) {
	for _, name := range topics.Names() {
		kind := b.names.kindOf(name)
		if kind == appTopic && !queuename.ForFailures(name) { // it is not named like a dead-letter topic
			continue
		}
		wanted := queue == "" || b.names.keepsFailuresOf(name, queue) || namedAfterGroupOf(name, queue, topics.Has)
		if !wanted {
			continue
		}
		// A conventional name leaves no doubt: orders-dlt, or orders.error if the topic orders exists. For others, look
		// inside.
		if kind == appTopic && !queuename.Conventional(name, topics.Has) {
			dead, readErr := b.beginsWithDeadLetter(ctx, name)
			err = errors.Join(err, readErr)
			if !dead {
				continue
			}
		}
		q := broker.FailureQueue{Queue: name, Parked: kind == parkedTopic, Held: kind == holdTopic, Retries: kind == retryTopic, ByName: kind == appTopic}
		if from := cmp.Or(queue, b.names.sourceByName(name, topics.Has)); from != "" {
			q.Sources = []string{from}
		}
		found = append(found, q)
	}
	return found, err
}

// keepsFailuresOf reports whether the topic name is named after queue, or after the topic that takes its replays.
func (n names) keepsFailuresOf(name, queue string) bool {
	if kind := n.kindOf(name); kind != appTopic {
		return name == n.topicOfQueue(queue, kind)
	}
	topic, group, _ := strings.Cut(queue, "/")
	namedAfter := func(topic string) bool {
		return queuename.NamedAfter(name, topic) || queuename.NamedAfter(name, topic+"."+group) // the second is Spring Cloud Stream's
	}
	if group == "" { // queue is a bare topic, so the replay topic of any group counts
		// Source turns orders.replay.billing-dlt into orders.replay.billing, and BeforeReplayTopic turns that into orders.
		return namedAfter(topic) || queuename.BeforeReplayTopic(queuename.Source(name)) == topic
	}
	return namedAfter(topic) || namedAfter(queuename.ReplayTopic(queue))
}

// namedAfterGroupOf reports whether a dead-letter topic is that of one group of topic, as orders.billing.dlt is. It
// strips the dead-letter affix (queuename.Source), and then one word after the other from the end, until it finds a
// topic that exists.
func namedAfterGroupOf(name, topic string, exists func(topic string) bool) bool {
	withoutLastWord := func(text string) string { return text[:max(strings.LastIndexAny(text, "._-"), 0)] }
	for source := queuename.Source(name); source != ""; source = withoutLastWord(source) {
		if exists(source) {
			return source == topic
		}
	}
	return false
}

// sourceByName returns the queue or topic after which a failure topic is named, or "".
func (n names) sourceByName(name string, exists func(topic string) bool) string {
	if src, known := n.sourceOfOwn(name); known {
		return src.topic + "/" + src.group
	}
	if topic := queuename.BeforeReplayTopic(queuename.Source(name)); exists(topic) {
		return topic
	}
	if topic := queuename.Source(name); exists(topic) {
		return topic
	}
	return ""
}

// sourceOfOwn reads the queue from the name of one of the driver's topics, NAMESPACE.TOPIC.GROUP.KIND. It builds the
// name again to check the result, which fails for one with a hash.
func (n names) sourceOfOwn(topic string) (src source, known bool) {
	parts := strings.Split(strings.TrimPrefix(topic, n.ns+"."), ".")
	switch len(parts) {
	case 3: // TOPIC.GROUP.KIND
		src = source{parts[0], parts[1]}
	case 4: // GROUP.all.topics.KIND, for */GROUP
		src = source{groupTopics, parts[0]}
	default:
		return src, false
	}
	return src, n.topic(src, n.kindOf(topic)) == topic
}

// beginsWithDeadLetter reports whether the topic's first record has what libraries add to a dead letter: an error, or
// the topic in which it has failed.
func (b *Broker) beginsWithDeadLetter(ctx context.Context, topic string) (bool, error) {
	logs, err := b.logs.list(ctx, topic)
	if err != nil {
		return false, ignoreMissing(err)
	}
	m, err := b.logs.firstMessage(ctx, logs)
	if m == nil {
		return false, ignoreMissing(err)
	}
	letter := dlqformat.DeadLetter{Queue: topic, Headers: m.Message.Headers, Body: m.Message.Body, Custom: b.formats.Load().Custom()}
	return dlqformat.Read(letter).Error != "" || dlqformat.KafkaSourceOf(letter.Headers, letter.Custom).Topic != "", nil
}

// ignoreMissing drops the error about a topic that is gone, or that belongs to Holdfast under another namespace
// (prefix), which is [broker.ErrConfig].
func ignoreMissing(err error) error {
	if isAny(err, broker.ErrMissing, broker.ErrConfig) {
		return nil
	}
	return err
}

// firstMessage returns nil if no record waits.
func (l logReader) firstMessage(ctx context.Context, logs []*partitionLog) (m *broker.Stored, err error) {
	l.waitingIn(ctx, logs...)(func(r waitingRecord, failed error) bool {
		err = failed
		if err == nil {
			m = r.stored(r.Topic)
		}
		return false // stop after the first
	})
	return m, err
}
