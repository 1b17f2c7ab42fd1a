package queuename

import (
	"regexp"
	"strings"
)

// On Kafka, a queue is written TOPIC/GROUP. A message that is replayed to TOPIC would reach every consumer group of
// that topic again. So a service can also subscribe to a replay topic, TOPIC.replay.GROUP, which only its own group
// reads.

const replayInfix = ".replay."

var illegalInTopic = regexp.MustCompile(`[^\w.-]`)

// ReplayTopic returns the name of the replay topic for a Kafka queue, or "" unless queue is TOPIC/GROUP.
func ReplayTopic(queue string) string {
	topic, group, _ := strings.Cut(queue, "/")
	if group == "" {
		return ""
	}
	return topic + replayInfix + illegalInTopic.ReplaceAllString(group, "_")
}

// WithoutReplayTopic turns TOPIC.replay.GROUP/GROUP into TOPIC/GROUP. It returns any other queue as it is.
func WithoutReplayTopic(queue string) string {
	topic, group, _ := strings.Cut(queue, "/")
	ending := ReplayTopic("/" + group) // .replay.GROUP, since the topic is empty
	if source := strings.TrimSuffix(topic, ending); source != topic && source != "" {
		return source + "/" + group
	}
	return queue
}

// BeforeReplayTopic returns the TOPIC of TOPIC.replay.GROUP, or "". Without the group this is a guess, since any name
// may contain ".replay.".
func BeforeReplayTopic(topic string) string {
	at := strings.LastIndex(topic, replayInfix)
	if at < 0 {
		return ""
	}
	return topic[:at]
}

// AfterReplayTopic returns the dead-letter topic in which a message ends up if it fails again after a replay through
// the replay topic of queue. Libraries name dead-letter topics after the topic that they read, so orders.DLT becomes
// orders.replay.GROUP.DLT. deadLetterTopic is returned unchanged if it is not named after the topic of queue, or is
// named after its replay topic already.
func AfterReplayTopic(deadLetterTopic, queue string) string {
	topic, _, _ := strings.Cut(queue, "/")
	if strings.Contains(deadLetterTopic, ReplayTopic(queue)) {
		return deadLetterTopic
	}
	return strings.Replace(deadLetterTopic, topic, ReplayTopic(queue), 1)
}
