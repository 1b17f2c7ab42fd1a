package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// describe fills in all of the status but the state.
//
// Successes are counted from the replicas' reports if those cover all consumers. Otherwise they come from the broker's
// acknowledgements, which also follow a failure that a library has published again. Status.Acknowledged marks that case, so
// that people read "acknowledged" and not "done".
func (j *judge) describe(brakes incident.Brakes) {
	const unknown = incident.Unknown
	j.status = Status{
		Source: j.Source, Backlog: unknown, Retrying: unknown, Held: unknown, Consumers: unknown, DonePerMinute: unknown, FailedPerMinute: unknown,
		ArrivedPerMinute: unknown, WaitSeconds: unknown, LastSuccess: j.Track.Progress.LastSuccess, Control: j.Control,
		Watched: !j.Control.Unwatched && !j.Track.Ignored, Acknowledged: !j.reportsCover(),
	}
	j.limit, j.status.MaxWaitOrigin = j.Queue.limit()
	j.status.MaxWaitSeconds = int64(j.limit.Seconds())
	j.status.LearntWaitSeconds = int64(j.learntRhythm().Seconds())
	j.status.DeadLetters = j.Track.DeadLetterHistory.waiting()
	j.status.DeadLetterQueues = j.Track.DeadLetterQueues()
	j.status.UsualDeadLetters = j.Track.DeadLetterHistory.Usual
	if j.fresh {
		j.describeCounters(brakes)
		j.describeWaits()
	}
	j.describeFailed()
	if j.Track.Unrouted != "" {
		j.status.Warnings = append(j.status.Warnings, j.Track.Unrouted)
	}
	j.describeReports()
	j.describeControl()
}

func (j *judge) describeCounters(brakes incident.Brakes) {
	s, t := &j.status, &j.Track
	s.Backlog = t.backlog()
	s.Consumers = t.Consumers
	s.Held = t.Held
	if s.Backlog > 0 {
		s.EmptyInSeconds = int64(t.Progress.emptyIn().Seconds())
	}
	if s.Consumers == incident.Unknown && j.replicasAreGone() {
		s.Consumers = 0
	}
	if t.countsAcknowledgements() {
		// Baseline has the broker's latest counters. DelayedOrHeld includes the hold, which has its own number, and Retrying
		// adds the retry queues of other libraries.
		s.Retrying = max(t.Baseline.DelayedOrHeld-max(t.Held, 0), 0) + t.Baseline.Retrying
		s.DonePerMinute = t.Progress.perMinute(func(s step) int64 { return s.Done })
		s.FailedPerMinute = t.Progress.perMinute(func(s step) int64 { return s.Failed })
		s.ArrivedPerMinute = t.Progress.perMinute(func(s step) int64 { return s.Arrived })
		if t.Baseline.Warning != "" {
			s.Warnings = append(s.Warnings, t.Baseline.Warning)
		}
	}
	if len(j.reporting) == 0 {
		s.BrakedBy, _ = brakes.Observe(incident.Queue{Source: j.Source, Ready: t.Ready, Consumers: t.Consumers}, j.now)
	}
}

func (j *judge) describeWaits() {
	s, w := &j.status, &j.Track.Waits
	switch {
	case j.Track.NeverConsumed && j.Track.FirstBacklog > 0:
		s.Warnings = append(s.Warnings, "its backlog was there before serve, which has seen no sign of a consumer, so its wait does not alarm until it does")
	case j.Track.Replaced:
		s.Warnings = append(s.Warnings, "it belonged to one process, which another has replaced, so it does not alarm")
	}
	if !j.isFollowed() {
		return
	}
	s.WaitSeconds = int64(w.longest().Seconds())
	s.RecentWaits = j.Track.RecentWaits
}

// Partitions returns those of a queue on Kafka, as of the last count.
func (q *Queue) Partitions() (all []Partition) {
	w := &q.Track.Waits
	for _, p := range w.Partitions {
		all = append(all, Partition{Name: p.Name, Offset: p.Offset.Or(incident.Unknown), Backlog: p.size(), WaitSeconds: int64(p.wait(w.CountedAt).Seconds())})
	}
	return all
}

func (j *judge) describeReports() {
	s := &j.status
	s.Reporting = len(j.reporting)
	s.Silent = len(j.Replicas.that(func(r Replica) bool { return r.Silent && !r.Stopped }))
	s.Releases = j.reporting.releases()
	s.Causes = j.reporting.causes()
	if consuming := len(j.reporting.that(Replica.consumes)); consuming > 0 {
		s.Consumers = max(s.Consumers, int64(consuming))
	}
	var done, failed int64
	var lastSuccess time.Time
	for _, r := range j.reporting {
		done += r.RecentDone
		failed += r.RecentFailed
		lastSuccess = later(lastSuccess, r.LastSuccess())
		s.BrakedBy = cmp.Or(s.BrakedBy, r.BrakedBy)
		if r.Applied == j.Control.Version {
			s.Confirmed++
		}
	}
	s.LastSuccess = later(s.LastSuccess, lastSuccess)
	if j.reportsCover() {
		s.DonePerMinute = done
		s.FailedPerMinute = failed
		s.LastSuccess = cmp.Or(lastSuccess, s.LastSuccess)
	}
}

func (j *judge) describeControl() {
	s := &j.status
	if !j.now.Before(s.Control.PassBrakeUntil) {
		s.Control.PassBrakeUntil = time.Time{}
	}
	if !j.now.Before(s.Control.SnoozedUntil) {
		s.Control.SnoozedUntil = time.Time{}
	}
	if s.Silent > 0 {
		s.Warnings = append(s.Warnings, "the state of "+textfmt.Count(s.Silent, "silent replica")+" is unknown")
	}
	// A braked consumer gives its prefetched messages back as copies, and acknowledges the originals. That is no finished
	// work.
	if s.BrakedBy != "" && s.Consumers == 0 {
		s.DonePerMinute = 0
	}
	if !s.Control.Paused() {
		return
	}
	if !j.pauseHolds(j.now) {
		s.Warnings = append(s.Warnings, "the pause does not stop this queue: it has consumers that do not report to serve")
	}
	if j.Track.Limits != nil {
		for _, r := range queues.CheckPause(*j.Track.Limits, nil) {
			s.Warnings = append(s.Warnings, r.Detail)
		}
	}
}
