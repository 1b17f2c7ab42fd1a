package queuesession

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// queuesOfTopic returns the queues that somebody may have meant, if place is where a bare topic would park.
func (f *Location) queuesOfTopic(ctx context.Context, place string) (meant []string) {
	if f.Catalog == nil {
		return nil
	}
	all, _ := f.Catalog.All(ctx) // it is only for a hint
	for _, q := range all.Queues {
		for _, queue := range q.Sources {
			topic, _, _ := strings.Cut(queue, "/")
			if name, _ := f.Broker.ParkedPlace(topic); name == place && q.Role == queues.RoleParked {
				meant = append(meant, queue)
			}
		}
	}
	return meant
}

func (f *Location) missingHint(ctx context.Context, r *cmdutil.Runtime, place string, err error) string {
	if !cmdutil.IsAny(err, broker.ErrMissing) {
		return ""
	}
	if OnKafka(r) && f.Flags.From == "" {
		if queues := f.queuesOfTopic(ctx, place); len(queues) > 0 {
			return "\non Kafka a queue is TOPIC/GROUP: name " + strings.Join(queues, " or ")
		}
		return "\non Kafka a queue is TOPIC/GROUP. If you gave that, nothing was parked there yet, or see --namespace. Without a name, holdfast parked lists the queues"
	}
	if f.Flags.From != "" {
		return "\nits messages may wait under another name, or in another namespace. Without --from, holdfast parked lists the queues"
	}
	if slices.ContainsFunc(f.Named.Listings, func(l queues.Listing) bool { return len(l.Gaps) > 0 }) {
		return "\nits failed messages may be in a queue that was not read: see --from, --shared and --namespace"
	}
	return "\nnothing was parked there yet, or it has another name: see --from, --shared and --namespace. Without a name, holdfast parked lists the queues"
}

// withSpellingHint adds to the error of a missing queue which names may have been meant.
func (f *Location) withSpellingHint(ctx context.Context, err error, names []string) error {
	if !errors.Is(err, broker.ErrMissing) {
		return err
	}
	var meant []string
	for _, name := range append([]string{f.Flags.From}, names...) {
		for _, similar := range f.Catalog.SimilarNames(ctx, name) {
			meant = append(meant, textfmt.ShellWord(similar))
		}
	}
	if len(meant) == 0 {
		return err
	}
	return fmt.Errorf("%w\ndid you mean %s?", err, textfmt.Or(meant))
}
