package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// This file describes and creates the driver's own topics. Each queue has a retry, a hold and a parked topic for copies
// of failed records, which should be as safe there as in the source. All queues share the marks topic, which notes
// removed dead letters, and the receipt topics, which report on replays.

const (
	settingCleanup        = "cleanup.policy"
	settingMaxBytes       = "max.message.bytes"
	settingMinInSync      = "min.insync.replicas"
	settingRetention      = "retention.ms"
	settingRetentionBytes = "retention.bytes"
	settingSegmentTime    = "segment.ms"

	// defaultMaxBytes is Kafka's default for max.message.bytes.
	defaultMaxBytes = 1048588

	// copyHeadroom is how much larger than its original a copy may be, for the headers that describe its failure.
	copyHeadroom = 64 << 10

	// sharedReplicas is the replication factor of the topics that all queues share. Kafka's internal topics have as
	// many by default.
	sharedReplicas = 3
)

// topicSpec describes a topic that the driver needs.
type topicSpec struct {
	name       string
	partitions int
	replicas   int // 0 is the cluster's default
	settings   map[string]string
}

// sourceNeeds is what the driver's topics must offer to be as safe as a queue's topics. Zero is unknown.
type sourceNeeds struct {
	partitions, replicas, minInSync, maxBytes int
}

// needsOf returns the highest value of each kind among the queue's topics.
func (c *cluster) needsOf(ctx context.Context, src sourceInfo) (needs sourceNeeds) {
	for _, info := range src.topics {
		needs.partitions = max(needs.partitions, len(info.partitions))
		needs.replicas = max(needs.replicas, info.replicas())
	}
	all, _ := c.settingsOfTopics(ctx, src.topicNames()...) // without the optional DescribeConfigs grant, the two below stay 0
	for _, settings := range all {
		needs.minInSync = max(needs.minInSync, int(numberIn(settings, settingMinInSync)))
		needs.maxBytes = max(needs.maxBytes, int(numberIn(settings, settingMaxBytes)))
	}
	return needs
}

// weaknesses says how one of the driver's topics is less safe than its source. It reports the first way that it finds.
func (n sourceNeeds) weaknesses(info topicInfo, settings map[string]string) []string {
	if has := info.replicas(); has < n.replicas {
		return []string{fmt.Sprintf("topic %s has a replication factor of %d, and its source has %d, so it loses its records sooner when disks fail. "+
			"Add replicas with kafka-reassign-partitions.sh", info.name, has, n.replicas)}
	}
	if has := int(numberIn(settings, settingMinInSync)); has > 0 && has < n.minInSync { // has is -1 if it is unknown
		return []string{fmt.Sprintf("topic %s has %s=%d, and its source has %d, so a failed node can take confirmed copies with it. To stop that: %s",
			info.name, settingMinInSync, has, n.minInSync, alterCommand(info.name, settingMinInSync, strconv.Itoa(n.minInSync)))}
	}
	return nil
}

// ownTopics describes the retry, hold and parked topic of a queue, in that order (that of ownKinds). delays is the
// number of different delays in its backoff schedule.
func (n names) ownTopics(src source, needs sourceNeeds, delays int) []topicSpec {
	spec := func(kind topicKind, partitions int, settings map[string]string) topicSpec {
		settings[settingMaxBytes] = strconv.Itoa(min(max(needs.maxBytes, defaultMaxBytes)+copyHeadroom, maxRecord))
		if needs.minInSync > 1 { // otherwise it is unknown, or 1, which any default meets
			settings[settingMinInSync] = strconv.Itoa(needs.minInSync)
		}
		return topicSpec{n.topic(src, kind), partitions, needs.replicas, settings}
	}
	if src.isMultiTopic() {
		// Even if each topic has one partition, they can have different owners, who need retry partitions of their own.
		needs.partitions = max(needs.partitions, 2)
	}
	// No copy may expire. So the retry topic has no limit of age or size (-1), and consumers delete its finished
	// copies. The other two are compacted, so that a tombstone can remove any single copy.
	return []topicSpec{
		spec(retryTopic, retryPartitions(delays, needs.partitions), map[string]string{settingCleanup: "delete", settingRetention: "-1", settingRetentionBytes: "-1"}),
		spec(holdTopic, 1, map[string]string{settingCleanup: "compact"}),
		spec(parkedTopic, 1, map[string]string{settingCleanup: "compact"}),
	}
}

// replicated returns spec with up to sharedReplicas replicas, for a topic that has no source to take their number from.
// If the cluster has one broker, or does not answer, spec stays as it is.
func (c *cluster) replicated(ctx context.Context, spec topicSpec) topicSpec {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	if about, err := c.admin.BrokerMetadata(ctx); err == nil && len(about.Brokers) > 1 {
		spec.replicas = min(len(about.Brokers), sharedReplicas)
	}
	return spec
}

// ensureShared creates the marks topic or a receipt topic, unless it exists.
func (c *cluster) ensureShared(ctx context.Context, spec topicSpec) (topicInfo, error) {
	info, err := c.describeTopic(ctx, spec.name) // usually it exists, which saves replicated's request
	if !errors.Is(err, broker.ErrMissing) {
		return info, err
	}
	infos, err := c.ensureTopics(ctx, c.replicated(ctx, spec))
	if err != nil {
		return info, err
	}
	return infos[0], nil
}

// ensureTopics creates the topics that are missing, and waits until a broker knows them, for CallTimeout at most. It
// looks first, because without the right to create, even an existing topic gives an error.
func (c *cluster) ensureTopics(ctx context.Context, specs ...topicSpec) ([]topicInfo, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	for tries := 0; ; tries++ {
		infos, missing, err := c.findTopics(ctx, specs) // it fails once ctx has ended, which ends the loop
		if err != nil || len(missing) == 0 {
			return infos, err
		}
		if tries%8 == 0 { // at first, and again every eighth time, in case a topic was still being deleted
			if err := c.createTopics(ctx, missing, forReal); err != nil {
				return nil, err
			}
		}
		wait.Sleep(ctx, backoff(tries))
	}
}

// findTopics returns an info for each spec, in their order, and the specs whose topics do not exist. A missing topic is
// no error.
func (c *cluster) findTopics(ctx context.Context, specs []topicSpec) (infos []topicInfo, missing []topicSpec, err error) {
	var topics []string
	for _, spec := range specs {
		topics = append(topics, spec.name)
	}
	infos, err = c.describeTopics(ctx, topics...)
	for i, info := range infos {
		if errors.Is(info.err, broker.ErrMissing) {
			missing = append(missing, specs[i])
		} else {
			err = cmp.Or(err, info.err)
		}
	}
	return infos, missing, err
}

// changeMode says whether a request changes the cluster.
type changeMode bool

const (
	forReal      changeMode = false
	validateOnly changeMode = true
)

// createTopics creates the topics. If it may not, the error is a setupError with the commands by which an administrator
// can create all of them.
func (c *cluster) createTopics(ctx context.Context, specs []topicSpec, mode changeMode) error {
	if c.conf.NoCreate {
		return &setupError{fmt.Errorf("kafka: topic %s does not exist, and creating topics is turned off: %w", specs[0].name, broker.ErrConfig), createCommands(specs)}
	}
	for _, spec := range specs {
		_, err := c.createAsAllowed(ctx, spec, mode)
		if broker.Permanent(err) {
			return &setupError{err, createCommands(specs)}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// createAsAllowed asks for less each time that a managed service refuses a setting. It returns what was accepted, or
// spec with the error.
func (c *cluster) createAsAllowed(ctx context.Context, spec topicSpec, mode changeMode) (accepted topicSpec, err error) {
	for _, next := range spec.alternatives() {
		err = c.createTopic(ctx, next, mode)
		if err == nil {
			return next, nil
		}
		if !isAny(err, kerr.InvalidConfig, kerr.PolicyViolation, kerr.InvalidRequest) { // the ways to refuse a setting
			break
		}
	}
	return spec, err
}

// alternatives returns spec, and then versions of it with fewer settings, in the order in which to try them. The first
// to go is segment.ms, which is only tuning. Next is the extra room for copies, and then max.message.bytes itself. Then
// the same sizes are tried without min.insync.replicas, which a service that refuses it has set for all topics. The
// replicas, and the settings that keep records, always stay.
func (spec topicSpec) alternatives() []topicSpec {
	all := []topicSpec{spec}
	sizes := []string{spec.settings[settingMaxBytes], ""} // "" leaves the setting out
	if size := numberIn(spec.settings, settingMaxBytes); size > 0 {
		sizes = slices.Insert(sizes, 1, strconv.FormatInt(size-copyHeadroom, 10))
	}
	for _, minInSync := range []string{spec.settings[settingMinInSync], ""} {
		for _, size := range sizes {
			next := spec.with(settingSegmentTime, "").with(settingMaxBytes, size).with(settingMinInSync, minInSync)
			// Dropping a setting that spec does not have changes nothing, so skip duplicates.
			if !slices.ContainsFunc(all, func(other topicSpec) bool { return maps.Equal(other.settings, next.settings) }) {
				all = append(all, next)
			}
		}
	}
	return all
}

// with returns a copy of spec. An empty value removes the setting.
func (spec topicSpec) with(setting, value string) topicSpec {
	spec.settings = maps.Clone(spec.settings)
	if value == "" {
		delete(spec.settings, setting)
	} else {
		spec.settings[setting] = value
	}
	return spec
}

// createTopic asks once for a topic. It succeeds if the topic exists already.
func (c *cluster) createTopic(ctx context.Context, spec topicSpec, mode changeMode) error {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	// A replication factor of -1 is the cluster's default.
	topic := kmsg.CreateTopicsRequestTopic{Topic: spec.name, NumPartitions: int32(spec.partitions), ReplicationFactor: int16(cmp.Or(spec.replicas, -1))}
	for name, value := range spec.settings {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(c.conf.CallTimeout / time.Millisecond)
	req.ValidateOnly = bool(mode)
	req.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return classify("create topic "+spec.name, err)
	}
	for _, t := range resp.Topics {
		if t.ErrorCode == 0 || t.ErrorCode == kerr.TopicAlreadyExists.Code {
			continue
		}
		err = kerr.ErrorForCode(t.ErrorCode)
		if t.ErrorMessage != nil {
			err = fmt.Errorf("%w (%.300s)", err, *t.ErrorMessage) // cut to a length that can be shown
		}
		if isAny(err, kerr.InvalidConfig, kerr.InvalidTopicException) { // classify would call these refused or missing
			err = fmt.Errorf("%w: %w", broker.ErrConfig, err)
		}
	}
	return classify("create topic "+spec.name, err)
}

// setupError is an error that an administrator can fix with these commands.
type setupError struct {
	cause    error
	commands []string
}

func (e *setupError) Unwrap() error { return e.cause }

func (e *setupError) Error() string {
	return e.cause.Error() + "\nAsk an administrator to run:\n  " + strings.Join(e.commands, "\n  ")
}

// setupCommands returns the commands that create a queue's topics, and grant its consumer access to them, to its source
// and to its group.
func (n names) setupCommands(src sourceInfo, specs []topicSpec) []string {
	commands := append(createCommands(specs), grantCommand("group", src.group, "Read"))
	for _, topic := range src.topicsToGrant() {
		commands = append(commands, grantCommand("topic", topic, "Read", "DescribeConfigs"))
	}
	return append(commands,
		grantCommand("topic", n.topic(src.source, retryTopic), "Read", "Write", "DescribeConfigs", "Delete"),
		grantCommand("topic", n.topic(src.source, holdTopic), "Read", "Write", "DescribeConfigs"),
		grantCommand("topic", n.topic(src.source, parkedTopic), "Write", "DescribeConfigs"),
	)
}

// topicsToGrant returns the queue's source topics. It prefers the names in the queue, which are known even if the
// topics could not be described.
func (s sourceInfo) topicsToGrant() []string {
	if listed := s.listed(); listed != nil {
		return listed
	}
	return s.topicNames()
}

func createCommands(specs []topicSpec) (commands []string) {
	for _, spec := range specs {
		spec = spec.with(settingSegmentTime, "") // it is only tuning, and managed services refuse it
		command := `kafka-topics.sh --bootstrap-server "$BOOTSTRAP" --create --if-not-exists --topic ` + spec.name
		if spec.partitions != defaultPartitions {
			command += fmt.Sprintf(" --partitions %d", spec.partitions)
		}
		if spec.replicas > 1 {
			command += fmt.Sprintf(" --replication-factor %d", spec.replicas)
		}
		for _, name := range slices.Sorted(maps.Keys(spec.settings)) {
			command += " --config " + name + "=" + spec.settings[name]
		}
		commands = append(commands, command)
	}
	return commands
}

func grantCommand(resource, name string, operations ...string) string {
	return fmt.Sprintf(`kafka-acls.sh --bootstrap-server "$BOOTSTRAP" --add --allow-principal "$PRINCIPAL" --%s=%s --operation %s`,
		resource, textfmt.ShellWord(name), strings.Join(operations, " --operation "))
}

func alterCommand(topic, setting, value string) string {
	return fmt.Sprintf(`kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --alter --topic %s --add-config %s=%s`, topic, setting, value)
}
