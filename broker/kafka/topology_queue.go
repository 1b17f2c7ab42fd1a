package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
)

// queueTopology is a queue whose topics are ready for a consumer.
type queueTopology struct {
	source
	topics   map[topicKind]topicInfo // the source is the foreignTopic
	start    map[int32]int64         // where the source's partitions without a commit begin
	warnings []string
}

func (t queueTopology) consumed() []string {
	return []string{t.topic, t.topics[retryTopic].name, t.topics[holdTopic].name}
}

// kindOf finds a topic by its name, or by its id if the name is empty.
func (t queueTopology) kindOf(name string, id [16]byte) (topicKind, bool) {
	for kind, info := range t.topics {
		if info.name == name || name == "" && info.id == id {
			return kind, true
		}
	}
	return foreignTopic, false
}

// prepareQueue finds the source, creates the driver's topics, and checks their grants and settings. If a topic or a grant is
// missing, the error lists all that the queue needs, so that nobody has to ask an administrator twice.
func (b *Broker) prepareQueue(ctx context.Context, src source, delays int) (queueTopology, error) {
	t := queueTopology{source: src}
	found, err := b.cluster.describeSource(ctx, src)
	if err != nil && !isDenied(err) {
		return t, err
	}
	specs := b.cluster.ownTopics(ctx, src, delays)
	if err == nil {
		t.topics, err = b.cluster.grantedTopics(ctx, found.info, specs)
	}
	if setup, ok := errors.AsType[*setupError](err); ok {
		return t, &setupError{setup.cause, b.names.setupCommands(src, specs)}
	} else if isDenied(err) {
		return t, &setupError{err, b.names.setupCommands(src, specs)}
	}
	for i, kind := range ownKinds {
		if err == nil {
			err = t.checkSettings(ctx, b, kind, specs[i])
		}
	}
	if err != nil {
		return t, err
	}
	t.checkRetryTopic(ctx, b, specs[0].partitions)
	t.start, err = b.startOffsets(ctx, found)
	return t, err
}

func (c *cluster) grantedTopics(ctx context.Context, src topicInfo, specs []topicSpec) (map[topicKind]topicInfo, error) {
	const read, write = kmsg.ACLOperationRead, kmsg.ACLOperationWrite
	infos, err := c.ensureTopics(ctx, specs...)
	if err != nil {
		return nil, err
	}
	topics := map[topicKind]topicInfo{foreignTopic: src}
	for i, kind := range ownKinds {
		topics[kind] = infos[i]
	}
	return topics, cmp.Or(src.needs(read), topics[retryTopic].needs(read, write), topics[holdTopic].needs(read, write), topics[parkedTopic].needs(write))
}

func (t *queueTopology) warn(format string, args ...any) {
	t.warnings = append(t.warnings, fmt.Sprintf(format, args...))
}

// checkSettings refuses a topic that would delete parked or held records, and warns of smaller risks.
func (t *queueTopology) checkSettings(ctx context.Context, b *Broker, kind topicKind, spec topicSpec) error {
	var settings map[string]string
	err := b.cluster.duringElections(ctx, "topic "+spec.name, func(ctx context.Context, _ bool) (err error) {
		if settings, err = b.cluster.topicSettings(ctx, spec.name); isUnknownTopic(err) {
			return kerr.UnknownTopicOrPartition // a new topic has not reached every broker yet
		}
		return err
	})
	if isDenied(err) {
		t.warn("cannot check that topic %s keeps its records: grant DescribeConfigs on it", spec.name)
		return nil
	} else if err != nil {
		return err
	}
	for _, limit := range []string{settingRetention, settingRetentionBytes} {
		if !strings.Contains(settings[settingCleanup], "delete") || cmp.Or(settings[limit], "-1") == "-1" {
			continue
		}
		fault := fmt.Sprintf("topic %s deletes records that still wait (%s=%s)", spec.name, limit, settings[limit])
		if kind != retryTopic {
			return &setupError{fmt.Errorf("kafka: %s: %w", fault, broker.ErrMismatch), []string{alterCommand(spec.name, settingCleanup, "compact")}}
		}
		t.warn("%s; run: %s", fault, alterCommand(spec.name, limit, "-1"))
	}
	has, _ := strconv.Atoi(settings[settingMaxBytes])
	if wanted, _ := strconv.Atoi(spec.settings[settingMaxBytes]); has < wanted && b.cluster.raiseMaxBytes(ctx, spec.name, wanted) != nil {
		t.warn("topic %s has no room for a copy of the largest record; run: %s", spec.name, maxBytesCommand(spec.name, wanted))
	}
	return nil
}

// checkRetryTopic adds partitions for a backoff schedule or a source that has grown.
func (t *queueTopology) checkRetryTopic(ctx context.Context, b *Broker, partitions int) {
	info := t.topics[retryTopic]
	if !info.allows(kmsg.ACLOperationDelete) {
		t.warn("finished retries stay in topic %s; run: %s", info.name, grantCommand("topic", info.name, "Delete"))
	}
	if len(info.partitions) >= partitions {
		return
	}
	if !b.conf.NoCreate {
		ctx, cancel := b.cluster.callContext(ctx)
		defer cancel()
		results, err := b.cluster.admin.UpdatePartitions(ctx, partitions, info.name)
		if err = cmp.Or(err, results.Error()); err == nil || errors.Is(err, kerr.InvalidPartitions) { // another member was faster
			b.producer.batched.ForceMetadataRefresh()
			return
		}
	}
	t.warn("topic %s needs %d partitions and has %d, so some retries can be late; run: "+
		`kafka-topics.sh --bootstrap-server "$BOOTSTRAP" --alter --topic %[1]s --partitions %[2]d`, info.name, partitions, len(info.partitions))
}

// raiseMaxBytes makes one of the driver's topics take records of that size.
func (c *cluster) raiseMaxBytes(ctx context.Context, topic string, size int) error {
	if c.conf.NoCreate || size > maxRecord {
		return unsupported("a higher limit for topic %s", topic)
	}
	settings, err := c.topicSettings(ctx, topic)
	if has, _ := strconv.Atoi(settings[settingMaxBytes]); err != nil || has >= size {
		return err
	}
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	results, err := c.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: settingMaxBytes, Value: new(strconv.Itoa(size))}}, topic)
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}

func maxBytesCommand(topic string, size int) string {
	return alterCommand(topic, settingMaxBytes, strconv.Itoa(size))
}

// startOffsets fixes the start of a new group now, so that no record slips through before its first commit. Once the group
// has run, a partition without a commit was added later, and all its records are new.
func (b *Broker) startOffsets(ctx context.Context, src sourceInfo) (map[int32]int64, error) {
	if len(src.commits[src.topic]) >= len(src.info.partitions) {
		return nil, nil
	}
	hasRun := len(src.commits[src.topic]) > 0 && len(src.commits[b.names.topic(src.source, retryTopic)]) > 0
	logs, err := b.logs.list(ctx, src.topic)
	start := map[int32]int64{}
	for _, p := range logs {
		if start[p.partition] = p.from; b.conf.Start == StartLatest && !hasRun {
			start[p.partition] = p.to
		}
	}
	return start, err
}
