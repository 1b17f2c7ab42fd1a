package doctor

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Several checks ask whether messages move. RabbitMQ's rates cannot tell, because they are 0 for a consumer that
// finishes a message every ten seconds. So the doctor takes two snapshots some seconds apart, and compares their
// counters. A [queueDelta] is that comparison for one queue.

type (
	managementQueue = management.Queue
	node            = management.Node
)

const second = time.Second

// minSnapshotGap is how far apart two snapshots must be, because the broker updates its counters every five seconds.
const minSnapshotGap = 5 * time.Second

// canCompare reports whether there are two snapshots whose difference can show movement.
func (f *Facts) canCompare() bool {
	return f.Before != nil && !f.countersUnknown() && f.traffic().interval() >= minSnapshotGap
}

// traffic describes the clients' activity, from two snapshots and the broker's history of the last hour.
type traffic struct {
	now, before              *management.Snapshot
	channels, channelsBefore map[string]*management.Channel // by name
	history                  map[string][]management.Minute // see [Facts].Past
}

func (f *Facts) traffic() traffic {
	f.channelsOnce.Do(func() {
		f.channels = channelsOf(f.RabbitMQ)
		f.channelsBefore = channelsOf(f.Before)
	})
	return traffic{f.RabbitMQ, f.Before, f.channels, f.channelsBefore, f.Past}
}

// interval is the time from the first snapshot to the second.
func (t traffic) interval() time.Duration { return t.now.TakenAt.Sub(t.before.TakenAt) }

// queueDelta is a work queue in both snapshots. delta is how much its counters have grown between them.
type queueDelta struct {
	*vhost
	traffic
	now, before *managementQueue
	delta       management.QueueTotals
}

// queueDeltas returns the work queues whose snapshots can be compared.
func (f *Facts) queueDeltas() (all []queueDelta) {
	if !f.canCompare() {
		return nil
	}
	for _, v := range f.vhosts() {
		for i := range v.queues {
			now := &v.queues[i]
			before := v.before[now.Name]
			if before == nil || now.Brief || before.Brief || v.roles[now.Name] != RoleSource || now.Type == "stream" {
				continue
			}
			a, b := now.Totals, before.Totals
			moved := management.QueueTotals{
				Published: a.Published - b.Published, Delivered: a.Delivered - b.Delivered, Automatic: a.Automatic - b.Automatic,
				Fetched: a.Fetched - b.Fetched, Acked: a.Acked - b.Acked, Redelivered: a.Redelivered - b.Redelivered,
			}
			if min(moved.Published, moved.Delivered, moved.Automatic, moved.Fetched, moved.Acked, moved.Redelivered) < 0 {
				continue // a node was restarted, and counts from 0 again
			}
			all = append(all, queueDelta{v, f.traffic(), now, before, moved})
		}
	}
	return all
}

// stalled reports whether messages were ready in both snapshots, and none was delivered or acknowledged in between.
func (q queueDelta) stalled() bool {
	delta := q.delta
	return q.before.Ready > 0 && q.now.Ready >= q.before.Ready && delta.Delivered+delta.Automatic+delta.Fetched+delta.Acked == 0
}

// minGapForRejections is how far apart two snapshots must be for [queueDelta.rejected]. A queue's count of
// unacknowledged messages can be ten seconds old, and the count in the second snapshot must not predate the first. It
// is a second less than that, because snapshots that are taken every ten seconds are sometimes a little closer.
const minGapForRejections = 9 * second

// rejected is how many messages the consumers of a queue have certainly rejected for good since they
// subscribed: those that were delivered before the first snapshot, and that at the second were neither
// acknowledged, nor delivered again, nor in the queue. The counters are newer than the queue depths,
// so one snapshot is not enough, and the larger of both numbers counts.
func (q queueDelta) rejected() int64 {
	if q.interval() < minGapForRejections {
		return 0
	}
	was, is := q.before.Totals, q.now.Totals
	gone, refused := was.Delivered+was.Fetched-was.Grabbed-is.Acked-is.Redelivered-max(q.now.Messages, q.before.Messages), int64(0)
	for _, ch := range q.consumerChannels(q.now) {
		refused += max(ch.before.Delivered-ch.now.Acked-max(ch.now.Unacked, ch.before.Unacked), 0)
	}
	return min(gone, refused) // what was put back by others can have expired, or was purged
}

func (q queueDelta) subject() string { return q.vhost.subject("queue", q.now.Name) }

// channelInBoth returns a channel as each snapshot has it, or nil for a snapshot that lacks it.
func (t traffic) channelInBoth(name string) (now, before *management.Channel) {
	return t.channels[name], t.channelsBefore[name]
}

func channelsOf(s *management.Snapshot) map[string]*management.Channel {
	all := map[string]*management.Channel{}
	if s != nil {
		for i := range s.Channels {
			all[s.Channels[i].Name] = &s.Channels[i]
		}
	}
	return all
}

// connectionOf returns the connection of a channel, or nil.
func (t traffic) connectionOf(c *management.Channel) *management.Connection {
	for i := range t.now.Connections {
		if t.now.Connections[i].Name == c.Connection {
			return &t.now.Connections[i]
		}
	}
	return nil
}

// describeClient names the client behind a channel, so that a person can find it.
func (t traffic) describeClient(channel string) string {
	c, _ := t.channelInBoth(channel)
	if c == nil {
		return fmt.Sprintf("channel %q", channel)
	}
	text := fmt.Sprintf("client %q of user %q", c.Connection, c.User)
	if conn := t.connectionOf(c); conn != nil && conn.ClientName != "" {
		text += fmt.Sprintf(", named %q", conn.ClientName)
	}
	return text + ": " + count(c.Unacked, "unacknowledged message")
}

// growthText describes how a queue's length changed between the snapshots. It is empty if no change was seen.
func (t traffic) growthText(v *vhost, now *managementQueue) string {
	before := v.before[now.Name]
	if before == nil || before.Messages == now.Messages {
		return ""
	}
	more, word := now.Messages-before.Messages, "more"
	if more < 0 {
		more = -more
		word = "fewer"
	}
	return fmt.Sprintf("%d %s than in the first snapshot, %v before", more, word, roundSeconds(t.interval()))
}

func count(n int64, noun string) string { return textfmt.Count(n, noun) }

func roundSeconds(d time.Duration) time.Duration { return d.Round(second) }
