// Package expiry tells the delay queue of a hand-built retry loop from a queue whose consumer was
// too slow. RabbitMQ records an expiry in both in the same way.
package expiry

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// routeKey is a key of a stored message's Native map. Failure stores keep it.
const routeKey = "expires-to"

// WithRoute returns a copy of native that names the queues to which the message's last expiry leads.
func WithRoute(native map[string]string, queues []string) map[string]string {
	with := map[string]string{}
	maps.Copy(with, native)
	with[routeKey] = strings.Join(queues, "\n")
	if len(queues) == 0 { // RabbitMQ strips line feeds from names
		delete(with, routeKey)
	}
	return with
}

// Route returns the queues of [WithRoute], or none if they are not known.
func Route(native map[string]string) []string {
	return strings.FieldsFunc(native[routeKey], func(r rune) bool { return r == '\n' })
}

var (
	wordPattern = regexp.MustCompile(`\p{Lu}*[\p{Ll}\p{Lo}\d]+|\p{Lu}+`)
	delayWord   = regexp.MustCompile(`(?i)^(retry|retries|delay|delays|delayed|wait|waiting|backoff|ttl)(\d+[a-z]*)?$`)
	fillerWord  = regexp.MustCompile(`(?i)^(\d+(ms|s|sec|m|min|h)?|q|queue)$`)
)

// IsDelay reports whether a queue is named as delay queues are.
func IsDelay(queue string) bool {
	return slices.ContainsFunc(wordPattern.FindAllString(queue, -1), delayWord.MatchString)
}

// WorkQueue returns the queue to which delay has returned a message that is now in place, or "" if
// that is unclear. Without a route, place and delay must both be named after it.
func WorkQueue(place, delay string, route []string) string {
	switch named := queuename.Source(place); {
	case slices.Contains(route, named), len(route) == 0 && isDelayNameFor(delay, named):
		return named
	case len(route) == 1 && route[0] != delay && !IsDelay(route[0]):
		return route[0]
	}
	return ""
}

// isDelayNameFor reports whether delay is the name of queue, with nothing added but words such as "retry" and "5s".
func isDelayNameFor(delay, queue string) bool {
	before, after, found := strings.Cut(delay, queue)
	return found && !slices.ContainsFunc(wordPattern.FindAllString(before+" "+after, -1), func(w string) bool {
		return !delayWord.MatchString(w) && !fillerWord.MatchString(w)
	})
}
