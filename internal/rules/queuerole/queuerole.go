// Package queuerole recognises the queues whose messages wait by design, and those that belong to one process. The doctor
// and the states of queues both ask here.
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

	// ofOneClient is a word for answers, or a part that a program has generated.
	ofOneClient = regexp.MustCompile(`(?i)repl(?:y|ies)|response|callback|^amq\.gen-|^celeryev\.|\.pidbox$|\d{3}|(?:\d+[a-z]+){2}\d|[0-9a-f]{8}`)

	retryTopic = regexp.MustCompile(`(?i)[._-]retry[._-](\d{1,9})(ms|s|m|h)?$`)
)

// HasUUID reports whether a process has generated the name.
func HasUUID(name string) bool { return uuid.MatchString(name) }

// SuggestsOneClient reports whether a name is unlike that of a service's work queue.
func SuggestsOneClient(name string) bool { return ofOneClient.MatchString(name) || Family(name) != "" }

// Family returns what a name shares with those that other processes generate in the same way, or "" for a stable name.
func Family(name string) string {
	family := podSuffix.ReplaceAllString(uuid.ReplaceAllString(name, "*"), "-*")
	if family == name {
		return ""
	}
	return family
}

// UnknownDelay is allowed for a delay of which only the existence is known. It outlasts the usual retries of libraries.
const UnknownDelay = 5 * time.Minute

// RetryDelay returns how long the reader of a retry topic leaves each record alone, or 0 for any other TOPIC/GROUP.
// Spring appends either the delay in milliseconds, or the number of the retry.
func RetryDelay(queue string) time.Duration {
	topic, _, hasGroup := strings.Cut(queue, "/")
	if !hasGroup {
		return 0
	}
	match := retryTopic.FindStringSubmatch(topic)
	if match == nil {
		return 0
	}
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
