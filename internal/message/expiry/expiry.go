// Package expiry tells the delay queue of a hand-built retry loop from a work queue whose consumer was too slow.
// RabbitMQ records an expiry in both in the same way, in x-death. The difference matters for a replay: a message that
// is sent back to a delay queue could block the retries behind it.
//
// The evidence is the queue's name, and its route: the queues to which it dead-letters expired messages.
package expiry

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// routeKey is the key of the route in a message's Native map, which has the broker's own details about it. Failure
// stores keep that map in their databases, so the key must not change.
const routeKey = "expires-to"

// WithRoute returns a copy of a message's Native map that records a route: the queues that get the expired messages of
// the queue in which the message last expired. If queues is empty, it removes the route.
func WithRoute(native map[string]string, queues []string) map[string]string {
	copied := map[string]string{}
	maps.Copy(copied, native)
	copied[routeKey] = strings.Join(queues, "\n") // a safe separator, because RabbitMQ strips line feeds from names
	if len(queues) == 0 {
		delete(copied, routeKey)
	}
	return copied
}

// Route returns the queues of [WithRoute], or none if they are not known.
func Route(native map[string]string) []string {
	return strings.FieldsFunc(native[routeKey], func(r rune) bool { return r == '\n' })
}

var (
	// wordPattern splits a name into words, at punctuation and also in camelCase.
	wordPattern = regexp.MustCompile(`\p{Lu}*[\p{Ll}\p{Lo}\d]+|\p{Lu}+`)
	delayWord   = regexp.MustCompile(`(?i)^(retry|retries|delay|delays|delayed|wait|waiting|backoff|ttl)(\d+[a-z]*)?$`)
	// fillerWord matches the other words that a delay queue's name may add, such as 5s or queue.
	fillerWord = regexp.MustCompile(`(?i)^(\d+(ms|s|sec|m|min|h)?|q|queue)$`)
)

// IsDelay reports whether a queue's name has a word such as retry, delay or wait.
func IsDelay(queue string) bool {
	return slices.ContainsFunc(wordPattern.FindAllString(queue, -1), delayWord.MatchString)
}

// WorkQueue returns the work queue of a retry loop, or "" if that is unclear. A message has expired in delayQueue, and
// now lies in deadLetterQueue. route is that of delayQueue, and is empty if it is unknown.
//
// For orders.dlq, the work queue is orders if the route leads there. Without a route, it is orders if delayQueue has a
// name such as orders.retry.5s. Otherwise it is the route's only queue, unless that is a delay queue too.
func WorkQueue(deadLetterQueue, delayQueue string, route []string) string {
	sourceByName := queuename.Source(deadLetterQueue)
	switch {
	case slices.Contains(route, sourceByName):
		return sourceByName
	case len(route) == 0 && isDelayNameFor(delayQueue, sourceByName):
		return sourceByName
	case len(route) == 1 && route[0] != delayQueue && !IsDelay(route[0]):
		return route[0]
	}
	return ""
}

// isDelayNameFor reports whether delay is the name of queue, with nothing added but words such as "retry" and "5s".
func isDelayNameFor(delay, queue string) bool {
	before, after, found := strings.Cut(delay, queue)
	if !found {
		return false
	}
	for _, word := range wordPattern.FindAllString(before+" "+after, -1) {
		if !delayWord.MatchString(word) && !fillerWord.MatchString(word) {
			return false
		}
	}
	return true
}
