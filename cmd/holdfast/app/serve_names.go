package app

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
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

// useFullNames replaces a consumer's name such as invites by STREAM/CONSUMER, such as auth/invites, on the embedded
// broker. Other drivers find a queue and its parked queue by any spelling, but JetStream's needs the stream. A name
// that cannot be looked up stays as it is, and serve then reports that its queue is missing.
func (b *ServedBroker) useFullNames(ctx context.Context, driver Broker) {
	sourceName := driver.Tools().SourceName
	if sourceName == nil || b.takesNothing {
		return
	}
	b.Queues = withResolvedNames(ctx, b.Queues, sourceName)
	fullDeadLetterName := func(ctx context.Context, name string) (string, error) {
		// Under dead_letters, a name without a suffix such as .parked means a stream, even if a consumer has that name
		// too.
		if _, suffix := cutHoldfastSuffix(name); suffix == "" {
			return name, nil
		}
		return resolve.Queue(ctx, driver, name)
	}
	b.DeadLetters = withResolvedNames(ctx, b.DeadLetters, fullDeadLetterName)
	b.Unchecked = withResolvedNames(ctx, b.Unchecked, fullDeadLetterName)
}

// withResolvedNames returns a copy of entries with each name replaced by its fullName, unless that fails.
func withResolvedNames(ctx context.Context, entries []Named, fullName func(context.Context, string) (string, error)) []Named {
	entries = slices.Clone(entries)
	for i, entry := range entries {
		if name, err := fullName(ctx, entry.Name); err == nil {
			entries[i].Name = name
		}
	}
	return entries
}

// fullNameHint is appended to the error about a missing parked queue on the embedded broker. Serve looks up full names
// when it opens the broker, so it cannot know the stream of a queue that was created later.
const fullNameHint = ". If the queue was created after serve had started, restart serve, or name it as STREAM/CONSUMER. " +
	"A stream of dead letters belongs under dead_letters"

// addressLookupTimeout keeps a broker or a database that is down from delaying the start of serve for long.
const addressLookupTimeout = 10 * time.Second

// isAddress reports whether a name may be an ARN or a URL.
func isAddress(q Named) bool { return strings.Contains(q.Name, ":") }

// resolveAddresses replaces the ARN or the URL of an SQS queue in b's entry by the name under which the broker lists
// it. Otherwise serve would take the two for different queues, and count the messages twice. An address that cannot be
// looked up stays, and still works.
func (svc *StoreService) resolveAddresses(ctx context.Context, b *ServedBroker, driver Broker) {
	canResolve := driver.Tools().ResolveQueue != nil
	if !canResolve || b.takesNothing || !slices.ContainsFunc(slices.Concat(b.Queues, b.DeadLetters), isAddress) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, addressLookupTimeout)
	defer cancel()
	status, _, err := svc.statusBeforeStart(ctx)
	// If the store does not answer, all addresses stay, because it may know a queue by its address.
	if err == nil || errors.Is(err, failures.ErrNoStore) {
		b.replaceAddresses(ctx, driver, status.Places)
	}
}

// replaceAddresses does the work of resolveAddresses. drained are the queues from which the failure store has taken
// messages before. A queue that the store knows by its address keeps that address. A second name would split its stored
// messages, and commands would ask which half is meant.
func (b *ServedBroker) replaceAddresses(ctx context.Context, driver Broker, drained []failures.Place) {
	resolved := map[string]string{} // each is looked up once, so that the three lists agree even if a lookup fails
	replace := func(ctx context.Context, name string) (string, error) {
		parked, _ := driver.ParkedPlace(name)
		isStored := slices.ContainsFunc(drained, func(p failures.Place) bool {
			return p.Broker == b.Name && (p.Queue == name || p.Queue == parked)
		})
		if isStored || !isAddress(Named{Name: name}) {
			return name, nil
		}
		if resolved[name] == "" {
			resolved[name], _ = resolve.Queue(ctx, driver, name) // with an error, it returns the name
		}
		return resolved[name], nil
	}
	b.Queues = withResolvedNames(ctx, b.Queues, replace)
	b.DeadLetters = withResolvedNames(ctx, b.DeadLetters, replace)
	b.Unchecked = withResolvedNames(ctx, b.Unchecked, replace)
}
