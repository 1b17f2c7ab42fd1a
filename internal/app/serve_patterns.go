package app

import (
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/triage"
)

// queuePattern is an entry with a * under queues or dead_letters.
type queuePattern struct {
	Named
	glob triage.Glob
}

// splitPatterns moves the patterns out of the broker's lists of names.
func (b *ServedBroker) splitPatterns() (mistakes error) {
	split := func(entries []Named) (names []Named, patterns []queuePattern) {
		for _, entry := range entries {
			glob, err := triage.ParseGlob(entry.Name)
			switch {
			case !strings.Contains(entry.Name, "*") || containsQueue(b.Unchecked, entry.Name) || err != nil: // a name may have a #
				names = append(names, entry)
			case looksLikeURL(entry.Name):
				mistakes = errors.Join(mistakes, entry.errorf("%w", errNoQueueName))
			default:
				patterns = append(patterns, queuePattern{entry, glob})
			}
		}
		return names, patterns
	}
	b.Queues, b.queuePatterns = split(b.Queues)
	b.DeadLetters, b.deadLetterPatterns = split(b.DeadLetters)
	return mistakes
}

// HasPatterns reports whether serve must find some of the broker's queues.
func (b *ServedBroker) HasPatterns() bool { return len(b.queuePatterns)+len(b.deadLetterPatterns) > 0 }

func matchesAny(patterns []queuePattern, name string) bool {
	return slices.ContainsFunc(patterns, func(p queuePattern) bool { return p.matches(name) })
}

func (p queuePattern) matches(name string) bool { return p.Name == name || p.glob.Match(name) }

func (b *ServedBroker) matchOf(queue string) (match matchedQueue, found bool) {
	if b.finder != nil {
		match, found = b.finder.current().matched[queue]
	}
	return match, found
}

// isMatched reports whether serve takes queue because of a pattern.
func (b *ServedBroker) isMatched(queue string) bool {
	_, found := b.matchOf(queue)
	return found
}

// isDeadLetters reports whether serve takes queue as one of dead_letters. That also goes for a queue that a pattern no
// longer matches and whose drain is about to end, so that it keeps the stricter checks.
func (b *ServedBroker) isDeadLetters(queue string) bool {
	if match, found := b.matchOf(queue); found {
		return match.source == ""
	}
	return containsQueue(b.DeadLetters, queue) || b.finder != nil && !slices.Contains(b.finder.named, queue)
}
