package contents

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
)

// Uncounted is the number of messages that could not be counted.
const Uncounted = queues.Uncounted

// Counter counts the messages of one broker's queues. It may be used from several goroutines, and for a long time.
type Counter struct {
	Driver queues.Driver
	Holds  *Holds // only holds need it

	// Statistics returns what RabbitMQ's management API has said of a queue. It may be nil.
	Statistics func(ctx context.Context, queue string) queues.FailureQueue

	// Stored reports whether a failure store takes the messages of a queue, and how many wait in that store. They
	// are [Uncounted] if it is not open. It asks the broker only about a queue that has answered, and may be nil.
	Stored func(ctx context.Context, queue string, answered bool) (messages int, taken bool)

	refused refused.Finder
}

// Contents is what one queue contains. Each number may be [Uncounted].
type Contents struct {
	Waiting       int64
	WithConsumers int64 // of Waiting
	Retrying      int64 // in delay queues, or delayed by the source itself
	Held          int64
	Postponed     int64 // of Held: they are retrying too, and have not failed
	Parked        int64 // with the dead letters, and what a store has taken
	ParkedAtMost  bool  // Parked may include messages of other queues

	// HasNoReader says that the name is a topic's, or that the broker has no such queue. Some numbers are then
	// uncounted, although nothing has kept a hold from being counted.
	HasNoReader bool

	Places map[string]QueueCount // by failure queue

	roles map[string]queues.Role // of Places
}

// Failed counts the failed messages. The caller may first add what it has read to Places.
func (sum *Contents) Failed() queues.FailedCount {
	places := []Place{{IsIncomplete: sum.Held == Uncounted || sum.Parked == Uncounted}}
	for name, t := range sum.Places {
		if role := sum.roles[name]; role != queues.RoleRetry {
			places = append(places, t.Place(role))
		}
	}
	return Failed(places...)
}

// QueueCount is the count of one failure queue.
type QueueCount struct {
	Messages int       // may be [Uncounted]
	AtMost   bool      // some may be of other queues
	AtLeast  bool      // a read of a hold may have missed some
	Newest   time.Time // of their failures; zero unless all were read

	// Of Messages, Read were read. Postponed of those are held and have not failed, and Unnamed are as in [Place].
	Read, Postponed, Unnamed int

	// These are as in [Place]. Live is not part of Messages.
	IsDoubtful bool
	Live       int

	Approximate bool // as in [broker.Depth]
	Consumers   int
	Err         error // why Messages is uncounted, or [broker.ErrMissing] for a queue that is gone
}

// Count counts the source and the failure queues of each listing, several at once. known has the failure queues that the
// caller has counted already, and may be nil.
func (c *Counter) Count(ctx context.Context, all []queues.Listing, known map[string]QueueCount) []Contents {
	kept := c.countKept(ctx, all, known)
	return AtOnce(all, func(l queues.Listing) Contents { return c.countSource(ctx, l, kept) })
}

// countKept counts a queue once, however many sources share it. On Pub/Sub two counts would hide messages from each other.
func (c *Counter) countKept(ctx context.Context, all []queues.Listing, known map[string]QueueCount) map[string]QueueCount {
	var places []queues.FailureQueue
	sharers := map[string]int{}
	for _, l := range all {
		for _, q := range l.Kept() {
			sharers[q.Name]++
			if _, counted := known[q.Name]; !counted && sharers[q.Name] == 1 {
				places = append(places, q)
			}
		}
	}
	tallies := map[string]QueueCount{}
	maps.Copy(tallies, known)
	for i, t := range AtOnce(places, func(q queues.FailureQueue) QueueCount { return c.Place(ctx, q) }) {
		t.AtMost = t.AtMost || sharers[places[i].Name] > 1
		tallies[places[i].Name] = t
	}
	return tallies
}

func (c *Counter) countSource(ctx context.Context, l queues.Listing, known map[string]QueueCount) Contents {
	sum := Contents{Waiting: Uncounted, Places: map[string]QueueCount{}, roles: map[string]queues.Role{}}
	depth, err := c.Driver.Depth(ctx, l.Source)
	if err == nil && !depth.Retained {
		c.countWaiting(ctx, &sum, l.Source, depth)
	}
	for _, q := range l.Queues {
		if l.HasOnlyCopies(q) {
			continue
		}
		tally, counted := known[q.Name]
		switch {
		case !counted:
			tally = c.Place(ctx, q)
		case q.Role == queues.RoleHold && tally.Read < tally.Messages:
			tally = c.readRestOfHold(ctx, q, tally)
		}
		if q.Role == queues.RoleHold && c.Holds.WasBusy(q.Name) { // a person can look again in a moment
			tally = QueueCount{Messages: Uncounted}
		}
		if q.Role == queues.RoleDead && tally.Read < tally.Messages && hasOtherSource(q, l.Source) {
			tally.AtMost = true
		}
		sum.add(q, tally)
	}
	isTopic := depth.Retained || isAbsent(err) // or it is gone
	sum.HasNoReader = isTopic
	c.markUncounted(ctx, &sum, l, isTopic)
	return sum
}

// hasOtherSource reports whether the failures of another queue are known to go to q, whatever its name says.
func hasOtherSource(q queues.FailureQueue, source string) bool {
	return source != "" && slices.ContainsFunc(q.Sources, func(other string) bool { return !queuename.Overlap(other, source) })
}

func isAbsent(err error) bool {
	return errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrConfig)
}

// countWaiting adds the messages that consumers have, and those that the source delays. A depth has neither, so without
// their numbers an empty queue proves nothing.
func (c *Counter) countWaiting(ctx context.Context, sum *Contents, source string, depth broker.Depth) {
	known := true
	if counter, can := c.Driver.(optional.TotalsCounter); can {
		totals, err := counter.Totals(ctx, source)
		sum.WithConsumers = totals.Unsettled
		known = err == nil
	} else if c.Statistics != nil {
		listed := c.Statistics(ctx, source)
		sum.WithConsumers = int64(listed.Unacked)
		sum.Retrying = int64(listed.Delayed)
		known = listed.Counted || depth.Consumers == 0
	}
	if n := int64(depth.Messages+depth.Blocked) + sum.WithConsumers; n > 0 || known {
		sum.Waiting = n
	}
}

func (sum *Contents) add(q queues.FailureQueue, t QueueCount) {
	sum.Places[q.Name] = t
	sum.roles[q.Name] = q.Role
	switch q.Role {
	case queues.RoleRetry:
		sum.Retrying = plus(sum.Retrying, t.Messages)
	case queues.RoleHold:
		sum.Held = plus(sum.Held, t.Messages)
		sum.Postponed += int64(t.Postponed)
	default:
		sum.Parked = plus(sum.Parked, t.Messages)
		mayBeOthers := t.AtMost || t.IsDoubtful && t.Read < t.Messages
		sum.ParkedAtMost = sum.ParkedAtMost || mayBeOthers && t.Messages > 0
	}
}

func plus(sum int64, n int) int64 {
	if sum < 0 || n < 0 {
		return Uncounted
	}
	return sum + int64(n)
}

// markUncounted replaces each 0 that nobody has counted.
func (c *Counter) markUncounted(ctx context.Context, sum *Contents, l queues.Listing, isTopic bool) {
	if _, showsRetries := c.Driver.(optional.RetryPlacer); sum.Retrying == 0 && (isTopic || l.IsUnlisted() || !showsRetries) {
		sum.Retrying = Uncounted
	}
	if sum.Held == 0 && (isTopic || !c.ShowsHold(ctx, l)) {
		sum.Held = Uncounted
	}
	if sum.Parked == 0 && (l.IsUnlisted() || (isTopic || len(l.Kept()) == 0) && len(l.Gaps) > 0) {
		sum.Parked = Uncounted
	}
}

// ShowsHold is false where held messages wait out of sight, or may not be counted.
func (c *Counter) ShowsHold(ctx context.Context, l queues.Listing) bool {
	if slices.ContainsFunc(l.Queues, func(q queues.FailureQueue) bool { return q.Role == queues.RoleHold }) {
		return true
	}
	_, err := broker.DescribeQueue(ctx, c.Driver, c.Driver.HoldPlace(l.Source))
	return err == nil || isAbsent(err)
}
