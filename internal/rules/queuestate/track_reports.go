package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Consumers can send reports to serve, the monitoring server, and are then called replicas. Their counts of successes
// and failures are exact, whereas the broker's counters only give an estimate. This file takes those counts, and
// decides when to prefer them.

// takeReportedWork returns what the replicas have done since the last call. Of a new replica, only the last minute
// counts.
func (q *Queue) takeReportedWork(now time.Time) step {
	const done, failed = 0, 1 // the indexes in [Track.Reported]
	sum := step{At: now}
	totals := map[string][2]int64{}
	for _, r := range q.Replicas {
		last, known := q.Track.Reported[r.Instance]
		if !known {
			last = [2]int64{done: r.Done - r.RecentDone, failed: r.Failed - r.RecentFailed}
		}
		sum.Done += max(r.Done-last[done], 0)
		sum.Failed += max(r.Failed-last[failed], 0)
		totals[r.Instance] = [2]int64{done: r.Done, failed: r.Failed}
	}
	q.Track.Reported = totals
	if len(q.Replicas.reporting()) > 0 {
		q.Track.ReportedAt = now
	}
	return sum
}

// reportsAreBetterCount reports whether the replicas' reports count the queue's work better than the broker does: as
// many replicas report as the broker has consumers, or some report and the broker counts no acknowledgements.
func (q *Queue) reportsAreBetterCount() bool {
	n := int64(len(q.Replicas.reporting()))
	return n > 0 && (n >= q.Track.Consumers || !q.Track.countsAcknowledgements())
}

// reportsShowOnlyFailures reports whether all consumers report, and have had failures but no success for a minute.
func (q *Queue) reportsShowOnlyFailures() bool {
	all := q.Replicas.reporting()
	someFail := len(all.matching(func(r Replica) bool { return r.RecentFailed > 0 })) > 0
	return q.reportsAreBetterCount() && someFail && len(all.matching(func(r Replica) bool { return r.RecentDone > 0 })) == 0
}

// successesSinceLastPoll takes that number from the replicas' reports, or else from the broker's counters. It returns
// [incident.Unknown] if neither counts them.
func (q *Queue) successesSinceLastPoll(counted, reported step) int64 {
	switch {
	case q.reportsAreBetterCount():
		return reported.Done
	case q.Track.countsAcknowledgements():
		return counted.Done
	}
	return incident.Unknown
}

// updateWaitByReplicas measures a wait where the broker gives no numbers. Once the last reporting consumer has gone, it
// assumes that one message waits.
func (q *Queue) updateWaitByReplicas(now time.Time) {
	var assumedBacklog int64
	if q.replicasAreGone() {
		assumedBacklog = 1
	}
	q.Track.Waits.CountedAt = now
	q.Track.Waits.Queue.update(assumedBacklog, optional.Counted(0), pollInfo{now: now})
}

// replicasAreGone reports whether consumers of the queue used to report, and none does now.
func (q *Queue) replicasAreGone() bool {
	return !q.Track.ReportedAt.IsZero() && len(q.Replicas.reporting()) == 0
}
