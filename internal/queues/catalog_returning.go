package queues

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// maxRecounts is the number of delay queues up to which Returning asks about those that were listed as empty.
const maxRecounts = 200

// Returning counts the messages in the holds and delay queues of l that have the given role. It returns the queues that
// have some, and adds a gap for each that cannot be counted.
func (c *Catalog) Returning(ctx context.Context, l *Listing, role Role) (found []FailureQueue) {
	all := slices.DeleteFunc(slices.Clone(l.Queues), func(q FailureQueue) bool { return q.Role != role })
	for _, q := range all {
		if q.Counted && q.Messages == 0 && len(all) > maxRecounts {
			continue
		}
		depth, err := c.Driver.Depth(ctx, q.Name)
		switch {
		case err == nil:
			q.Messages = depth.Messages + q.UnackedBeyond(depth) + q.Overdue
		case errors.Is(err, broker.ErrMissing):
			continue
		case !q.Counted:
			l.addGap(q.Name, err)
		}
		if q.Messages > 0 {
			found = append(found, q)
		}
	}
	return found
}

// UnackedBeyond counts the messages that a client has not acknowledged, which the queue's present depth leaves out.
func (q FailureQueue) UnackedBeyond(now broker.Depth) int {
	return max(min(q.Unacked, q.Messages-now.Messages), 0)
}

// DelayedInPlace returns the work queues that delay failed messages themselves, each as its own delay queue.
func (c *Catalog) DelayedInPlace(ctx context.Context) (found []FailureQueue) {
	for _, q := range c.listedByTopology(ctx) {
		if q.Role == "" && q.Delayed > 0 {
			found = append(found, FailureQueue{Broker: q.Broker, Name: q.Name, Role: RoleRetry, Sources: []string{q.Name}, Messages: q.Delayed, Counted: true})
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

// listedByTopology spares the other brokers a list that would not have the answer.
func (c *Catalog) listedByTopology(ctx context.Context) []FailureQueue {
	if c.Topology == nil {
		return nil
	}
	listed, _ := c.list(ctx) // All and Of report the error
	return listed
}

// NotKept returns what a reader of [Listing.Kept] misses: the gaps, and the holds and delay queues that have messages.
func (c *Catalog) NotKept(ctx context.Context, l Listing) []Gap {
	l.Gaps = slices.Clone(l.Gaps)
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
