package doctor

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// Several checks ask whether messages move. RabbitMQ's rates cannot tell, because they are 0 for a consumer that
// finishes a message every ten seconds. So the doctor takes two snapshots some seconds apart, and compares their
// counters. A [queueDelta] is that comparison for one queue.

// minSnapshotGap is how far apart two snapshots must be, because the broker updates its counters every five seconds.
const minSnapshotGap = 5 * time.Second

// minSignificantCount is the fewest messages from which the checks draw a conclusion.
const minSignificantCount = 5

// canCompare reports whether there are two snapshots whose difference can show movement.
func (f *Facts) canCompare() bool {
	return f.Before != nil && !f.countersAreOff() && f.traffic().interval() >= minSnapshotGap
}

// traffic describes the clients' activity, from two snapshots and the broker's history of the last hour.
type traffic struct {
	latest, earlier          *management.Snapshot
	channels, channelsBefore map[string]*management.Channel // by name
	history                  map[string][]management.Minute // by the API path of a queue or channel; see [Facts].Past
}

func (f *Facts) traffic() traffic {
	f.channelsOnce.Do(func() {
		f.channels = channelsByName(f.RabbitMQ)
		f.channelsBefore = channelsByName(f.Before)
	})
	return traffic{f.RabbitMQ, f.Before, f.channels, f.channelsBefore, f.Past}
}

// interval is the time from the first snapshot to the second.
func (t traffic) interval() time.Duration { return t.latest.TakenAt.Sub(t.earlier.TakenAt) }

// queueDelta is a work queue in both snapshots. delta is how much its counters have grown between them. It embeds its
// virtual host and the traffic, so that a check can ask it about routes and channels too.
type queueDelta struct {
	*vhost
	traffic
	now, before *management.Queue
	delta       management.QueueTotals
}

// queueDeltas returns the work queues that can be compared between the two snapshots.
func (f *Facts) queueDeltas() (all []queueDelta) {
	if !f.canCompare() {
		return nil
	}
	for _, v := range f.vhosts() {
		for i := range v.queues {
			now := &v.queues[i]
			before := v.before[now.Name]
			isWorkQueue := v.roles[now.Name] == RoleSource && now.Type != "stream"
			hasCountersInBoth := before != nil && !before.Brief && !now.Brief // Brief means without statistics
			if !isWorkQueue || !hasCountersInBoth {
				continue
			}
			is, was := now.Totals, before.Totals
			delta := management.QueueTotals{
				Published: is.Published - was.Published, Delivered: is.Delivered - was.Delivered, Automatic: is.Automatic - was.Automatic,
				Fetched: is.Fetched - was.Fetched, Acked: is.Acked - was.Acked, Redelivered: is.Redelivered - was.Redelivered,
			}
			if min(delta.Published, delta.Delivered, delta.Automatic, delta.Fetched, delta.Acked, delta.Redelivered) < 0 {
				continue // a node was restarted, and counts from 0 again
			}
			all = append(all, queueDelta{vhost: v, traffic: f.traffic(), now: now, before: before, delta: delta})
		}
	}
	return all
}

// minGapForUnacked is how far apart two snapshots must be for a check that compares a queue's unacknowledged messages
// with other numbers. That count can be ten seconds old, and the one in the second snapshot must not predate the first
// snapshot. The gap is only nine seconds, because snapshots that are taken every ten are sometimes a little closer.
const minGapForUnacked = 9 * time.Second

// rejected returns a lower bound on the messages that the queue's present consumers have rejected without a requeue.
//
// RabbitMQ does not count rejections. So this takes the messages that were delivered before the first snapshot, and
// subtracts those that the second snapshot accounts for in another way. One snapshot would not do, because RabbitMQ's
// counters are newer than its queue lengths. For the same reason, the messages that are still in the queue count with
// the larger of its two lengths.
func (q queueDelta) rejected() int64 {
	if q.interval() < minGapForUnacked {
		return 0
	}
	was, is := q.before.Totals, q.now.Totals
	neededAck := was.Delivered + was.Fetched - was.Grabbed // Grabbed were fetched with auto-ack
	stillThere := max(q.now.Messages, q.before.Messages)
	goneFromQueue := neededAck - is.Acked - is.Redelivered - stillThere

	// goneFromQueue also includes messages that somebody requeued, and that then expired or were purged. So the
	// consumers' channels must confirm it, by deliveries that they neither acknowledged nor still have.
	var returnedByChannels int64
	for _, ch := range q.consumerChannels(q.now) {
		stillUnacked := max(ch.now.Unacked, ch.before.Unacked)
		returnedByChannels += max(ch.before.Delivered-ch.now.Acked-stillUnacked, 0)
	}
	return min(goneFromQueue, returnedByChannels)
}

func (q queueDelta) subject() string { return q.vhost.subject("queue", q.now.Name) }

// growthText describes how a queue's length changed between the snapshots. It is empty if no change was seen.
func (t traffic) growthText(v *vhost, now *management.Queue) string {
	before := v.before[now.Name]
	if before == nil || before.Messages == now.Messages {
		return ""
	}
	change := now.Messages - before.Messages
	direction := "more"
	if change < 0 {
		change = -change
		direction = "fewer"
	}
	return fmt.Sprintf("%d %s than in the first snapshot, %v before", change, direction, roundSeconds(t.interval()))
}
