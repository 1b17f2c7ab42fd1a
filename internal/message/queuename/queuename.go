// Package queuename has the one list of what people and libraries call a dead-letter queue. A name is the weakest
// evidence: package queues weighs it against routes and failure records.
package queuename

import (
	"regexp"
	"slices"
	"strings"
)

// trait says where a word counts, and for how much.
type trait uint8

const (
	last     trait = 1 << iota // it suggests failures at the end of a name
	first                      // and at its start
	anywhere                   // it leaves no doubt, as a word of its own
	inside                     // and even within another word
)

// words lists them all. Each also links a queue with the one after which it is named.
var words = []struct {
	pattern string
	traits  trait
	owning  []string // the exact last words that grant trust in an origin
	guesses []string // the endings to try where queues cannot be listed
}{
	{`dlq`, inside, []string{"dlq"}, []string{".dlq", "-dlq", "_dlq", ".DLQ"}},
	{`dead.?letter(?:s|ed)?|dlx|parking.?lot|undeliverable`, inside, nil, nil},
	{`poison`, inside, []string{"poison"}, nil},
	{`dlt`, anywhere, []string{"dlt", "DLT"}, nil},
	{`dead.?messages`, anywhere, nil, nil},
	{`error`, first | last, []string{"error"}, []string{".error", "-error", "_error"}},
	{`errors|skipped`, last, []string{"errors", "skipped"}, nil},
	{`dead|xq|parked`, last, nil, []string{".dead", ".XQ"}},
	{`failed`, first | last, nil, []string{".failed"}},
	{`failures?|rejected|quarantined?`, last, nil, nil},
	{`expired`, 0, nil, nil},
}

// These libraries put their word before the name of the queue.
const (
	comqPrefix   = "comq.parked."
	springPrefix = "error."
)

const (
	separator = `[._:-]`
	wordStart = `(?:^|` + separator + `)`
	wordEnd   = `(?:$|` + separator + `)`
	noun      = `(?:` + separator + `(?:q|queue|topic))?`
)

var (
	unmistakable = regexp.MustCompile(`(?i)` + wordsWith(inside) + `|` + wordStart + wordsWith(anywhere) + wordEnd)
	suggestive   = regexp.MustCompile(`(?i)^` + wordsWith(first) + `[._]|` + wordStart + wordsWith(last) + noun + `$`)
	camelCase    = regexp.MustCompile(`([a-z])([A-Z])`)
	suffix       = regexp.MustCompile(`(?i)` + wordStart + wordsWith(0) + noun + `$`)
	prefix       = regexp.MustCompile(`(?i)^` + wordsWith(0) + noun + separator)
	infix        = regexp.MustCompile(`(?i)` + separator + `(?:` + wordsWith(inside) + `|` + wordsWith(anywhere) + `)` + separator + `.*`)
)

func wordsWith(t trait) string {
	var patterns []string
	for _, w := range words {
		if w.traits&t == t {
			patterns = append(patterns, w.pattern)
		}
	}
	return `(?:` + strings.Join(patterns, "|") + `)`
}

// ForFailures reports whether a queue is named like a dead-letter queue. So is a queue of payment.failed events.
func ForFailures(name string) bool {
	dotted := camelCase.ReplaceAllString(strings.TrimSuffix(name, ".fifo"), "$1.$2")
	return Unmistakable(name) || suggestive.MatchString(dotted)
}

// Unmistakable reports whether a name has a word that nobody uses for work, such as dlq.
func Unmistakable(name string) bool { return unmistakable.MatchString(name) }

// Conventional reports whether a name is unmistakable, or is what libraries call the error queue of a queue that exists.
func Conventional(name string, exists func(queue string) bool) bool {
	owner := Owner(name)
	return Unmistakable(name) || owner != "" && exists(owner)
}

// HasAffix reports whether a name begins or ends with any of the words. It is for a queue to which a route is known to lead.
func HasAffix(name string) bool { return suffix.MatchString(name) || prefix.MatchString(name) }

// Source returns the queue after which a dead-letter queue is named, or "".
func Source(name string) string {
	for _, affix := range []*regexp.Regexp{suffix, prefix, infix} {
		if affix.MatchString(name) {
			return affix.ReplaceAllString(name, "")
		}
	}
	return ""
}

// NamedAfter reports whether place is named as the dead-letter queue of queue.
func NamedAfter(place, queue string) bool { return queue != "" && Source(place) == queue }

// Owner is [Source] for the few names that libraries choose. It stays narrow, because a replay trusts an origin that
// agrees with it.
func Owner(place string) string {
	for _, start := range []string{comqPrefix, springPrefix} {
		if queue, ok := strings.CutPrefix(place, start); ok {
			return queue
		}
	}
	at := strings.LastIndexAny(place, "._-")
	for _, w := range words {
		if at > 0 && slices.Contains(w.owning, place[at+1:]) {
			return place[:at]
		}
	}
	return ""
}

// Guesses returns the most usual names for the dead-letter queue of source.
func Guesses(source string) (names []string) {
	for _, w := range words {
		for _, ending := range w.guesses {
			names = append(names, source+ending)
		}
	}
	return names
}

// Overlap reports whether two names are equal, or one is a topic or stream and the other is TOPIC/GROUP.
func Overlap(a, b string) bool {
	return a == b || strings.HasPrefix(a, b+"/") || strings.HasPrefix(b, a+"/")
}

// IsSeveralTopics reports whether the part of a Kafka queue before its slash is a list or a pattern of topics.
func IsSeveralTopics(topics string) bool {
	return strings.HasPrefix(topics, "^") || strings.Contains(topics, ",")
}
