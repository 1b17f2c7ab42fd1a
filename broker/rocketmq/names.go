package rocketmq

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// maxTopic and maxGroup are the longest names that a broker accepts.
	maxTopic = 127
	maxGroup = 120

	retryPrefix      = "%RETRY%"
	deadLetterPrefix = "%DLQ%"
	holdSuffix       = ".hold"
)

// source is a queue: a consumer group on a topic.
type source struct{ topic, group string }

func (s source) String() string { return s.topic + "/" + s.group }

func parseSource(queue string) (source, error) {
	topic, group, ok := strings.Cut(queue, "/")
	if !ok || !validName(topic) || !validName(group) || len(topic) > maxTopic || len(group) > maxGroup {
		return source{}, fmt.Errorf("%w: rocketmq: a queue is TOPIC/GROUP, a topic and a consumer group of it, not %.100q", broker.ErrConfig, queue)
	}
	return source{topic, group}, nil
}

// validName reports whether a broker accepts name. It also rejects "%", which begins the names of the broker's own topics
// and separates names in ours.
func validName(name string) bool {
	const others = "-_|"
	return name != "" && strings.IndexFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune(others, r)
	}) < 0
}

// retryTopicV1 is the topic from which a popping group gets its messages again. The broker builds this name from group
// and topic.
func (s source) retryTopicV1() string { return retryPrefix + s.group + "_" + s.topic }

// retryTopicV2 is the same topic where the broker has enableRetryTopicV2.
func (s source) retryTopicV2() string { return retryPrefix + s.group + "+" + s.topic }

// pushRetryTopic is the retry topic of the group's push consumers.
func (s source) pushRetryTopic() string { return retryPrefix + s.group }

// retryGuardGroup is the group that a broker looks up before it takes a message for retryTopicV1: whatever follows the prefix.
func (s source) retryGuardGroup() string { return s.group + "_" + s.topic }

// retryTopicSharers are the other queues that have the same retryTopicV1.
func (s source) retryTopicSharers() (others []source) {
	joined := s.retryGuardGroup()
	for i := 1; i < len(joined)-1; i++ {
		if joined[i] == '_' && i != len(s.group) {
			others = append(others, source{topic: joined[i+1:], group: joined[:i]})
		}
	}
	return others
}

// names builds the names of the driver's own topics.
type names struct{ ns string }

func newNames(namespace string) names { return names{strings.ReplaceAll(namespace, ".", "_")} }

func (n names) parked(s source) string {
	return shortenName(n.ns + "_parked_" + s.topic + "%" + s.group)
}

// isParkedTopic reports whether a topic is one of parked messages, where nobody else writes.
func (n names) isParkedTopic(topic string) bool { return strings.HasPrefix(topic, n.ns+"_parked_") }

// isOurs reports whether a topic is named as one of the driver's.
func (n names) isOurs(topic string) bool {
	prefixes := []string{n.tombstoneTopic(""), n.drainMarker(""), n.receiptQueue("")}
	return n.isParkedTopic(topic) || slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(topic, prefix) })
}

func (n names) tombstoneTopic(queue string) string { return shortenName(n.ns + "_gone_" + queue) }

// drainMarker is the topic whose existence says that a queue is drained.
func (n names) drainMarker(queue string) string { return shortenName(n.ns + "_drained_" + queue) }

func (n names) receiptQueue(name string) string { return shortenName(n.ns + "_box_" + name) }

// shortenName cuts a name that is too long, and appends a hash of the full name to keep it unique.
func shortenName(name string) string {
	if len(name) <= maxTopic {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	hash := hex.EncodeToString(sum[:8])
	return name[:maxTopic-len(hash)-1] + "-" + hash
}

// queueRef names a source, its hold queue, or a plain topic.
type queueRef struct {
	source source // of a source; else empty
	topic  string // of any other queue
	held   bool
}

func parseQueueRef(queue string) (queueRef, error) {
	if !strings.Contains(queue, "/") {
		if queue == "" || len(queue) > 255 {
			return queueRef{}, fmt.Errorf("rocketmq: there is no topic %.100q: %w", queue, broker.ErrMissing)
		}
		return queueRef{topic: queue}, nil
	}
	name, held := strings.CutSuffix(queue, holdSuffix)
	s, err := parseSource(name)
	return queueRef{source: s, held: held}, err
}

// deadLetterReason says why the broker moved a message to this topic, if it did. That happens only with clients that do not pop.
func deadLetterReason(topic string) string {
	if strings.HasPrefix(topic, deadLetterPrefix) {
		return "maxReconsumeTimes"
	}
	return ""
}
