package queuename

import (
	"regexp"
	"strings"
)

const replayInfix = ".replay."

var illegalInTopic = regexp.MustCompile(`[^\w.-]`)

// ReplayTopic returns the topic through which copies reach only the group of a Kafka queue, if its service subscribes to it.
// It returns "" unless queue is TOPIC/GROUP.
func ReplayTopic(queue string) string {
	topic, group, _ := strings.Cut(queue, "/")
	if group == "" {
		return ""
	}
	return topic + replayInfix + illegalInTopic.ReplaceAllString(group, "_")
}

// WithoutReplayTopic returns the queue to which a group's own replay topic belongs. It returns any other queue as it is.
func WithoutReplayTopic(queue string) string {
	topic, group, _ := strings.Cut(queue, "/")
	if source := strings.TrimSuffix(topic, ReplayTopic("/"+group)); source != topic && source != "" {
		return source + "/" + group
	}
	return queue
}

// BeforeReplayTopic guesses the source of a replay topic whose group is not known, or returns "".
func BeforeReplayTopic(topic string) string {
	return topic[:max(strings.LastIndex(topic, replayInfix), 0)]
}

// AfterReplayTopic returns where the failed copies of queue go, if a library names each dead-letter topic as it has named
// place. It returns place if that is not named after the source.
func AfterReplayTopic(place, queue string) string {
	topic, _, _ := strings.Cut(queue, "/")
	if strings.Contains(place, ReplayTopic(queue)) {
		return place
	}
	return strings.Replace(place, topic, ReplayTopic(queue), 1)
}
