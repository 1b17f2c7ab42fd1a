package queues

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// HasMessages is false only if a queue is certainly empty, or is gone.
func (c *Catalog) HasMessages(ctx context.Context, queue string) bool {
	depth, err := broker.DescribeQueue(ctx, c.Driver, queue)
	return c.stored(queue) || !errors.Is(err, broker.ErrMissing) && (err != nil || !depth.Empty())
}

// Choose returns the queue from which a command removes the messages of l. A parked queue always wins, so that running
// a command twice never empties a second queue. If it returns several, a person must choose.
func (c *Catalog) Choose(ctx context.Context, l Listing) []FailureQueue {
	kept := l.Kept()
	if parked, _ := c.Driver.ParkedPlace(l.Source); len(kept) > 0 && kept[0].Name == parked {
		return kept[:1]
	}
	kept = slices.DeleteFunc(kept, func(q FailureQueue) bool {
		depth, _ := broker.DescribeQueue(ctx, c.Driver, q.Name) // whoever reads it reports an error
		return depth.Consumers > 0 && !c.stored(q.Name)
	})
	hasMessages := func(q FailureQueue) bool {
		depth, err := c.Driver.Depth(ctx, q.Name)
		return err != nil || depth.Messages > 0 || len(c.storedSources(q.Name)) > 0
	}
	kept = prefer(kept, func(q FailureQueue) bool { return !c.HasOnlyOthers(ctx, q, l.Source) })
	kept = prefer(kept, func(q FailureQueue) bool { return !q.Shared && (!q.Doubtful() || c.HasOnlyFailures(ctx, q)) })
	kept = prefer(kept, func(q FailureQueue) bool {
		return queuename.NamedAfter(q.Name, l.Source) && (q.Evidence == EvidenceRoute && q.Counted || hasMessages(q))
	})
	if len(kept) > 1 && !slices.ContainsFunc(kept, hasMessages) {
		return kept[:1]
	}
	kept = prefer(kept, hasMessages)
	return prefer(kept, func(q FailureQueue) bool {
		return c.isGroup(l.Source) && c.contents(ctx, q).mayHaveMessagesOf(l.Source)
	})
}

// prefer returns the queues that are better, or all if none is.
func prefer(all []FailureQueue, better func(FailureQueue) bool) []FailureQueue {
	if len(all) < 2 {
		return all
	}
	if some := slices.DeleteFunc(slices.Clone(all), func(q FailureQueue) bool { return !better(q) }); len(some) > 0 {
		return some
	}
	return all
}
