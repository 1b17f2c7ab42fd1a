package contents

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
)

// Uncounted is the number of messages that could not be counted.
const Uncounted = queues.Uncounted

// Counter counts the messages of one broker's queues. It is safe for concurrent use, and may be kept for a long time.
type Counter struct {
	Driver broker.Sifter
	Holds  *Holds // may be nil if no hold queue is counted

	// Statistics returns what RabbitMQ's management API has reported about a queue. It may be nil.
	Statistics func(ctx context.Context, queue string) queues.FailureQueue

	// Stored may be nil. It reports whether a failure store takes the messages of a queue, and how many wait in that
	// store. The number is [Uncounted] if the store is not open. answered says that the broker has just returned the
	// queue's depth. If answered is false, Stored should not ask the broker again.
	Stored func(ctx context.Context, queue string, answered bool) (messages int, taken bool)

	refused refused.Finder // finds the messages in delay queues that a busy service has postponed
}

// Contents counts the messages of one source queue (a queue that a service consumes), wherever they are now. Each
// number may be [Uncounted].
type Contents struct {
	Waiting       int64 // in the source itself
	WithConsumers int64 // the part of Waiting that is delivered, but not yet acknowledged
	BehindKey     int64 // in the source too, but not in Waiting: they wait for a failed message of their key
	Retrying      int64 // in delay queues, or delayed by the source itself
	Held          int64 // in the hold queue, from which the consumer takes them back after some minutes
	Postponed     int64 // the part of Held that has not failed, but waits because the handler has asked for that
	Parked        int64 // in parked and dead-letter queues, or taken from there by the failure store
	ParkedAtMost  bool  // Parked may include messages of other queues

	// MayHaveFailed says that failed messages may wait among WithConsumers, to keep the order of their keys.
	MayHaveFailed bool

	// HasUnseen says that consumers have messages, or may have, and that nothing shows whether they keep an order.
	HasUnseen bool

	// HasNoReader says that the name is that of a topic, or that the broker has no such queue. If a number is then
	// Uncounted, that does not mean that a count has failed.
	HasNoReader bool

	Places map[string]QueueCount // the count of each failure queue, by its name

	roles map[string]queues.Role // has the same keys as Places
}

// Failed counts the failed messages. A caller that has browsed some failure queues may first update their entries in
// Places.
func (sum *Contents) Failed() queues.FailedCount {
	lacksCount := sum.Held == Uncounted || sum.Parked == Uncounted || sum.MayHaveFailed
	places := []Place{{IsIncomplete: lacksCount}} // this place has no messages, and only carries the flag
	for name, count := range sum.Places {
		if role := sum.roles[name]; role != queues.RoleRetry { // a retrying message does not count as failed
			places = append(places, count.Place(role))
		}
	}
	return Failed(places...)
}

// Count returns the contents of each listing, which is a source queue with its failure queues. It counts several queues
// at once. known has the failure queues that the caller has counted already, and may be nil.
func (c *Counter) Count(ctx context.Context, all []queues.Listing, known map[string]QueueCount) []Contents {
	parkedCounts := c.countParkedQueues(ctx, all, known)
	return AtOnce(all, func(l queues.Listing) Contents { return c.countSource(ctx, l, parkedCounts) })
}

// countParkedQueues counts the parked and dead-letter queues of all listings, and returns them together with known. It
// counts a queue once, even if several sources share it. On Pub/Sub a count pulls the messages, so two counts would
// hide them from each other.
func (c *Counter) countParkedQueues(ctx context.Context, all []queues.Listing, known map[string]QueueCount) map[string]QueueCount {
	var uncounted []queues.FailureQueue
	sourceCount := map[string]int{}
	for _, l := range all {
		for _, q := range l.Kept() { // its parked and dead-letter queues
			sourceCount[q.Name]++
			if _, counted := known[q.Name]; !counted && sourceCount[q.Name] == 1 {
				uncounted = append(uncounted, q)
			}
		}
	}
	counts := map[string]QueueCount{}
	maps.Copy(counts, known)
	for i, count := range AtOnce(uncounted, func(q queues.FailureQueue) QueueCount { return c.Place(ctx, q) }) {
		count.AtMost = count.AtMost || sourceCount[uncounted[i].Name] > 1
		counts[uncounted[i].Name] = count
	}
	return counts
}

func (c *Counter) countSource(ctx context.Context, listing queues.Listing, known map[string]QueueCount) Contents {
	sum := Contents{Waiting: Uncounted, Places: map[string]QueueCount{}, roles: map[string]queues.Role{}}
	depth, err := c.Driver.Depth(ctx, listing.Source)
	if err == nil && !depth.Retained { // a topic retains consumed messages, so its depth is no backlog
		c.countWaiting(ctx, &sum, listing.Source, depth)
	}
	sum.MayHaveFailed = sum.MayHaveFailed || depth.KeepsOrder
	for _, q := range listing.Queues {
		if listing.HasOnlyCopies(q) { // another queue has the same dead letters
			continue
		}
		count, isCounted := known[q.Name]
		switch {
		case !isCounted:
			count = c.Place(ctx, q)
		case q.Role == queues.RoleHold && count.Read < count.Messages:
			count = c.improveBySample(ctx, q, count)
		}
		if q.Role == queues.RoleHold && c.Holds.WasBusy(q.Name) {
			// Another client has some of the messages, so the number would be too low. A person can ask again in a
			// moment.
			count = QueueCount{Messages: Uncounted}
		}
		if q.Role == queues.RoleDead && count.Read < count.Messages && hasOtherSource(q, listing.Source) {
			count.AtMost = true // the unread dead letters may be the other source's
		}
		sum.add(q, count)
	}
	isTopicOrGone := depth.Retained || isAbsent(err)
	sum.HasNoReader = isTopicOrGone
	c.markUncounted(ctx, &sum, listing, isTopicOrGone)
	c.countUnread(ctx, &sum, listing.Source, depth)
	return sum
}

// countUnread sets the numbers of a stream that has no consumer at all, so that all its messages wait for one.
func (c *Counter) countUnread(ctx context.Context, sum *Contents, stream string, depth broker.Depth) {
	take := queues.ToolsOf(c.Driver).Sample
	if take == nil || !depth.Retained {
		return
	}
	if sample, err := take(ctx, stream); err == nil && sample.HasNoReader {
		sum.Waiting = sample.Ready.Or(Uncounted)
		if sample.DelayedOrHeld == 0 {
			sum.Retrying, sum.Held = max(sum.Retrying, 0), max(sum.Held, 0)
		}
	}
}

// hasOtherSource reports whether the failures of another queue are known to go to q, whatever its name says.
func hasOtherSource(q queues.FailureQueue, source string) bool {
	return source != "" && slices.ContainsFunc(q.Sources, func(other string) bool { return !queuename.Overlap(other, source) })
}

// isAbsent reports whether err says that the broker has no such queue, or cannot have one of that name.
func isAbsent(err error) bool {
	return errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrConfig)
}

// countWaiting sets the numbers of the source itself. A depth leaves out the messages that consumers have, and those
// that the broker delays, so those numbers come from the broker's statistics. If it asks for the statistics in vain, a
// depth of 0 may hide a consumer's messages, and Waiting stays [Uncounted].
func (c *Counter) countWaiting(ctx context.Context, sum *Contents, source string, depth broker.Depth) {
	knowsUnacked := true
	if tools := queues.ToolsOf(c.Driver); tools.Sample != nil {
		totals, err := tools.Sample(ctx, source)
		sum.WithConsumers = totals.Unsettled
		sum.BehindKey = totals.BehindKey
		sum.MayHaveFailed = totals.KeepsOrder && sum.WithConsumers > 0
		knowsUnacked = err == nil
		listsFailed := tools.InPlaceQueues != nil
		sum.HasUnseen = totals.Unsettled > 0 && !listsFailed
	} else if c.Statistics != nil {
		listed := c.Statistics(ctx, source)
		sum.WithConsumers = int64(listed.Unacked)
		sum.Retrying = int64(listed.Delayed)
		sum.MayHaveFailed = listed.KeepsOrder && sum.WithConsumers > 0
		knowsUnacked = listed.Counted || depth.Consumers == 0
		sum.HasUnseen = !knowsUnacked
	}
	if n := max(int64(depth.Messages+depth.Blocked)-sum.BehindKey, 0) + sum.WithConsumers; n > 0 || knowsUnacked {
		sum.Waiting = n
	}
}

func (sum *Contents) add(q queues.FailureQueue, count QueueCount) {
	sum.Places[q.Name] = count
	sum.roles[q.Name] = q.Role
	switch q.Role {
	case queues.RoleRetry:
		sum.Retrying = addCounts(sum.Retrying, count.Messages)
	case queues.RoleHold:
		sum.Held = addCounts(sum.Held, count.Messages)
		sum.Postponed += int64(count.Postponed)
	default: // a parked or dead-letter queue
		sum.Parked = addCounts(sum.Parked, count.Messages)
		mayIncludeLiveWork := count.IsDoubtful && count.Read < count.Messages
		mayBeTooHigh := count.AtMost || mayIncludeLiveWork
		if mayBeTooHigh && count.Messages > 0 {
			sum.ParkedAtMost = true
		}
	}
}

// addCounts returns [Uncounted] if either number is.
func addCounts(sum int64, n int) int64 {
	if sum < 0 || n < 0 {
		return Uncounted
	}
	return sum + int64(n)
}

// markUncounted replaces a 0 by [Uncounted] if it only means that no queue was found to count. People would take a 0 as
// proof that there are no such messages. isTopicOrGone says that the source is a topic, or does not exist.
func (c *Counter) markUncounted(ctx context.Context, sum *Contents, listing queues.Listing, isTopicOrGone bool) {
	showsRetries := queues.ToolsOf(c.Driver).RetryPlace != nil
	mayLackRetries := isTopicOrGone || listing.IsUnlisted() || !showsRetries
	if sum.Retrying == 0 && mayLackRetries {
		sum.Retrying = Uncounted
	}
	if sum.Held == 0 && (isTopicOrGone || !c.ShowsHold(ctx, listing)) {
		sum.Held = Uncounted
	}
	// Gaps are the parts of the search for failure queues that have failed. Kept are the parked and dead-letter queues
	// that it has found. IsUnlisted says that whole queues may be missing.
	foundNoOwnQueue := isTopicOrGone || len(listing.Kept()) == 0
	gapMayHideAll := foundNoOwnQueue && len(listing.Gaps) > 0
	mayLackParked := listing.IsUnlisted() || gapMayHideAll
	if sum.Parked == 0 && mayLackParked {
		sum.Parked = Uncounted
	}
}

// ShowsHold reports whether the held messages of l's source can be counted, or it is certain that it has no hold queue.
// It is false on RocketMQ, where they wait in the broker's timer, and if the broker refuses the question.
func (c *Counter) ShowsHold(ctx context.Context, l queues.Listing) bool {
	if slices.ContainsFunc(l.Queues, func(q queues.FailureQueue) bool { return q.Role == queues.RoleHold }) {
		return true
	}
	_, err := broker.DescribeQueue(ctx, c.Driver, c.Driver.HoldPlace(l.Source))
	return err == nil || isAbsent(err)
}
