package queuesession

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

func (f *Location) missingHint(r *cmdutil.Runtime, err error) string {
	if !cmdutil.IsAny(err, broker.ErrMissing) {
		return ""
	}
	if OnKafka(r) && f.Flags.From == "" {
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

// explainMissing replaces the broker's error about a missing queue, if the name is a topic's or is mistyped.
func (f *Location) explainMissing(ctx context.Context, err error, typed []string) error {
	if !cmdutil.IsAny(err, broker.ErrMissing, broker.ErrConfig) {
		return err
	}
	for _, l := range f.Named.Listings {
		if topic, isTopic := f.Named.topics[l.Source]; isTopic && len(l.Kept()) == 0 {
			return ChooseGroup(topic)
		}
	}
	for _, name := range typed {
		if mistyped := f.Catalog.Mistyped(ctx, name, err); mistyped != nil {
			return mistyped
		}
	}
	return err
}

// ExplainMistyped is for a command whose operand does not go through [Location.WithQueues]. It returns err, unless that
// comes from a mistyped name.
func (f *Location) ExplainMistyped(ctx context.Context, r *cmdutil.Runtime, b app.Broker, name string, err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(f.newCatalog(r, b).Mistyped(ctx, name, err), err)
}

// ChooseGroup is the error of a command that works on one group, and was given a topic.
func ChooseGroup(topic resolve.Name) error {
	return cmdutil.Usagef("%s", render.Printable(topic.Choice()))
}
