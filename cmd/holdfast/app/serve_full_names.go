package app

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// useFullNames replaces a consumer's name such as invites by STREAM/CONSUMER, such as auth/invites, on the embedded
// broker. Other drivers find a queue and its parked queue by any spelling, but JetStream's needs the stream. A name
// that cannot be looked up stays as it is, and serve then reports that its queue is missing.
func (b *ServedBroker) useFullNames(ctx context.Context, driver Broker) {
	embedded, isEmbedded := driver.(*embeddedBroker)
	if !isEmbedded || b.takesNothing {
		return
	}
	b.Queues = withResolvedNames(ctx, b.Queues, embedded.SourceName)
	fullDeadLetterName := func(ctx context.Context, name string) (string, error) {
		// Under dead_letters, a name without a suffix such as .parked means a stream, even if a consumer has that name
		// too.
		if _, suffix := cutHoldfastSuffix(name); suffix == "" {
			return name, nil
		}
		return resolve.Queue(ctx, embedded, name)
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
