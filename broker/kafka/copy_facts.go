package kafka

// Before Holdfast replays dead letters to a target, it checks what could go wrong. This file gathers the facts for that
// check: about the target, and about each message.
//
// A target is a topic, or a queue TOPIC/GROUP. The copies for a queue go to the first of these that applies:
//   - the queue's retry topic, if Holdfast's consumers have read the queue;
//   - its replay topic, which is meant for that group alone, if it exists and the group is not running without it;
//   - TOPIC itself, the source, where every other group gets them too.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// commitsInterval is how often a long replay reads the offsets of other groups again.
const commitsInterval = 10 * time.Second

// DescribeTarget adds to t whether its topic is compacted, and whether the copies go to a replay topic. It adds nothing
// if they go to one of the driver's own topics. It is for Holdfast's own check before a replay.
func (b *Broker) DescribeTarget(ctx context.Context, t *queues.Target) error {
	topic, _, _ := strings.Cut(t.Name, "/")
	// Detour says that the queue has a retry topic. Only Holdfast's consumers can read a list or a pattern of topics as
	// a queue.
	toRetryTopic := t.Detour || (source{topic: topic}).isMultiTopic()
	if toRetryTopic || b.names.kindOf(topic) != appTopic {
		return nil
	}
	if err := b.describeReplayTopic(ctx, t); err != nil {
		return err
	}
	topic = cmp.Or(t.ReplayTopic, topic)
	settings, err := b.cluster.topicSettings(ctx, topic)
	if err != nil {
		return fmt.Errorf("a copy may replace a newer value if topic %s is compacted: %w", topic, err)
	}
	keeps := retentionOf(settings)
	t.Compacted = keeps.compacted
	if t.ReplayTopic != "" {
		// t may have come with the source's retention time as its TTL, but the copies wait in the replay topic.
		t.TTL = nil
		t.Retention = keeps.age > 0 // tells the check that TTL is the kind of limit that every topic has
		if t.Retention {
			t.TTL = &keeps.age
		}
	}
	return nil
}

// describeReplayTopic sets t.ReplayTopic, and may add a note for people to t.Others. If the look-up fails, it sets the
// name that the replay topic would have, because the field means that copies may go there.
func (b *Broker) describeReplayTopic(ctx context.Context, t *queues.Target) error {
	topic, group, isGroup := strings.Cut(t.Name, "/")
	if !isGroup || t.ByExchange { // ByExchange: the copies go to the topic itself, as their producer sent them
		return nil
	}
	src := source{topic, group}
	route, err := b.cluster.findReplayRoute(ctx, src)
	t.ReplayTopic = route.topic
	if err != nil {
		t.ReplayTopic = src.replayTopic()
		return err
	}
	groupReadsIt := route.topic != "" && route.unread == "" // unread says why a copy there might never be read
	othersGetCopies := t.Fanout != ""                       // Fanout names them
	if groupReadsIt && !othersGetCopies {
		t.Others = append(slices.Clip(t.Others), "copies go to its replay topic "+route.topic+", and not to the other groups of "+topic)
	}
	return nil
}

// DescribeBacklog adds retention.bytes of its topic to t. It is for Holdfast's own check before a queue's consumers are
// paused, because the records that pile up meanwhile could be deleted at that limit.
func (b *Broker) DescribeBacklog(ctx context.Context, t *queues.Target) error {
	topic, _, _ := strings.Cut(t.Name, "/")
	if (source{topic: topic}).isMultiTopic() {
		t.Others = append(t.Others, "retention.bytes of its topics was not read")
		return nil
	}
	settings, err := b.cluster.topicSettings(ctx, topic)
	if limit := retentionOf(settings).bytes; limit > 0 { // 0 is no limit, or an error
		t.MaxBytes = &limit
	}
	return err
}

// InspectMessages returns a function that fills in the facts about each message of one replay. It is for Holdfast's own
// check.
func (b *Broker) InspectMessages() queues.InspectFunc {
	i := &copyInspector{broker: b, copies: copyBuilder{broker: b}, compacted: map[string]*compactedTopic{}, sources: map[string]*recentRecords{}}
	return func(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) (err error) {
		if to.Queue != "" && to.Queue == m.Queue { // m only goes back to the dead-letter or parked topic that it is from
			return nil
		}
		facts.Rehashed = i.rehashed(ctx, m, to)
		facts.ReadBy, err = i.readBy(ctx, m)
		if facts.ReadBy != "" {
			i.lookForRedrive(ctx, m, to, facts)
		}
		if err == nil {
			facts.Superseded, err = i.superseded(ctx, m, to)
		}
		return err
	}
}

// copyInspector finds the facts about the messages of one replay, and caches what it has looked up.
type copyInspector struct {
	broker    *Broker
	copies    copyBuilder                // only used to find the topic for a target
	compacted map[string]*compactedTopic // by name; nil for a topic that is not compacted
	sources   map[string]*recentRecords  // by name: what each source topic has got lately, for lookForRedrive

	commits   map[string]kadm.OffsetResponses // the offsets of all groups, by group
	groups    []string                        // the keys of commits, sorted so that readBy always names the same group
	commitsAt time.Time                       // when commits was read
}

// readBy returns a group that has committed past m in its dead-letter topic, or "".
func (i *copyInspector) readBy(ctx context.Context, m *broker.Stored) (string, error) {
	// at is where Holdfast first read the record. That is its place in the dead-letter topic (m.Queue) if another
	// library has put it there, but a place in another topic, usually the source, if Holdfast has parked it.
	at := dlqformat.KafkaPosition(m.Message.Headers)
	if at.Topic == "" || at.Topic != m.Queue {
		return "", nil
	}
	if time.Since(i.commitsAt) > commitsInterval {
		commits, err := i.broker.cluster.allCommits(ctx)
		if err != nil {
			return "", err
		}
		i.commits = commits
		i.groups = slices.Sorted(maps.Keys(commits))
		i.commitsAt = time.Now()
	}
	for _, group := range i.groups {
		if commit, ok := i.commits[group].Lookup(at.Topic, int32(at.Partition)); ok && commit.At > at.Offset {
			return group, nil
		}
	}
	return "", nil
}

// lookForRedrive notes in facts whether another tool has already published m to its source topic again (a redrive). The
// suspect is the group facts.ReadBy. That it has read m is no proof, because most readers of dead letters only log,
// alert or archive. If no such record is found, facts.SourceSearch tells people how the search has ended.
func (i *copyInspector) lookForRedrive(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) {
	original := dlqformat.DeadLetter{Headers: m.Message.Headers, Body: m.Message.Body}.KafkaSource()
	// If the dead letter does not name its source, take the replay's target. Exchange is a topic.
	topic, _, _ := strings.Cut(cmp.Or(original.Topic, to.Queue, to.Exchange), "/")
	if i.sources[topic] == nil {
		i.sources[topic] = &recentRecords{topic: topic, logs: i.broker.logs}
	}
	recent := i.sources[topic]
	// Read the source from the dead letter's time until readBy saw the commit: a tool publishes before it commits.
	recent.cover(ctx, m.Message.Timestamp, i.commitsAt)
	switch {
	case recent.repeats(keyOfCopy(m, to), m.FreshBody(), m.Message.Timestamp, original): // FreshBody is the copy's value
		facts.RedrivenBy = facts.ReadBy
	case recent.incomplete != nil:
		facts.SourceSearch = fmt.Sprintf("topic %s was not searched to its end for copies (%v)", topic, recent.incomplete)
	default:
		facts.SourceSearch = "topic " + topic + " has no later copy of those that this sends"
	}
}

// keyOfCopy returns the key that the copy of m will have: the target's if it sets one, or else m's own. nil is no key.
func keyOfCopy(m *broker.Stored, target broker.Target) []byte {
	if target.Key != "" {
		return keyBytes(target.Key)
	}
	return Key(m.Message)
}

// rehashed reports whether the default partitioner will choose the copy's partition from its key, because the original
// partition cannot be kept and the user has not set Config.Partitioner. That is a risk: the topic's producers may hash
// keys differently, and the copy would then be apart from the other records of its key.
func (i *copyInspector) rehashed(ctx context.Context, m *broker.Stored, target broker.Target) bool {
	if i.broker.cluster.conf.Partitioner != "" || keyOfCopy(m, target) == nil {
		return false
	}
	to, err := i.copies.resolve(ctx, target)
	isSourceTopic := to.kind == appTopic && to.replayOf == "" // a retry or replay topic has no producers to agree with
	if err != nil || !isSourceTopic || len(to.partitions) < 2 {
		return false
	}
	_, kept := to.partitionFor(firstPartition(m.Message, restoreRecord(m), target))
	return !kept
}

// superseded reports whether the target is compacted, and has a newer value or a tombstone for the key of m.
func (i *copyInspector) superseded(ctx context.Context, m *broker.Stored, target broker.Target) (bool, error) {
	key := keyOfCopy(m, target)
	to, err := i.copies.resolve(ctx, target)
	wrongTarget := broker.Permanent(err) || isAny(err, broker.ErrUnrouted) // publishing the copy will report that
	// Compaction goes by key. In the driver's own topics each copy gets a unique one, so it replaces nothing.
	if key == nil || wrongTarget || to.kind != appTopic {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	topic, known := i.compacted[to.name]
	if !known {
		topic, err = i.broker.logs.openCompacted(ctx, to.name)
		if err != nil {
			return false, err
		}
		i.compacted[to.name] = topic
	}
	if topic == nil {
		return false, nil
	}
	original := dlqformat.KafkaPosition(m.Message.Headers) // where Holdfast first read it
	if original.Topic != to.name {
		// That was elsewhere, as in a dead-letter topic. So ask the headers of the library that put it there.
		original = dlqformat.DeadLetter{Headers: m.Message.Headers, Body: m.Message.Body}.KafkaSource()
	}
	return topic.hasNewer(ctx, key, m.FreshBody(), original)
}
