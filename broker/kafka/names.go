package kafka

// For each queue, the driver has three topics of its own for copies of failed records. This file names them. The names
// must never change, or the records that wait in existing topics would be left behind.

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	maxTopic = 249  // Kafka's limit
	maxGroup = 1024 // Holdfast's limit, because each copy carries the name
)

// source is a queue: a consumer group on a topic, or on several (source.go).
type source struct{ topic, group string }

func (s source) String() string { return s.topic + "/" + s.group }

// parseSource splits at the first slash: a group may contain one, and a topic may not.
func parseSource(queue string) (source, error) {
	topic, group, _ := strings.Cut(queue, "/")
	if topic == "" || !validGroup(group) {
		return source{}, fmt.Errorf("%w: kafka: a queue is TOPIC/GROUP, a topic and a consumer group of it, not %.100q", broker.ErrConfig, queue)
	}
	src := source{topic, group}
	if err := src.checkTopicList(); err != nil {
		return source{}, fmt.Errorf("%w: kafka: a queue is TOPIC/GROUP, not %.100q: %w", broker.ErrConfig, queue, err)
	}
	return src, nil
}

func validGroup(name string) bool {
	if name == "" || len(name) > maxGroup {
		return false
	}
	return utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

func validTopic(name string) bool {
	if name == "" || name == "." || name == ".." {
		return false
	}
	return len(name) <= maxTopic && !strings.ContainsFunc(name, illegalInTopic)
}

func illegalInTopic(r rune) bool {
	isLower := 'a' <= r && r <= 'z'
	isUpper := 'A' <= r && r <= 'Z'
	isDigit := '0' <= r && r <= '9'
	if isLower || isUpper || isDigit {
		return false
	}
	return r != '-' && r != '_' && r != '.'
}

// topicKind says what a topic is for. It ends the names of the driver's own.
type topicKind string

const (
	appTopic    topicKind = ""       // any other topic, such as a source or a dead-letter topic
	retryTopic  topicKind = "retry"  // retries and replays
	holdTopic   topicKind = "hold"   // records that wait long, as while a dependency is down
	parkedTopic topicKind = "parked" // records that wait for a person
)

var ownKinds = []topicKind{retryTopic, holdTopic, parkedTopic}

// replayPartition is the partition of a retry topic for records that may run at once, such as replayed dead letters.
// The partitions after it are for retries: see retryLayout.
const replayPartition = 0

// names builds the names of the driver's own topics. ns is Config.Namespace, their prefix.
type names struct{ ns string }

// topic returns the name of one of a queue's topics, such as holdfast.orders.billing.retry for orders/billing. A group
// that reads a list or a pattern of topics has one for all of them, such as holdfast.billing.all.topics.retry.
func (n names) topic(s source, kind topicKind) string {
	if s.isMultiTopic() {
		// This cannot clash with a single topic's name. That has two parts between the namespace and the kind, not
		// three, and gets a hash if a dot in one of them makes it look like more.
		return n.build(string(kind), s.group, "all", "topics")
	}
	return n.build(string(kind), s.topic, s.group)
}

// build returns <ns>.PARTS.suffix, with dots between the parts, and "_" for each character that a topic cannot have. It
// adds a hash before the suffix if other parts could give the same name, or if the name must be cut.
func (n names) build(suffix string, parts ...string) string {
	const room = maxTopic - 32 // leaves 32 bytes for the hash and any suffix
	name := strings.Map(func(r rune) rune {
		if illegalInTopic(r) {
			return '_'
		}
		return r
	}, strings.Join(parts, "."))
	// The name is ambiguous if it has more separators than those between its parts: "a.b", "c" looks like "a", "b.c".
	// "_" counts as one, because Kafka takes "." and "_" for the same character when it compares names.
	ambiguous := strings.Count(name, ".")+strings.Count(name, "_") > max(len(parts)-1, 0)
	name = strings.TrimSuffix(n.ns+"."+name, ".") // without parts, this leaves just the namespace
	if ambiguous || len(name) > room {
		sum := sha256.Sum256([]byte(strings.Join(parts, "/"))) // no topic has a slash, so this is not ambiguous
		name = name[:min(len(name), room)] + "." + hex.EncodeToString(sum[:5])
	}
	return name + "." + suffix
}

// kindOf returns the kind of a topic by its name. The topics of another namespace count as appTopic, unless that
// namespace begins with this one and a dot.
func (n names) kindOf(topic string) topicKind {
	// The shortest form is <ns>.TOPIC.GROUP.KIND.
	if rest, ok := strings.CutPrefix(topic, n.ns+"."); ok && strings.Count(rest, ".") >= 2 {
		for _, kind := range ownKinds {
			if strings.HasSuffix(rest, "."+string(kind)) {
				return kind
			}
		}
	}
	return appTopic
}

// isDriverTopic reports whether a topic is one of the driver's in this namespace: a queue's, or one that all queues
// share: the marks topic (removed dead letters) and the receipt topics (outcomes of replays).
func (n names) isDriverTopic(topic string) bool {
	// A receipt topic is <ns>.replay-receipts.BOX, so the name for an empty box is the prefix of all of them.
	return n.kindOf(topic) != appTopic || topic == n.marksTopic().name || strings.HasPrefix(topic, n.receiptTopic("").name)
}

// topicOfQueue returns the name of one of a queue's topics. It serves callers that cannot report an error, so an
// invalid queue gets a name too.
func (n names) topicOfQueue(queue string, kind topicKind) string {
	src, err := parseSource(queue)
	if err != nil {
		return n.build(string(kind), queue) // no consumer makes this topic
	}
	return n.topic(src, kind)
}
