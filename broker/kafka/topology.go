package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/wait"
)

const (
	settingCleanup        = "cleanup.policy"
	settingMaxBytes       = "max.message.bytes"
	settingRetention      = "retention.ms"
	settingRetentionBytes = "retention.bytes"

	// defaultMaxBytes is Kafka's default for max.message.bytes.
	defaultMaxBytes = 1048588

	// copyHeadroom is how much larger than its original a copy may be.
	copyHeadroom = 64 << 10
)

// sourceInfo is what the cluster says about a queue.
type sourceInfo struct {
	source
	info    topicInfo
	commits kadm.OffsetResponses // of the group, on all its topics
}

// ledger returns the group's ledger of a partition.
func (s sourceInfo) ledger(topic string, partition int32) ledger {
	commit, _ := s.commits.Lookup(topic, partition)
	return decodeLedger(commit.At, commit.Metadata)
}

// describeSource finds a queue. A group that has no offset on the topic is missing, unless it is declared or Config.Start is set.
func (c *cluster) describeSource(ctx context.Context, src source) (sourceInfo, error) {
	info, err := c.describeTopic(ctx, src.topic)
	if err != nil {
		return sourceInfo{}, fmt.Errorf("queue %v: %w", src, err)
	}
	commits, err := c.groupOffsets(ctx, src.group)
	if err != nil {
		return sourceInfo{}, err
	}
	_, declared := c.declared.Load(src)
	if len(commits[src.topic]) == 0 && c.conf.Start == "" && !declared {
		return sourceInfo{}, fmt.Errorf("kafka: queue %v: the group has no offsets on this topic. If it is new, or its offsets have expired, "+
			"add start=earliest or start=latest to the URL: %w", src, broker.ErrMissing)
	}
	return sourceInfo{src, info, commits}, nil
}

func (c *cluster) groupOffsets(ctx context.Context, group string) (kadm.OffsetResponses, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	commits, err := c.admin.FetchOffsets(ctx, group)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, classify(fmt.Sprintf("read the offsets of group %q", group), err)
	}
	return commits, nil
}

// topicSpec describes a topic that the driver needs. It has the cluster's default replication.
type topicSpec struct {
	name       string
	partitions int
	settings   map[string]string
}

// ownTopics describes the topics of a queue whose backoff schedule has that many delays, in the order of ownKinds.
func (c *cluster) ownTopics(ctx context.Context, src source, delays int) []topicSpec {
	settings, _ := c.topicSettings(ctx, src.topic) // DescribeConfigs is optional
	limit, err := strconv.ParseInt(settings[settingMaxBytes], 10, 64)
	if err != nil {
		limit = defaultMaxBytes
	}
	maxBytes := strconv.FormatInt(min(max(limit, defaultMaxBytes)+copyHeadroom, maxRecord), 10)
	compacted := map[string]string{settingCleanup: "compact", settingMaxBytes: maxBytes}
	info, _ := c.describeTopic(ctx, src.topic)
	return []topicSpec{
		{c.names.topic(src, retryTopic), retryPartitions(delays, len(info.partitions)), map[string]string{
			settingCleanup: "delete", settingRetention: "-1", settingRetentionBytes: "-1", settingMaxBytes: maxBytes,
		}},
		{c.names.topic(src, holdTopic), 1, compacted},
		{c.names.topic(src, parkedTopic), 1, compacted},
	}
}

// ensureTopics creates the topics that are missing, and waits until a broker knows them. It looks first, because without
// the right to create, even an existing topic gives an error.
func (c *cluster) ensureTopics(ctx context.Context, specs ...topicSpec) ([]topicInfo, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	var topics []string
	for _, spec := range specs {
		topics = append(topics, spec.name)
	}
	for tries := 0; ; tries++ {
		infos, err := c.describeTopics(ctx, topics...)
		if err != nil {
			return nil, err
		}
		var missing []topicSpec
		for i, info := range infos {
			if errors.Is(info.err, broker.ErrMissing) {
				missing = append(missing, specs[i])
			} else if info.err != nil {
				return nil, info.err
			}
		}
		if len(missing) == 0 {
			return infos, nil
		}
		if tries%8 == 0 { // again, in case one was still being deleted
			if err := c.createTopics(ctx, missing); err != nil {
				return nil, err
			}
		}
		wait.Sleep(ctx, backoff(tries))
	}
}

func (c *cluster) createTopics(ctx context.Context, specs []topicSpec) error {
	if c.conf.NoCreate {
		return &setupError{fmt.Errorf("kafka: topic %s does not exist, and creating topics is turned off: %w", specs[0].name, broker.ErrConfig), createCommands(specs)}
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(c.conf.CallTimeout / time.Millisecond)
	for _, spec := range specs {
		t := kmsg.CreateTopicsRequestTopic{Topic: spec.name, NumPartitions: int32(spec.partitions), ReplicationFactor: -1}
		for name, value := range spec.settings {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return classify("create topic "+specs[0].name, err)
	}
	i := slices.IndexFunc(resp.Topics, func(t kmsg.CreateTopicsResponseTopic) bool {
		return t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code
	})
	if i < 0 {
		return nil
	}
	t := resp.Topics[i]
	if err = kerr.ErrorForCode(t.ErrorCode); t.ErrorMessage != nil {
		err = fmt.Errorf("%w (%.300s)", err, *t.ErrorMessage)
	}
	if isAny(err, kerr.InvalidConfig, kerr.InvalidTopicException) {
		err = fmt.Errorf("%w: %w", broker.ErrConfig, err)
	}
	if err = classify("create topic "+t.Topic, err); broker.Permanent(err) {
		return &setupError{err, createCommands(specs)}
	}
	return err
}
