package queues

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// HasMessages is false only if a queue is certainly empty, or is gone. It is true for a queue that Holdfast empties
// into the failure store, because the messages may be there.
func (c *Catalog) HasMessages(ctx context.Context, queue string) bool {
	depth, err := broker.DescribeQueue(ctx, c.Driver, queue)
	switch {
	case c.isMovedToStore(queue):
		return true
	case err != nil:
		return !errors.Is(err, broker.ErrMissing)
	}
	return !depth.Empty()
}

// Choose picks the failure queue on which a command such as discard works, if a person has named only the work queue
// (l.Source). If it returns several queues, the person must choose. It leaves out the queues that another client
// consumes, so it may return none.
//
// Holdfast's own parked queue wins even if it is empty, so that running a command twice does not empty a second queue.
func (c *Catalog) Choose(ctx context.Context, l Listing) []FailureQueue {
	waitingForPerson := l.Kept()
	// [Catalog.Of] lists the parked queue first, if there is one.
	if parked, _ := c.Driver.ParkedPlace(l.Source); len(waitingForPerson) > 0 && waitingForPerson[0].Name == parked {
		return waitingForPerson[:1]
	}
	hasOtherConsumer := func(q FailureQueue) bool {
		depth, _ := broker.DescribeQueue(ctx, c.Driver, q.Name) // an error shows later, when the queue is read
		return depth.Consumers > 0 && !c.isMovedToStore(q.Name)
	}
	mayHaveMessages := func(q FailureQueue) bool {
		depth, err := c.Driver.Depth(ctx, q.Name)
		return err != nil || depth.Messages > 0 || len(c.storedSources(q.Name)) > 0
	}
	candidates := slices.DeleteFunc(waitingForPerson, hasOtherConsumer)

	// Each preference narrows the candidates, unless it would leave none. So the earlier ones weigh more. Prefer a
	// queue that may have messages of this consumer group, then one that is not shared and has only failures, and then
	// one that is named after the source.
	candidates = prefer(candidates, func(q FailureQueue) bool { return !c.HasOnlyOthers(ctx, q, l.Source) })
	candidates = prefer(candidates, func(q FailureQueue) bool { return !q.Shared && c.hasProvenFailures(ctx, q) })
	candidates = prefer(candidates, func(q FailureQueue) bool {
		topologyShowsRoute := q.Evidence == EvidenceRoute && q.Counted // only RabbitMQ's list has counts
		return queuename.NamedAfter(q.Name, l.Source) && (topologyShowsRoute || mayHaveMessages(q))
	})
	if len(candidates) > 1 && !slices.ContainsFunc(candidates, mayHaveMessages) {
		return candidates[:1] // all are empty, so the choice does not matter
	}
	candidates = prefer(candidates, mayHaveMessages)
	// If the source is a consumer group (TOPIC/GROUP), a sample of each queue's messages breaks a remaining tie.
	return prefer(candidates, func(q FailureQueue) bool {
		return c.isTopicAndGroup(l.Source) && c.cachedSample(ctx, q).mayHaveMessagesOf(l.Source)
	})
}

// prefer returns the queues for which better is true, or all of them if there is no such queue.
func prefer(all []FailureQueue, better func(FailureQueue) bool) []FailureQueue {
	if len(all) < 2 {
		return all
	}
	if preferred := slices.DeleteFunc(slices.Clone(all), func(q FailureQueue) bool { return !better(q) }); len(preferred) > 0 {
		return preferred
	}
	return all
}
