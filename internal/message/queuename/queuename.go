// Package queuename knows the conventions for the names of queues. This file has the one list of words by which people
// and libraries name a dead-letter queue. A name is the weakest evidence of that: package queues weighs it against
// routes and failure records.
package queuename

import (
	"regexp"
	"slices"
	"strings"
)

// trait says where in a queue's name a word counts as a sign of a dead-letter queue, and how strongly.
type trait uint8

const (
	hintAtEnd      trait = 1 << iota // it suggests failures at the end of a name, as in orders.failed
	hintAtStart                      // it suggests failures at the start of a name, as in error.orders
	sureAsWord                       // it leaves no doubt wherever it is a word of its own, as in orders.dlt.eu
	sureEvenInWord                   // it leaves no doubt even within another word, as in OrdersDLQ

	// noTrait is the empty set. As an argument of wordsWith, it selects all words.
	noTrait trait = 0
)

// words lists the words for dead-letter queues. Each of them, even one without traits, links a name such as orders.dlq
// with its source (see [Source]).
var words = []struct {
	pattern      string
	traits       trait
	ownerEndings []string // the exact last words that [Owner] accepts
	guesses      []string // the endings that [Guesses] returns
}{
	{`dlq`, sureEvenInWord, []string{"dlq"}, []string{".dlq", "-dlq", "_dlq", ".DLQ"}},
	{`dead.?letter(?:s|ed)?|dlx|parking.?lot|undeliverable`, sureEvenInWord, nil, nil},
	{`poison`, sureEvenInWord, []string{"poison"}, nil},
	{`dlt`, sureAsWord, []string{"dlt", "DLT"}, nil},
	{`dead.?messages`, sureAsWord, nil, nil},
	{`error`, hintAtStart | hintAtEnd, []string{"error"}, []string{".error", "-error", "_error"}},
	{`errors|skipped`, hintAtEnd, []string{"errors", "skipped"}, nil},
	{`dead|xq|parked`, hintAtEnd, nil, []string{".dead", ".XQ"}},
	{`failed`, hintAtStart | hintAtEnd, nil, []string{".failed"}},
	{`failures?|rejected|quarantined?`, hintAtEnd, nil, nil},
	{`expired`, noTrait, nil, nil},
}

// The libraries comq and Spring put their word before the name of the queue.
const (
	comqPrefix   = "comq.parked."
	springPrefix = "error."
)

const (
	separator    = `[._:-]`
	wordStart    = `(?:^|` + separator + `)`
	wordEnd      = `(?:$|` + separator + `)`
	optionalNoun = `(?:` + separator + `(?:q|queue|topic))?` // as in orders.error.queue
)

var (
	unmistakablePattern = regexp.MustCompile(`(?i)` + wordsWith(sureEvenInWord) + `|` + wordStart + wordsWith(sureAsWord) + wordEnd)
	hintPattern         = regexp.MustCompile(`(?i)^` + wordsWith(hintAtStart) + `[._]|` + wordStart + wordsWith(hintAtEnd) + optionalNoun + `$`)
	camelCase           = regexp.MustCompile(`([a-z])([A-Z])`)

	// These match what a dead-letter queue's name adds to the name of its source: .dlq in orders.dlq, dlq. in
	// dlq.orders, and .dlq.eu in orders.dlq.eu. At either end, any of the words counts; in the middle, only a sure one.
	suffixPattern = regexp.MustCompile(`(?i)` + wordStart + wordsWith(noTrait) + optionalNoun + `$`)
	prefixPattern = regexp.MustCompile(`(?i)^` + wordsWith(noTrait) + optionalNoun + separator)
	infixPattern  = regexp.MustCompile(`(?i)` + separator + `(?:` + wordsWith(sureEvenInWord) + `|` + wordsWith(sureAsWord) + `)` + separator + `.*`)
)

// wordsWith returns a regular expression for the words that have the trait t.
func wordsWith(t trait) string {
	var patterns []string
	for _, w := range words {
		if w.traits&t == t {
			patterns = append(patterns, w.pattern)
		}
	}
	return `(?:` + strings.Join(patterns, "|") + `)`
}

// ForFailures reports whether a queue is named like a dead-letter queue. That is only a hint: a queue of ordinary
// payment.failed events has such a name too.
func ForFailures(name string) bool {
	// Drop the ending of SQS's FIFO queues, and read OrdersFailed as Orders.Failed.
	dotted := camelCase.ReplaceAllString(strings.TrimSuffix(name, ".fifo"), "$1.$2")
	return Unmistakable(name) || hintPattern.MatchString(dotted)
}

// Unmistakable reports whether a name has a word that nobody uses for a work queue, such as dlq.
func Unmistakable(name string) bool { return unmistakablePattern.MatchString(name) }

// Conventional reports whether a name is [Unmistakable], or is a library's name for the error queue of a queue that
// exists, such as orders_error.
func Conventional(name string, exists func(queue string) bool) bool {
	if Unmistakable(name) {
		return true
	}
	owner := Owner(name)
	return owner != "" && exists(owner)
}

// HasAffix reports whether a name begins or ends with any of the words, whatever their traits. That is weak evidence,
// so use it together with more, such as a dead-letter route to the queue.
func HasAffix(name string) bool {
	return suffixPattern.MatchString(name) || prefixPattern.MatchString(name)
}

// Source returns the queue after which a dead-letter queue is named, such as orders for orders.dlq, or "".
func Source(name string) string {
	for _, affix := range []*regexp.Regexp{suffixPattern, prefixPattern, infixPattern} {
		if affix.MatchString(name) {
			return affix.ReplaceAllString(name, "")
		}
	}
	return ""
}

// NamedAfter reports whether name is that of a dead-letter queue for queue.
func NamedAfter(name, queue string) bool { return queue != "" && Source(name) == queue }

// Owner is [Source] for only the few conventions that libraries follow. It must stay narrow for safety: a dead letter's
// headers may claim any queue as its origin, and a replay trusts that claim if it names the Owner of the dead-letter
// queue.
func Owner(name string) string {
	for _, start := range []string{comqPrefix, springPrefix} {
		if queue, ok := strings.CutPrefix(name, start); ok {
			return queue
		}
	}
	at := strings.LastIndexAny(name, "._-")
	for _, w := range words {
		if at > 0 && slices.Contains(w.ownerEndings, name[at+1:]) {
			return name[:at]
		}
	}
	return ""
}

// Guesses returns the most usual names for the dead-letter queue of source, to try where queues cannot be listed.
func Guesses(source string) (names []string) {
	for _, w := range words {
		for _, ending := range w.guesses {
			names = append(names, source+ending)
		}
	}
	return names
}

// Overlap reports whether two names are equal, or one is a topic or stream and the other is one of its consumer groups,
// written TOPIC/GROUP.
func Overlap(a, b string) bool {
	return a == b || strings.HasPrefix(a, b+"/") || strings.HasPrefix(b, a+"/")
}

// IsSeveralTopics reports whether topics, the part of a Kafka queue TOPIC/GROUP before its slash, is a list (a,b) or a
// regular expression (^a.*).
func IsSeveralTopics(topics string) bool {
	return strings.HasPrefix(topics, "^") || strings.Contains(topics, ",")
}
