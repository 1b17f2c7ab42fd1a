package kafka

// Before a consumer starts, this file creates and checks the topics of its queue. The consumer reads the sources, and
// the retry and hold topics.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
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
	own      map[topicKind]topicInfo // where copies go
	consumed consumedTopics          // grows when a new topic matches a pattern; the session's lock guards that
	start    map[partitionID]int64   // where the partitions without a commit begin
	warnings []string
}

// consumedTopic is a topic to which a member subscribes.
type consumedTopic struct {
	name       string
	id         [16]byte // Kafka's UUID of the topic
	kind       topicKind
	partitions int
	trimmable  bool   // it is a retry topic from which this user may delete finished copies
	copiesOf   string // the source of a retry topic or a hold topic, which may be groupTopics
}

type consumedTopics map[string]*consumedTopic

func (c consumedTopics) add(info topicInfo, kind topicKind, copiesOf string) {
	c[info.name] = &consumedTopic{
		name: info.name, id: info.id, kind: kind, partitions: len(info.partitions), copiesOf: copiesOf,
		trimmable: kind == retryTopic && info.allows(kmsg.ACLOperationDelete),
	}
}

func (c consumedTopics) names() []string { return slices.Sorted(maps.Keys(c)) }

// find returns the topic with that name, or with that id if the name is empty. It returns nil if there is none.
func (c consumedTopics) find(name string, id [16]byte) *consumedTopic {
	for _, topic := range c {
		matchesByID := name == "" && topic.id == id
		if topic.name == name || matchesByID {
			return topic
		}
	}
	return nil
}

// sourcePartitions returns how many partitions topic has, if it is one of the queue's sources. Otherwise it returns 0.
func (c consumedTopics) sourcePartitions(topic string) int {
	if t := c[topic]; t != nil && t.kind == appTopic {
		return t.partitions
	}
	return 0
}

// queueSetup prepares a queue for a consumer, or finds out whether that would work.
type queueSetup struct {
	queueTopology
	broker *Broker
	mode   changeMode  // forReal, or validateOnly, which asks the cluster whether it would accept each change
	needs  sourceNeeds // the sources' partitions, replicas and record size, which the driver's topics should match
}

// prepareQueue finds the source, creates the driver's topics, and checks their grants and settings. If a topic or a
// grant is missing, the error lists all that the queue needs, so that nobody has to ask an administrator twice. delays
// is the number of different retry delays.
func (b *Broker) prepareQueue(ctx context.Context, src source, delays int, mode changeMode) (queueTopology, error) {
	if src.topic == groupTopics {
		return queueTopology{}, fmt.Errorf("%w: kafka: a consumer must name its topics, as in orders,payments/%.100s, or give a pattern", broker.ErrConfig, src.group)
	}
	s := &queueSetup{queueTopology: queueTopology{source: src, own: map[topicKind]topicInfo{}, consumed: consumedTopics{}}, broker: b, mode: mode}
	found, err := b.cluster.describeSource(ctx, src)
	if err == nil {
		err = s.decideStart(ctx, found) // first, so that a refusal leaves no topics
	}
	if err != nil && !isDenied(err) { // after a missing grant, go on: the list of what is needed depends on specs
		return s.queueTopology, err
	}
	s.needs = b.cluster.needsOf(ctx, found)
	specs := b.names.ownTopics(src, s.needs, delays)
	if err == nil {
		err = s.findGrantedTopics(ctx, found, specs)
	}
	// A setupError has the commands with which an administrator fixes one fault. Replace them with those for the whole
	// queue, and give a bare denial the same list.
	if setup, ok := errors.AsType[*setupError](err); ok {
		return s.queueTopology, &setupError{setup.cause, b.names.setupCommands(found, specs)}
	} else if isDenied(err) {
		return s.queueTopology, &setupError{err, b.names.setupCommands(found, specs)}
	}
	for i, kind := range ownKinds {
		if _, exists := s.own[kind]; exists && err == nil { // with validateOnly, a topic may not exist yet
			err = s.checkSettings(ctx, kind, specs[i])
		}
	}
	if err != nil {
		return s.queueTopology, err
	}
	s.checkRetryTopic(ctx, specs[0].partitions) // specs are in the order of ownKinds, the retry topic first
	err = s.addEarlierTopics(ctx, found)
	return s.queueTopology, err
}

// findGrantedTopics creates the driver's topics, fills in s.own and s.consumed, and checks this user's grants on all
// topics.
func (s *queueSetup) findGrantedTopics(ctx context.Context, src sourceInfo, specs []topicSpec) (err error) {
	const read, write = kmsg.ACLOperationRead, kmsg.ACLOperationWrite
	for _, info := range src.topics {
		s.consumed.add(info, appTopic, "")
		err = cmp.Or(err, info.checkGranted(read))
	}
	if err != nil {
		return err
	}
	infos, err := s.ensureTopics(ctx, specs)
	if err != nil {
		return err
	}
	for i, kind := range ownKinds {
		if infos[i].err != nil { // the topic is missing, because its creation was only validated
			continue
		}
		s.own[kind] = infos[i]
		if kind == parkedTopic { // the consumer only writes to it
			err = cmp.Or(err, infos[i].checkGranted(write))
			continue
		}
		s.consumed.add(infos[i], kind, s.canonical().topic) // the one source, or groupTopics for a list or a pattern
		err = cmp.Or(err, infos[i].checkGranted(read, write))
	}
	return err
}

// ensureTopics creates the missing topics, and returns a description for each spec. With validateOnly it creates
// nothing, and the description of a missing topic has an error.
func (s *queueSetup) ensureTopics(ctx context.Context, specs []topicSpec) ([]topicInfo, error) {
	c := s.broker.cluster
	if s.mode == forReal {
		return c.ensureTopics(ctx, specs...)
	}
	infos, missing, err := c.findTopics(ctx, specs)
	if err == nil && len(missing) > 0 {
		err = c.createTopics(ctx, missing, validateOnly)
	}
	return infos, err
}

// addEarlierTopics makes a member also read the retry and hold topics that its group had under another name, because
// copies may still wait there. For TOPIC/GROUP these are the topics of */GROUP, in case the group has read a list
// before. For a list or a pattern they are those of each TOPIC/GROUP.
func (s *queueSetup) addEarlierTopics(ctx context.Context, src sourceInfo) error {
	earlier := []source{src.wholeGroup()}
	if src.isMultiTopic() {
		earlier = nil
		for _, topic := range src.topicNames() {
			earlier = append(earlier, source{topic, src.group})
		}
	}
	var topics []string
	for _, queue := range earlier {
		topics = append(topics, s.broker.names.topic(queue, retryTopic), s.broker.names.topic(queue, holdTopic))
	}
	infos, err := s.broker.cluster.describeTopics(ctx, topics...)
	for i, info := range infos {
		if isMissingOrDenied(info.err) { // without a grant, Kafka does not say whether a topic exists
			continue
		}
		if denied := info.checkGranted(kmsg.ACLOperationRead, kmsg.ACLOperationWrite); denied != nil {
			s.warn("copies that wait in topic %s do not run: %v", info.name, denied)
			continue
		}
		err = cmp.Or(err, info.err)
		s.consumed.add(info, s.broker.names.kindOf(info.name), earlier[i/2].topic) // each queue has two topics
	}
	return err
}

func (s *queueSetup) warn(format string, args ...any) {
	s.warnings = append(s.warnings, fmt.Sprintf(format, args...))
}

// checkSettings refuses a topic that would delete parked or held records, and warns of smaller risks. It raises
// max.message.bytes if that is too low for a copy.
func (s *queueSetup) checkSettings(ctx context.Context, kind topicKind, spec topicSpec) error {
	c := s.broker.cluster
	var settings map[string]string
	err := c.retryTransient(ctx, "topic "+spec.name, func(ctx context.Context, _ bool) (err error) {
		if settings, err = c.topicSettings(ctx, spec.name); isUnknownTopic(err) {
			return kerr.UnknownTopicOrPartition // a new topic has not reached every broker yet
		}
		return err
	})
	s.warnings = append(s.warnings, s.needs.weaknesses(s.own[kind], settings)...)
	if isDenied(err) {
		s.warn("cannot check that topic %s keeps its records: grant DescribeConfigs on it", spec.name)
		return nil
	} else if err != nil {
		return err
	}
	for _, limit := range []string{settingRetention, settingRetentionBytes} {
		limitsApply := strings.Contains(settings[settingCleanup], "delete") // not if the policy is just "compact"
		unlimited := cmp.Or(settings[limit], "-1") == "-1"
		if !limitsApply || unlimited {
			continue
		}
		fault := fmt.Sprintf("topic %s deletes records that still wait (%s=%s)", spec.name, limit, settings[limit])
		if kind != retryTopic { // the hold topic and the parked topic are meant to be compacted instead
			return &setupError{fmt.Errorf("kafka: %s: %w", fault, broker.ErrMismatch), []string{alterCommand(spec.name, settingCleanup, "compact")}}
		}
		s.warn("%s; run: %s", fault, alterCommand(spec.name, limit, "-1"))
	}
	has := numberIn(settings, settingMaxBytes)
	wanted := numberIn(spec.settings, settingMaxBytes)
	if has < wanted && c.changeMaxBytes(ctx, spec.name, int(wanted), s.mode) != nil {
		s.warn("topic %s has no room for a copy of the largest record; if the cluster allows it, run: %s", spec.name, maxBytesCommand(spec.name, int(wanted)))
	}
	return nil
}

// checkRetryTopic raises the retry topic to that many partitions. It needs more of them if the backoff schedule has
// more delays, or the source more partitions, than when it was created. It warns if it cannot add them, and if finished
// retries cannot be deleted.
func (s *queueSetup) checkRetryTopic(ctx context.Context, partitions int) {
	info, exists := s.own[retryTopic]
	if !exists {
		return
	}
	if !info.allows(kmsg.ACLOperationDelete) {
		s.warn("finished retries stay in topic %s, so a reset of the group's offsets can repeat them, or skip those that wait; run: %s",
			info.name, grantCommand("topic", info.name, "Delete"))
	}
	if len(info.partitions) < partitions && !s.addPartitions(ctx, info.name, partitions) {
		s.warn("topic %s needs %d partitions and has %d, so some retries can be late; run: "+
			`kafka-topics.sh --bootstrap-server "$BOOTSTRAP" --alter --topic %[1]s --partitions %[2]d`, info.name, partitions, len(info.partitions))
	}
}

func (s *queueSetup) addPartitions(ctx context.Context, topic string, total int) (added bool) {
	b := s.broker
	if b.conf.NoCreate {
		return false
	}
	ctx, cancel := b.cluster.callContext(ctx)
	defer cancel()
	update := b.cluster.admin.UpdatePartitions
	if s.mode == validateOnly {
		update = b.cluster.admin.ValidateUpdatePartitions
	}
	results, err := update(ctx, total, topic)
	err = cmp.Or(err, results.Error())
	b.producer.batched.ForceMetadataRefresh() // so that the client that writes copies learns of the new partitions
	// InvalidPartitions means that the topic has that many already: another member was faster.
	return err == nil || errors.Is(err, kerr.InvalidPartitions)
}

// raiseMaxBytes makes one of the driver's topics take records of that size.
func (c *cluster) raiseMaxBytes(ctx context.Context, topic string, size int) error {
	return c.changeMaxBytes(ctx, topic, size, forReal)
}

// changeMaxBytes raises the topic's max.message.bytes to size, unless it is that high already. It refuses if
// Config.NoCreate forbids changes, or size exceeds the largest record that the driver sends.
func (c *cluster) changeMaxBytes(ctx context.Context, topic string, size int, mode changeMode) error {
	if c.conf.NoCreate || size > maxRecord {
		return unsupported("a higher limit for topic %s", topic)
	}
	settings, err := c.topicSettings(ctx, topic)
	if has, _ := strconv.Atoi(settings[settingMaxBytes]); err != nil || has >= size {
		return err
	}
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	alter := c.admin.AlterTopicConfigs
	if mode == validateOnly {
		alter = c.admin.ValidateAlterTopicConfigs
	}
	results, err := alter(ctx, []kadm.AlterConfig{{Name: settingMaxBytes, Value: new(strconv.Itoa(size))}}, topic)
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}

func maxBytesCommand(topic string, size int) string {
	return alterCommand(topic, settingMaxBytes, strconv.Itoa(size))
}
