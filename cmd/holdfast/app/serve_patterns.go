package app

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/triage"
)

// serve's configuration can name a queue by a pattern, by a short name or by an address. This file turns each into the
// names that the broker uses.

// queuePattern is an entry of serve's file that matches queues: a glob such as orders.*, or one queue's name.
type queuePattern struct {
	Named
	glob triage.Glob

	// A queue may have several spellings. For an entry without wildcards, resolved has the broker's own name for it,
	// once [watchSettings.resolveNames] has looked that up. It is a pointer so that copies of the entry share the
	// result, and it is nil for a glob.
	resolved *atomic.Pointer[string]
}

// splitPatterns moves the entries with a * from b.Queues and b.DeadLetters to the lists of patterns. An entry stays a
// name if it is under unchecked_dead_letters, or is no valid glob, as with a # in it.
func (b *ServedBroker) splitPatterns() (mistakes error) {
	split := func(entries []Named) (names []Named, patterns []queuePattern) {
		for _, entry := range entries {
			glob, err := triage.ParseGlob(entry.Name)
			switch {
			case !strings.Contains(entry.Name, "*") || containsQueue(b.Unchecked, entry.Name) || err != nil:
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

// HasPatterns reports whether queues or dead_letters has a pattern, so that serve must list the broker's queues.
func (b *ServedBroker) HasPatterns() bool { return len(b.queuePatterns)+len(b.deadLetterPatterns) > 0 }

func matchesAny(patterns []queuePattern, name string) bool {
	return slices.ContainsFunc(patterns, func(p queuePattern) bool { return p.matches(name) })
}

func (p queuePattern) matches(name string) bool { return p.isNameOf(name) || p.glob.Match(name) }

// isNameOf reports whether the entry names exactly this queue, as it was written or as it was resolved.
func (p queuePattern) isNameOf(queue string) bool {
	return p.Name == queue || p.canonicalName() == queue
}

// canonicalName returns the resolved name, or the entry itself until that is known.
func (p queuePattern) canonicalName() string {
	if p.resolved == nil || p.resolved.Load() == nil {
		return p.Name
	}
	return *p.resolved.Load()
}

// matchOf looks queue up among those that patterns have matched in the last scan.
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

// isDeadLetters reports whether serve drains queue as a dead-letter queue, rather than as one of Holdfast's parked
// queues. Dead-letter queues get stricter checks for live work.
func (b *ServedBroker) isDeadLetters(queue string) bool {
	if match, found := b.matchOf(queue); found {
		return match.source == "" // only the match of a parked queue names a work queue
	}
	// A queue that is neither matched nor named was matched earlier, and its drain is about to end. Its kind is no
	// longer known, so it gets the stricter checks.
	wasMatched := b.finder != nil && !slices.Contains(b.finder.named, queue)
	return containsQueue(b.DeadLetters, queue) || wasMatched
}
