package kafka

import (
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
	settings, err := b.cluster.topicSettings(ctx, topic)
	if err != nil {
		return fmt.Errorf("a copy may replace a newer value if topic %s is compacted: %w", topic, err)
	}
	t.Compacted = retentionOf(settings).compacted
	return nil
}

// InspectMessages is for Holdfast's own check before a move.
func (b *Broker) InspectMessages() queues.InspectFunc {
	i := &copyInspector{broker: b, copies: copyBuilder{broker: b}, compacted: map[string]*compactedTopic{}}
	return func(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) (err error) {
		facts.RedrivenBy, err = i.redrivenBy(ctx, m)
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

	commits   map[string]kadm.OffsetResponses
	groups    []string // sorted
	commitsAt time.Time
}

// recordPosition reads [HeaderPosition]. Its result has no topic if that fails.
func recordPosition(m *broker.Message) (at dlqformat.KafkaSource) {
	text, _ := m.Headers[HeaderPosition].(string)
	topic, rest, _ := strings.Cut(text, "/")
	if _, err := fmt.Sscanf(rest, "%d/%d@", &at.Partition, &at.Offset); err == nil {
		at.Topic = topic
	}
	return at
}

// redrivenBy returns a group that has committed past m in its dead-letter topic, or "".
func (i *copyInspector) redrivenBy(ctx context.Context, m *broker.Stored) (string, error) {
	at := recordPosition(m.Message)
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
		if commit, ok := i.commits[group].Lookup(at.Topic, int32(at.Partition)); ok && commit.At > at.Offset && !onlyLogs(group, m.Message) {
			return group, nil
		}
	}
	return "", nil
}

// onlyLogs recognises groups that read dead letters without sending them again. Spring's retry topics always come with
// such a listener, in the service's group or in one named after it.
func onlyLogs(group string, m *broker.Message) bool {
	_, retried := m.Headers["kafka_original-topic"]
	return isConsoleGroup(group) || retried && strings.TrimSuffix(group, "-dlt") == dlqformat.KafkaSourceOf(m.Headers).Group
}

func (i *copyInspector) superseded(ctx context.Context, m *broker.Stored, target broker.Target) (bool, error) {
	key := Key(m.Message)
	if target.Key != "" {
		key = keyBytes(target.Key)
	}
	to, err := i.copies.resolve(ctx, target)
	if key == nil || broker.Permanent(err) || to.kind != foreignTopic { // the copy itself reports a wrong target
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
	original := recordPosition(m.Message)
	if original.Topic != to.name {
		original = dlqformat.DeadLetter{Headers: m.Message.Headers, Body: m.Message.Body}.KafkaSource()
	}
	return topic.hasNewer(ctx, key, m.FreshBody(), original)
}
