// Package queuerole recognises the queues whose messages wait by design, and those that belong to one process. A wait
// or a missing consumer is often normal for those. The checks of a broker (package doctor) and the states of queues
// (package queuestate) both ask here, so that they agree.
package queuerole

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	uuid = regexp.MustCompile(`(?i)[0-9a-f]{8}-?([0-9a-f]{4}-?){3}[0-9a-f]{12}`)

	// podSuffix is what Kubernetes appends to the name of a deployment. Its alphabet has no vowels.
	podSuffix = regexp.MustCompile(`-[bcdfghjklmnpqrstvwxz2456789]{8,10}-[bcdfghjklmnpqrstvwxz2456789]{5}\b`)

	// privateQueueName matches a word for replies, a temporary queue of RabbitMQ or Celery, or characters that
	// look generated: three digits, alternating digits and letters, or eight hex digits.
	privateQueueName = regexp.MustCompile(`(?i)repl(?:y|ies)|response|callback|^amq\.gen-|^celeryev\.|\.pidbox$|\d{3}|(?:\d+[a-z]+){2}\d|[0-9a-f]{8}`)

	// retryTopic matches the end of a name such as mails-retry-2 or mails.retry.5m, with its number and its unit.
	retryTopic = regexp.MustCompile(`(?i)[._-]retry[._-](\d{1,9})(ms|s|m|h)?$`)
)

// HasUUID reports whether the name contains a UUID, as one that a process has generated often does.
func HasUUID(name string) bool { return uuid.MatchString(name) }

// SuggestsOneClient reports whether a name suggests the private queue of one client, and not a service's work queue.
func SuggestsOneClient(name string) bool {
	return privateQueueName.MatchString(name) || Family(name) != ""
}

// Family returns a generated name with * in place of its UUID or its pod's suffix. The queues of a service's other
// processes have the same family. For a stable name, it returns "".
func Family(name string) string {
	family := podSuffix.ReplaceAllString(uuid.ReplaceAllString(name, "*"), "-*")
	if family == name {
		return ""
	}
	return family
}

// UnknownDelay is the wait to allow for a delay whose length is not known. It outlasts the usual retries of libraries.
const UnknownDelay = 5 * time.Minute

// RetryDelay returns how long the reader of a Kafka retry topic leaves each record alone. queue is TOPIC/GROUP. For any
// other queue, it returns 0.
func RetryDelay(queue string) time.Duration {
	topic, _, hasGroup := strings.Cut(queue, "/")
	if !hasGroup {
		return 0
	}
	match := retryTopic.FindStringSubmatch(topic)
	if match == nil {
		return 0
	}
	// Spring appends either the delay in milliseconds, or the number of the retry. A small number is taken for the
	// latter.
	const leastMilliseconds = 100
	number, _ := strconv.Atoi(match[1]) // the pattern has only digits
	unit := strings.ToLower(match[2])
	if unit == "" && number < leastMilliseconds {
		return UnknownDelay
	}
	if unit == "" {
		unit = "ms"
	}
	delay, err := time.ParseDuration(match[1] + unit)
	if err != nil {
		return 0
	}
	return delay
}
