package queues

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file counts the failed messages that need no person, because they return to their work queue by themselves. They
// wait in a delay queue between two attempts, or for longer in a hold queue.

// maxQueuesToCount bounds the requests of [Catalog.Returning], which asks for the depth of each queue. With more queues
// than this, it skips those that the broker's list shows as empty, although that list is some seconds old.
const maxQueuesToCount = 200

// Returning counts the messages in those queues of l that have the given role, [RoleHold] or [RoleRetry]. It returns
// the queues that have some. If a queue cannot be counted, it uses the number from the broker's list, or else adds a
// gap to l.
func (c *Catalog) Returning(ctx context.Context, l *Listing, role Role) (found []FailureQueue) {
	withRole := slices.DeleteFunc(slices.Clone(l.Queues), func(q FailureQueue) bool { return q.Role != role })
	for _, q := range withRole {
		if q.Counted && q.Messages == 0 && len(withRole) > maxQueuesToCount {
			continue
		}
		depth, err := c.Driver.Depth(ctx, q.Name)
		switch {
		case err == nil:
			// A depth leaves out unacknowledged messages, and those that have expired but not yet moved on (Overdue).
			q.Messages = depth.Messages - depth.Work + q.UnackedBeyond(depth) + q.Overdue
		case errors.Is(err, broker.ErrMissing):
			continue
		case !q.Counted: // the list has no number either
			l.addGap(q.Name, err)
		}
		if q.Messages > 0 {
			found = append(found, q)
		}
	}
	return found
}

// UnackedBeyond estimates how many messages a client has received and not acknowledged, which the queue's present depth
// (now) leaves out. q.Unacked has that number, but comes from a list that is some seconds old, and those messages may
// have gone back to the queue since. So the result is at most the listed total minus the present depth.
func (q FailureQueue) UnackedBeyond(now broker.Depth) int {
	return max(min(q.Unacked, q.Messages-now.Messages), 0)
}

// DelayedInPlace returns the work queues in which RabbitMQ's own delayed retry is keeping messages back. Each is
// described as a delay queue whose source is itself.
func (c *Catalog) DelayedInPlace(ctx context.Context) (found []FailureQueue) {
	for _, q := range c.listedByTopology(ctx) {
		if q.Role == "" && q.Delayed > 0 {
			found = append(found, FailureQueue{
				Broker: q.Broker, Name: q.Name, Role: RoleRetry, Sources: []string{q.Name}, Messages: q.Delayed, Counted: true,
			})
		}
	}
	return found
}

// DelayedFor returns the queues with messages that go on to source after a delay, and are not known to be retries.
func (c *Catalog) DelayedFor(ctx context.Context, source string) (found []FailureQueue) {
	for _, q := range c.listedByTopology(ctx) {
		if q.DelaysFor == source && q.Messages > 0 {
			found = append(found, q)
		}
	}
	return found
}

// listedByTopology returns RabbitMQ's list of queues. It asks no other broker, because their lists say nothing of
// delays.
func (c *Catalog) listedByTopology(ctx context.Context) []FailureQueue {
	if c.Topology == nil {
		return nil
	}
	listed, _ := c.list(ctx) // [Catalog.All] and [Catalog.Of] return this error as a gap
	return listed
}

// NotKept returns warnings for a caller that reads only the queues whose messages wait for a person ([Listing.Kept]).
// They name the failed messages that it may miss: the gaps of l, those of [Catalog.AddBlindSpots], and each hold queue
// or delay queue that has messages.
func (c *Catalog) NotKept(ctx context.Context, l Listing) []Gap {
	l.Gaps = slices.Clone(l.Gaps) // the appends below must not write into the caller's slice
	c.AddBlindSpots(ctx, &l)
	returning := slices.Concat(c.Returning(ctx, &l, RoleHold), c.Returning(ctx, &l, RoleRetry))
	if l.Source != "" && !l.final {
		inPlace := slices.DeleteFunc(c.DelayedInPlace(ctx), func(q FailureQueue) bool { return q.Name != l.Source })
		returning = append(returning, inPlace...)
	}
	for _, q := range returning {
		l.Gaps = append(l.Gaps, Gap{Queue: q.Name, Why: textfmt.Count(q.Messages, "message") + " that will be tried again"})
	}
	return l.Gaps
}
