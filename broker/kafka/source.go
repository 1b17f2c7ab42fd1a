package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// This file looks up a queue's topics and the group's offsets. The queue */GROUP, whose topic is groupTopics, means
// whichever list or pattern the group has read.

// sourceInfo is what the cluster says about a queue, whose name is in source.
type sourceInfo struct {
	source
	topics  []topicInfo          // one, unless the queue has several
	commits kadm.OffsetResponses // of the group, on all its topics
	paged   pagedLedgers         // only in a backlog

	// subscriber is the group with its members. It is nil unless describeQueue has found a share group (Kafka 4's kind
	// of group, whose start offsets are then in commits), or a group that subscribes but has no offsets yet.
	subscriber *reader
}

func (s sourceInfo) isShareGroup() bool { return s.subscriber != nil && s.subscriber.share }

// ledger returns which records of a partition the group has settled. Holdfast's consumers settle out of order, and list
// the unsettled records in the commit's metadata.
func (s sourceInfo) ledger(topic string, partition int32) ledger {
	if l, isPaged := s.paged.whole[partitionID{topic, partition}]; isPaged {
		return l
	}
	commit, _ := s.commits.Lookup(topic, partition)
	return decodeLedger(commit.At, commit.Metadata)
}

func (s sourceInfo) hasCommits(topic string) bool { return len(s.commits[topic]) > 0 }

func (s sourceInfo) topicNames() (topics []string) {
	for _, info := range s.topics {
		topics = append(topics, info.name)
	}
	return topics
}

// describeSource finds a queue for a consumer. It fails with [broker.ErrMissing] if the group has no offsets for it,
// unless this process has declared it ([Broker.Declare]) or Config.Start is set.
func (c *cluster) describeSource(ctx context.Context, src source) (sourceInfo, error) {
	found, err := c.lookUpSource(ctx, src)
	if err != nil {
		return found, err
	}
	return found, c.checkHasStart(ctx, found)
}

// checkHasStart returns an error if nothing says where the group should start. Guessing would let a typo in the group's
// name process a whole topic again.
func (c *cluster) checkHasStart(ctx context.Context, found sourceInfo) error {
	src := found.source
	// Holdfast's consumers also read the queue's retry topic, so a commit there shows that the group's name is right.
	hasRun := found.hasCommits(c.names.topic(src, retryTopic))
	hasOffsets := hasRun || slices.ContainsFunc(found.topicNames(), found.hasCommits)
	// The advice names the topics' other groups, one of which may be the one that was meant.
	if !hasOffsets && c.conf.Start == "" && !c.isDeclared(src) {
		return fmt.Errorf("kafka: queue %v: the group has no offsets on this topic. %s If the group is new, or its offsets have expired, "+
			"add start=earliest or start=latest to the URL: %w", src, c.readers.beforeStartAdvice(ctx, src.group, found.topicNames()), broker.ErrMissing)
	}
	return nil
}

// lookUpSource finds the topics of a queue and the offsets of its group. Even with an error, found.topics has the
// topics that were described, so that the caller can list the grants that they need.
func (c *cluster) lookUpSource(ctx context.Context, src source) (found sourceInfo, err error) {
	found.source = src
	topics, err := c.topicsOf(ctx, src)
	if err != nil {
		return found, err
	}
	if len(topics) > 0 { // */GROUP may have none
		found.topics, err = c.describeTopics(ctx, topics...)
	}
	if src.topic == groupTopics { // its topics come from its offsets, which can outlast a topic for a moment
		found.topics = slices.DeleteFunc(found.topics, func(info topicInfo) bool { return errors.Is(info.err, broker.ErrMissing) })
	}
	for _, info := range found.topics {
		err = errors.Join(err, info.err)
	}
	if err != nil {
		return found, fmt.Errorf("queue %v: %w", src, err)
	}
	found.commits, err = c.groupOffsets(ctx, src.group)
	return found, err
}

// topicsOf returns the topics of a queue. For */GROUP they are the application's topics on which the group has offsets.
func (c *cluster) topicsOf(ctx context.Context, src source) (topics []string, err error) {
	switch {
	case src.isPattern():
		topics, err = c.matchingTopics(ctx, c.names.selector(src))
		if err == nil && len(topics) == 0 {
			err = fmt.Errorf("kafka: queue %v: no topic matches the pattern, or this user may not describe it: %w", src, broker.ErrMissing)
		}
		return topics, err
	case src.topic == groupTopics:
		// A consumer of a list or a pattern creates the retry topic of */GROUP, so without that topic none has run.
		if _, err := c.describeTopic(ctx, c.names.topic(src, retryTopic)); errors.Is(err, broker.ErrMissing) {
			return nil, fmt.Errorf("kafka: queue %v: the group has never read a list or a pattern of topics: %w", src, broker.ErrMissing)
		}
		commits, err := c.groupOffsets(ctx, src.group)
		return slices.DeleteFunc(slices.Sorted(maps.Keys(commits)), c.names.isDriverTopic), err
	}
	return src.listed(), nil // one topic, or a list
}

// isDeclared reports whether this process has declared the queue, or checked that it could, without committing its
// first offsets. Kafka refuses that commit while the group has members.
func (c *cluster) isDeclared(src source) bool {
	_, declared := c.declared.Load(src)
	return declared
}

// groupOffsets returns the group's commits on all topics. A group that does not exist has none, which is no error.
func (c *cluster) groupOffsets(ctx context.Context, group string) (kadm.OffsetResponses, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	commits, err := c.admin.FetchOffsets(ctx, group)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, classify(fmt.Sprintf("read the offsets of group %q", group), err)
	}
	return commits, nil
}

// groupLedgers returns the group's commits together with their pages.
func (c *cluster) groupLedgers(ctx context.Context, group string) (s sourceInfo, err error) {
	if s.commits, err = c.groupOffsets(ctx, group); err == nil {
		s.paged, err = logReader{c}.pagedLedgersOf(ctx, s.commits)
	}
	return s, err
}

// A consumer may read a list of topics, as in orders,payments/billing, or a pattern, as in ^orders\..*/billing. All lists
// and patterns of a group are one queue, */billing. So its failures and copies stay where they are when the list changes.

const (
	// groupTopics is the "*" of */GROUP: whichever topics a group reads by a list or a pattern.
	groupTopics = "*"

	// maxTopicList bounds the text of a list or a pattern.
	maxTopicList = 64 << 10
)

// QueueName is one of the [broker.Tools]: each list and pattern of topics is */GROUP.
func (*Broker) QueueName(_ context.Context, queue string) string {
	src, err := parseSource(queue)
	if err != nil {
		return queue
	}
	return src.canonical().String()
}

func (s source) isPattern() bool { return strings.HasPrefix(s.topic, "^") }

// isMultiTopic reports whether s is a list, a pattern or */GROUP.
func (s source) isMultiTopic() bool {
	return s.topic == groupTopics || queuename.IsSeveralTopics(s.topic)
}

func (s source) wholeGroup() source { return source{groupTopics, s.group} }

// canonical returns the queue that messages and the driver's topics are named after.
func (s source) canonical() source {
	if s.isMultiTopic() {
		return s.wholeGroup()
	}
	return s
}

// listed returns the topics that s names. A pattern names none.
func (s source) listed() (topics []string) {
	if s.topic == groupTopics || s.isPattern() {
		return nil
	}
	for topic := range strings.SplitSeq(s.topic, ",") {
		topics = append(topics, strings.TrimSpace(topic))
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// compilePattern compiles a pattern to match the start of a name: as in librdkafka, it need not match the whole. It
// compiles the pattern alone first, because the added parentheses would make an invalid one such as ^a)(b valid.
func compilePattern(pattern string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(pattern); err != nil {
		return nil, err
	}
	return regexp.Compile("^(?:" + pattern + ")")
}

// checkTopicList returns an explanation if the part of a queue before its slash is wrong.
func (s source) checkTopicList() error {
	if len(s.topic) > maxTopicList {
		return fmt.Errorf("its topics take more than %d bytes", maxTopicList)
	}
	if s.isPattern() {
		_, err := compilePattern(s.topic)
		return err
	}
	for _, topic := range s.listed() {
		if strings.ContainsAny(topic, "*+?[(|") {
			return fmt.Errorf(`a pattern is a regular expression that begins with ^, such as ^orders\./%.100s`, s.group)
		}
		hasSpaces := !s.isMultiTopic() && topic != s.topic // only a list may have spaces around a name
		if !validTopic(topic) || hasSpaces {
			return fmt.Errorf("%.100q is not the name of a topic", topic)
		}
	}
	return nil
}

// selector returns a function that reports whether a consumer of src reads a topic.
func (n names) selector(src source) func(topic string) bool {
	if !src.isPattern() {
		listed := src.listed()
		return func(topic string) bool { return slices.Contains(listed, topic) }
	}
	pattern, err := compilePattern(src.topic)
	return func(topic string) bool { return err == nil && pattern.MatchString(topic) && !n.isDriverTopic(topic) }
}

// matchingTopics lists the topics that a pattern selects. Kafka leaves out its own, and those that this user may not describe.
func (c *cluster) matchingTopics(ctx context.Context, selects func(topic string) bool) ([]string, error) {
	all, err := c.listTopics(ctx)
	return slices.DeleteFunc(all.Names(), func(topic string) bool { return !selects(topic) }), err
}
