package app

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/triage"
)

// queuePattern is an entry with a * under queues or dead_letters.
type queuePattern struct {
	Named
	glob triage.Glob

	// resolved is the name that the broker has for an entry without wildcards. Copies of the entry share it. It may be nil.
	resolved *atomic.Pointer[string]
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
				patterns = append(patterns, queuePattern{Named: entry, glob: glob})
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

func (p queuePattern) matches(name string) bool { return p.names(name) || p.glob.Match(name) }

// names reports whether the entry is a spelling of the queue.
func (p queuePattern) names(queue string) bool { return p.Name == queue || p.queue() == queue }

// queue returns the resolved name, or the entry itself until that is known.
func (p queuePattern) queue() string {
	if p.resolved == nil || p.resolved.Load() == nil {
		return p.Name
	}
	return *p.resolved.Load()
}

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
