package queuestate

import (
	"cmp"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// statusBuilder works out the numbers and warnings of a [Status] from a queue's record and the reports of its replicas
// (the consumers that report to serve, the monitoring server). A [judge] then adds the state.
type statusBuilder struct {
	*Queue
	now       time.Time
	fresh     bool // the broker's last answer is recent enough to show
	reporting replicas

	// These are its results.
	status Status
	limit  time.Duration // the max wait, which status has only in whole seconds
}

// describe fills in the numbers and warnings of the status.
//
// Successes are counted from the replicas' reports if those cover all consumers, or if the broker counts no
// acknowledgements. Otherwise they come from the broker's acknowledgements, which also follow a failure that a library
// has published again. Status.Acknowledged marks that case, so that people read "acknowledged" and not "done".
func (b *statusBuilder) describe(brakes incident.Brakes) {
	const unknown = incident.Unknown
	b.status = Status{
		Source: b.Source, Backlog: unknown, Ready: unknown, Retrying: unknown, Held: unknown, Consumers: unknown, DonePerMinute: unknown,
		FailedPerMinute: unknown, ArrivedPerMinute: unknown, WaitSeconds: unknown, LastSuccess: b.Track.Progress.LastSuccess, Control: b.Control,
		Watched: !b.Control.Unwatched && !b.Track.Ignored, Acknowledged: !b.reportsAreBetterCount(),
	}
	b.limit, b.status.MaxWaitOrigin = b.Queue.limit()
	b.status.MaxWaitSeconds = int64(b.limit.Seconds())
	b.status.LearntWaitSeconds = int64(b.learntRhythm().Seconds())
	b.status.AnsweredAt = b.Track.AnsweredAt
	if b.Track.Trouble != incident.Uncounted { // that is no fault
		b.status.Trouble = cmp.Or(b.Track.Error, troubleTexts[b.Track.Trouble])
	}
	b.status.DeadLetters = b.Track.DeadLetterHistory.waiting()
	b.status.DeadLetterQueues = b.Track.DeadLetterQueues()
	b.status.UsualDeadLetters = b.Track.DeadLetterHistory.Usual
	if b.fresh {
		b.describeCounters(brakes)
		b.describeWaits()
	}
	b.describeFailed()
	if b.Track.Unrouted != "" { // a warning that retries could not return to the queue
		b.status.Warnings = append(b.status.Warnings, b.Track.Unrouted)
	}
	b.describeReports()
	b.describeControl()
}

// describeCounters fills in what the broker has counted.
func (b *statusBuilder) describeCounters(brakes incident.Brakes) {
	s, t := &b.status, &b.Track
	s.Backlog = t.backlog()
	s.Ready = max(t.Ready-t.Passed, 0)
	s.Consumers = t.Consumers
	s.Held = t.Held
	if s.Backlog > 0 {
		s.EmptyInSeconds = int64(t.Progress.emptyIn().Seconds())
	}
	if s.Consumers == incident.Unknown && b.replicasAreGone() { // the broker counts none, so go by the reports
		s.Consumers = 0
	}
	if t.countsAcknowledgements() {
		// Baseline has the broker's latest counters. Held messages, which have had their last attempt or were
		// postponed, are shown apart. Baseline.Retrying adds the retry queues of other libraries.
		delayed := max(t.Baseline.DelayedOrHeld-max(t.Held, 0), 0)
		s.Retrying = delayed + t.Baseline.Retrying
		s.BehindKey = t.Baseline.BehindKey
		s.DonePerMinute = t.Progress.perMinute(func(one step) int64 { return one.Done })
		s.FailedPerMinute = t.Progress.perMinute(func(one step) int64 { return one.Failed })
		s.ArrivedPerMinute = t.Progress.perMinute(func(one step) int64 { return one.Arrived })
		if t.Baseline.Warning != "" {
			s.Warnings = append(s.Warnings, t.Baseline.Warning)
		}
	}
	// A consumer's brake pauses it when most messages fail. Without reports, only the headers of its dead letters show
	// that. brakes has what those headers have said, and returns an empty group for a queue that is not braked.
	if len(b.reporting) == 0 {
		s.BrakedBy, _ = brakes.Observe(incident.Queue{Source: b.Source, Ready: t.Ready, Consumers: t.Consumers}, b.now)
	}
}

// describeWaits fills in the wait, and warns if it raises no alarm.
func (b *statusBuilder) describeWaits() {
	s, w := &b.status, &b.Track.Waits
	switch {
	case b.Track.NeverConsumed && b.Track.FirstBacklog > 0:
		s.Warnings = append(s.Warnings, "its backlog was there before serve, which has seen no sign of a consumer, so its wait does not alarm until it does")
	case b.Track.Replaced:
		s.Warnings = append(s.Warnings, "it belonged to one process, which another has replaced, so it does not alarm")
	}
	if !b.Track.isRecent(w.CountedAt, b.now) {
		return
	}
	s.WaitSeconds = int64(w.longest().Seconds())
	s.RecentWaits = b.Track.RecentWaits
}

// Partitions returns the partitions of a queue on Kafka, as of the last poll.
func (q *Queue) Partitions() (all []Partition) {
	w := &q.Track.Waits
	for _, p := range w.Partitions {
		all = append(all, Partition{
			Name: p.Name, Offset: p.Offset.Or(incident.Unknown), Backlog: p.size(), BehindKey: p.BehindKey, WaitSeconds: int64(p.wait(w.CountedAt).Seconds()),
		})
	}
	return all
}

// describeReports adds what the replicas report. Their counts replace the broker's if they cover all consumers.
func (b *statusBuilder) describeReports() {
	s := &b.status
	s.Reporting = len(b.reporting)
	s.Silent = len(b.Replicas.matching(func(r Replica) bool { return r.Silent && !r.Stopped }))
	s.Releases = b.reporting.releases()
	s.Causes = b.reporting.causes()
	if consuming := len(b.reporting.matching(Replica.consumes)); consuming > 0 {
		s.Consumers = max(s.Consumers, int64(consuming))
	}
	if blocked := len(b.reporting.matching(Replica.isBlockedByKeys)); blocked > 0 {
		s.Warnings = append(s.Warnings, fmt.Sprintf("in %d of %s, messages that wait for their key leave no room for other keys. A restart does not help",
			blocked, textfmt.Count(len(b.reporting), "replica")))
	}
	var done, failed int64
	var lastReportedSuccess time.Time
	for _, r := range b.reporting {
		done += r.RecentDone
		failed += r.RecentFailed
		lastReportedSuccess = later(lastReportedSuccess, r.LastSuccess())
		s.BrakedBy = cmp.Or(s.BrakedBy, r.BrakedBy)
		if r.Applied == b.Control.Version {
			s.Confirmed++
		}
	}
	s.LastSuccess = later(s.LastSuccess, lastReportedSuccess)
	if b.reportsAreBetterCount() {
		s.DonePerMinute = done
		s.FailedPerMinute = failed
		s.LastSuccess = cmp.Or(lastReportedSuccess, s.LastSuccess) // a later acknowledgement may have been a failure
	}
}

// describeControl removes the operators' settings that have expired, and adds the warnings about silent replicas and a
// pause.
func (b *statusBuilder) describeControl() {
	s := &b.status
	if !b.now.Before(s.Control.PassBrakeUntil) {
		s.Control.PassBrakeUntil = time.Time{}
	}
	if !b.now.Before(s.Control.SnoozedUntil) {
		s.Control.SnoozedUntil = time.Time{}
	}
	if s.Silent > 0 {
		s.Warnings = append(s.Warnings, "the state of "+textfmt.Count(s.Silent, "silent replica")+" is unknown")
	}
	// A braked consumer gives its prefetched messages back as copies, and acknowledges the originals. That is no
	// finished work.
	if s.BrakedBy != "" && s.Consumers == 0 {
		s.DonePerMinute = 0
	}
	if !s.Control.Paused() {
		return
	}
	if !b.pauseIsEffective(b.now) {
		s.Warnings = append(s.Warnings, "the pause may not stop this queue: it has consumers that do not report to serve")
	}
	if b.Track.Limits != nil {
		var noneAccepted []queues.Code
		for _, risk := range queues.CheckPause(*b.Track.Limits, noneAccepted) {
			s.Warnings = append(s.Warnings, risk.Detail)
		}
	}
}
