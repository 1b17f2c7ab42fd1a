package app

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// useFullNames replaces a name such as invites by auth/invites on the embedded broker. Other drivers find a queue and
// its parked queue by any spelling, but JetStream's needs the stream. A name that cannot be looked up stays as it is,
// and serve then reports that its queue is missing.
func (b *ServedBroker) useFullNames(ctx context.Context, driver Broker) {
	embedded, isEmbedded := driver.(*embeddedBroker)
	if !isEmbedded || b.takesNothing {
		return
	}
	b.Queues = renamed(ctx, b.Queues, embedded.SourceName)
	deadLetters := func(ctx context.Context, name string) (string, error) {
		if _, suffix := cutOwnSuffix(name); suffix == "" { // It names a stream, even if a consumer has that name too.
			return name, nil
		}
		return resolve.Queue(ctx, embedded, name)
	}
	b.DeadLetters = renamed(ctx, b.DeadLetters, deadLetters)
	b.Unchecked = renamed(ctx, b.Unchecked, deadLetters)
}

func renamed(ctx context.Context, entries []Named, fullName func(context.Context, string) (string, error)) []Named {
	entries = slices.Clone(entries)
	for i, entry := range entries {
		if name, err := fullName(ctx, entry.Name); err == nil {
			entries[i].Name = name
		}
	}
	return entries
}

// fullNameHint is for a queue of the embedded broker whose stream serve could not know when it started.
const fullNameHint = ". If the queue was created after serve had started, restart serve, or name it as STREAM/CONSUMER. " +
	"A stream of dead letters belongs under dead_letters"
