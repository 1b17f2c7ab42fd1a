package kafka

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
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// commitsInterval is how often a long move looks at the offsets of other groups.
const commitsInterval = 10 * time.Second

// DescribeTarget is for Holdfast's own check before a move.
func (b *Broker) DescribeTarget(ctx context.Context, t *queues.Target) error {
	topic, _, _ := strings.Cut(t.Name, "/")
	if t.Detour || (source{topic: topic}).several() || b.names.kindOf(topic) != foreignTopic {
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
	if t.ReplayTopic != "" { // the retention of the source does not apply
		t.TTL = nil
		t.Retention = keeps.age > 0
		if t.Retention {
			t.TTL = &keeps.age
		}
	}
	return nil
}

func (b *Broker) describeReplayTopic(ctx context.Context, t *queues.Target) error {
	topic, group, isGroup := strings.Cut(t.Name, "/")
	if !isGroup || t.ByExchange {
		return nil
	}
	src := source{topic, group}
	route, err := b.cluster.findReplayRoute(ctx, src)
	t.ReplayTopic = route.topic
	if err != nil {
		t.ReplayTopic = src.replayTopic()
	} else if route.topic != "" && route.unread == "" && t.Fanout == "" {
		t.Others = append(slices.Clip(t.Others), "copies go to its replay topic "+route.topic+", and not to the other groups of "+topic)
	}
	return err
}

// DescribeBacklog is for Holdfast's own check before a pause.
func (b *Broker) DescribeBacklog(ctx context.Context, t *queues.Target) error {
	topic, _, _ := strings.Cut(t.Name, "/")
	if (source{topic: topic}).several() {
		t.Others = append(t.Others, "retention.bytes of its topics was not read")
		return nil
	}
	settings, err := b.cluster.topicSettings(ctx, topic)
	if limit := retentionOf(settings).bytes; limit > 0 {
		t.MaxBytes = &limit
	}
	return err
}

// InspectMessages is for Holdfast's own check before a move.
func (b *Broker) InspectMessages() queues.InspectFunc {
	i := &copyInspector{broker: b, copies: copyBuilder{broker: b}, compacted: map[string]*compactedTopic{}, sources: map[string]*recentRecords{}}
	return func(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) (err error) {
		if to.Queue != "" && to.Queue == m.Queue { // it only returns to its failure queue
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

// copyInspector holds what one move has looked up.
type copyInspector struct {
	broker    *Broker
	copies    copyBuilder
	compacted map[string]*compactedTopic // nil for any other topic
	sources   map[string]*recentRecords

	commits   map[string]kadm.OffsetResponses
	groups    []string // sorted
	commitsAt time.Time
}

// readBy returns a group that has committed past m in its dead-letter topic, or "".
func (i *copyInspector) readBy(ctx context.Context, m *broker.Stored) (string, error) {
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

// lookForRedrive searches the source of m, because most readers of dead letters only log, alert or archive.
func (i *copyInspector) lookForRedrive(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) {
	original := dlqformat.DeadLetter{Headers: m.Message.Headers, Body: m.Message.Body}.KafkaSource()
	topic, _, _ := strings.Cut(cmp.Or(original.Topic, to.Queue, to.Exchange), "/")
	if i.sources[topic] == nil {
		i.sources[topic] = &recentRecords{topic: topic, logs: i.broker.logs}
	}
	recent := i.sources[topic]
	recent.cover(ctx, m.Message.Timestamp, i.commitsAt)
	switch {
	case recent.repeats(keyOfCopy(m, to), m.FreshBody(), m.Message.Timestamp, original):
		facts.RedrivenBy = facts.ReadBy
	case recent.incomplete != nil:
		facts.SourceSearch = fmt.Sprintf("topic %s was not searched to its end for copies (%v)", topic, recent.incomplete)
	default:
		facts.SourceSearch = "topic " + topic + " has no later copy of those that this sends"
	}
}

func keyOfCopy(m *broker.Stored, target broker.Target) []byte {
	if target.Key != "" {
		return keyBytes(target.Key)
	}
	return Key(m.Message)
}

func (i *copyInspector) rehashed(ctx context.Context, m *broker.Stored, target broker.Target) bool {
	if i.broker.cluster.conf.Partitioner != "" || keyOfCopy(m, target) == nil {
		return false
	}
	to, err := i.copies.resolve(ctx, target)
	if err != nil || to.kind != foreignTopic || len(to.partitions) < 2 || to.replayOf != "" {
		return false
	}
	_, kept := to.partitionFor(firstPartition(m.Message, restoreRecord(m), target))
	return !kept
}

func (i *copyInspector) superseded(ctx context.Context, m *broker.Stored, target broker.Target) (bool, error) {
	key := keyOfCopy(m, target)
	to, err := i.copies.resolve(ctx, target)
	if key == nil || broker.Permanent(err) || isAny(err, broker.ErrUnrouted) || to.kind != foreignTopic { // the copy itself reports a wrong target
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
	original := dlqformat.KafkaPosition(m.Message.Headers)
	if original.Topic != to.name {
		original = dlqformat.DeadLetter{Headers: m.Message.Headers, Body: m.Message.Body}.KafkaSource()
	}
	return topic.hasNewer(ctx, key, m.FreshBody(), original)
}
