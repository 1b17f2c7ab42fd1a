package doctor

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
)

// On RabbitMQ, a queue's numbers come from the management API and not from the driver. This file makes the samples from its
// snapshots, for serve and for the commands alike.

// Samples returns the sample of each queue of a virtual host in the latest snapshot, by name. It has none on other brokers.
func (f *Facts) Samples(vhost string) map[string]*flow.Sample {
	if f == nil || f.RabbitMQ == nil {
		return map[string]*flow.Sample{}
	}
	return f.samplesIn(f.RabbitMQ, f.Before, vhost)
}

// samplesIn makes the samples of the snapshot s. earlier may be nil.
func (f *Facts) samplesIn(s, earlier *management.Snapshot, vhost string) map[string]*flow.Sample {
	listed, all := QueuesIn(s, vhost), map[string]*flow.Sample{}
	clients := indexClients(s, earlier, vhost)
	for name, q := range listed {
		all[name] = sampleOf(q)
		all[name].TakenAt = s.TakenAt
		all[name].KeepsOrder = q.Unacked > 0 && s.KeepsOrder(q)
		clients.addTo(all[name], q)
	}
	for _, q := range listed { // Holdfast's own delay queues (rungs) and hold queues count for their work queue
		if sample := all[f.ReturnsTo(q)]; sample != nil {
			sample.DelayedOrHeld += q.Messages
			sample.Overdue += q.DeadLetter // they have expired, but have not reached the work queue
			// Copies counts failures, and each publish to a delay queue is one. That is not so for a hold queue, whose
			// messages are published again about three times a minute. There, only the growth of DelayedOrHeld shows
			// new failures.
			if f.RoleOf(q) == RoleRung {
				sample.Copies += q.Totals.Published
			}
		}
	}
	for name, delay := range f.DelayQueues(vhost) {
		if q, sample := listed[name], all[delay.Source]; q != nil && sample != nil {
			delay.count(q, sample)
		}
	}
	return all
}

// QueuesIn returns the queues of one virtual host, by name. s may be nil.
func QueuesIn(s *management.Snapshot, vhost string) map[string]*management.Queue {
	listed := map[string]*management.Queue{}
	if s != nil {
		for i := range s.Queues {
			if q := &s.Queues[i]; q.VHost == vhost {
				listed[q.Name] = q
			}
		}
	}
	return listed
}

// sampleOf returns the counters of q. Finished stays unknown if q has no statistics (Brief), or has counted no delivery
// yet. RabbitMQ counts neither deliveries nor acknowledgements for AMQP 1.0, so a zero would prove nothing.
func sampleOf(q *management.Queue) *flow.Sample {
	t := q.Totals
	// Automatic counts the deliveries with auto-ack. Delayed are the messages that RabbitMQ itself delays before a retry.
	sample := &flow.Sample{Delivered: t.Delivered + t.Automatic, Redelivered: t.Redelivered, Unsettled: q.Unacked, Retrying: q.Delayed, Published: t.Published}
	if !q.Brief && t.Finished()+t.Delivered > 0 {
		sample.Finished = optional.Counted(t.Finished())
	}
	sample.Setup.IsSingleActive = q.IsSingleActive()
	if q.Type == "quorum" && t.Redelivered > 0 {
		sample.Setup.RetryDelay = requeues.DelayedRetryOf(q.InForce()).ShortestDelay()
	}
	return sample
}

// count adds q, which is this delay queue, to the sample of the work queue into which its messages expire.
func (d DelayQueue) count(q *management.Queue, sample *flow.Sample) {
	sample.Overdue += q.DeadLetter
	if d.isNamedForRetries {
		sample.Copies += q.Totals.Published // these count as failures
	} else {
		sample.Delayed += q.Totals.Published // these may be a producer's scheduled messages
	}
	if d.HasRetries() {
		sample.Retrying += q.Messages
	}
}

// clientIndex has the consumers of one virtual host in a snapshot.
type clientIndex struct {
	byQueue  map[string][]management.Consumer
	channels map[string]*management.Channel
	unheard  map[string]bool // the connections that have no heartbeats, and have sent nothing since the earlier snapshot
}

func indexClients(s, earlier *management.Snapshot, vhost string) clientIndex {
	index := clientIndex{byQueue: map[string][]management.Consumer{}, channels: channelsByName(s), unheard: map[string]bool{}}
	for _, c := range s.Consumers {
		if c.VHost == vhost && !c.Passing() {
			index.byQueue[c.Queue] = append(index.byQueue[c.Queue], c)
		}
	}
	if earlier == nil {
		return index
	}
	received := map[string]int64{}
	for _, c := range earlier.Connections {
		received[c.Name] = c.Received
	}
	for _, c := range s.Connections {
		index.unheard[c.Name] = c.HasNoHeartbeat && c.Received > 0 && c.Received == received[c.Name]
	}
	return index
}

// addTo adds what the consumers of q show. It adds nothing unless the snapshot lists them all.
func (index clientIndex) addTo(sample *flow.Sample, q *management.Queue) {
	consumers := index.byQueue[q.Name]
	if len(consumers) == 0 || int64(len(consumers)) < q.Consumers-q.Passing {
		return
	}
	var active, limit int64
	hasNoLimit, channels := false, map[*management.Channel]bool{}
	for _, c := range consumers {
		channel := index.channels[c.Channel]
		if channel == nil {
			channel = &management.Channel{}
		}
		channels[channel] = true
		if c.Active {
			prefetch := cmp.Or(c.Prefetch, channel.Global) // Global is the prefetch of the whole channel
			active, limit, hasNoLimit = active+1, limit+prefetch, hasNoLimit || prefetch == 0
		}
	}
	sample.Clients.Active = optional.Counted(active)
	if hasNoLimit {
		limit = 0
	}
	if active > 0 {
		sample.Setup.Limit, sample.Setup.LimitName = optional.Counted(limit), "prefetch"
	}
	index.addChannels(sample, channels)
}

func (index clientIndex) addChannels(sample *flow.Sample, channels map[*management.Channel]bool) {
	var unacked int64
	allAreShared := true
	for channel := range channels {
		unacked += channel.Unacked
		allAreShared = allAreShared && (channel.Unacked == 0 || channel.Consumers > 1)
		if index.unheard[channel.Connection] {
			sample.Clients.Unheard += channel.Unacked
		}
	}
	sample.Clients.Unheard = min(sample.Clients.Unheard, sample.Unsettled)
	if allAreShared {
		sample.Clients.Elsewhere = max(unacked-sample.Unsettled, 0)
	}
}

// watchesOf returns the samples of the work queues of a virtual host in both snapshots, or in the only one. Unlike serve's,
// they have the counts of ready messages and consumers, and what the broker remembers.
func (f *Facts) watchesOf(v *vhost) map[string]flow.Watch {
	latest, watches := f.Samples(v.name), map[string]flow.Watch{}
	var earlier map[string]*flow.Sample
	if f.canCompare() {
		earlier = f.samplesIn(f.Before, nil, v.name)
	}
	for i := range v.queues {
		q, before := &v.queues[i], v.before[v.queues[i].Name]
		if !f.IsMeantToBeConsumed(q) {
			continue
		}
		var watch flow.Watch
		if first := earlier[q.Name]; first != nil && canCompareCounters(before, q) {
			if !first.Finished.Known() && latest[q.Name].Finished.Known() && before.Totals.Delivered == 0 {
				first.Finished = optional.Counted(0) // its first delivery has come in between
			}
			watch.Samples = append(watch.Samples, withDepth(first, before))
			latest[q.Name].Past = f.traffic().pastOf(v, q, before)
		}
		watch.Samples = append(watch.Samples, withDepth(latest[q.Name], q))
		watches[q.Name] = watch
	}
	return watches
}

// canCompareCounters is false without statistics, and if a restarted node counts the work of present consumers from 0 again.
func canCompareCounters(before, now *management.Queue) bool {
	countsAnew := now.Consumers > 0 && now.Totals.Finished() < before.Totals.Finished()
	return !before.Brief && !now.Brief && !countsAnew
}

func withDepth(sample *flow.Sample, q *management.Queue) flow.Sample {
	sample.Ready, sample.Consumers = optional.Counted(q.Ready), optional.Counted(max(q.Consumers-q.Passing, 0))
	return *sample
}

// pastOf returns what the broker's history and the consumers' channels say of a queue.
func (t traffic) pastOf(v *vhost, now, before *management.Queue) (past flow.Past) {
	if now.Messages == 0 && now.Totals.Delivered == before.Totals.Delivered {
		return past
	}
	q := queueDelta{vhost: v, traffic: t, now: now, before: before}
	if now.Totals.Finished() == before.Totals.Finished() {
		var longestPause time.Duration
		var isPaceKnown bool
		past.SinceFinished, longestPause, isPaceKnown = t.stallDuration(q.path(), now.Totals.Finished(), t.consumerChannels(now)...)
		past.OldestAge, past.Rejected = past.SinceFinished, q.rejected()
		if isPaceKnown {
			past.LongestPause = optional.Counted(int64(longestPause.Seconds()))
		}
	}
	past.GrowingFor = t.growingFor(q.path())
	return past
}
