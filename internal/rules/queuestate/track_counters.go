package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// This file takes the broker's counters at one poll, and updates a queue's waits and progress from them. A baseline is
// the counters at one poll, and a step is the work between two polls: see progress_step.go.

// advance replaces the baseline, updates the waits and the progress, and returns the step. deadLetters is the queue's
// running total of dead letters. reported is the work that the consumers have reported to serve, the monitoring server,
// and has the time of the poll.
func (q *Queue) advance(seen incident.Queue, deadLetters int64, reported step) step {
	t, now := &q.Track, reported.At
	last := t.Baseline
	switch countedAt := now.Add(-seen.TotalsAge); {
	case last != nil && seen.Totals == nil && now.Sub(last.At) <= maxGap, last != nil && countedAt.Sub(last.At) < minStep:
		return step{}
	case seen.Totals == nil:
		t.Baseline = nil
	default:
		t.Baseline = &baseline{Totals: *seen.Totals, At: countedAt, DeadLetters: deadLetters}
		t.Waits.bridgeGap(seen.Totals.Finished)
	}
	limit, _ := q.limit()
	poll := pollInfo{now: now, took: now.Sub(t.Waits.CountedAt), limit: limit, alarmed: t.Alarm.isOn()}
	s, finished := t.stepSince(last, poll)
	if !finished.Known() && len(q.Replicas.reporting()) > 0 && reported.Done > 0 {
		finished = optional.Counted(reported.Done)
		s.Done = reported.Done
	}
	t.updateWaits(s, finished, poll)
	t.Waits.applyInherited()
	s.Backlog = t.backlog()
	if steps := t.Progress.Steps; len(steps) > 0 {
		s.Arrived = s.Backlog - steps[len(steps)-1].Backlog
	}
	s.Arrived += s.Done + s.deadLetters
	if last != nil && t.Baseline != nil {
		s.Arrived += t.Baseline.DelayedOrHeld + t.Baseline.Retrying - last.DelayedOrHeld - last.Retrying
	}
	if finished.Known() || !t.countsAcknowledgements() {
		t.Progress.addStep(s)
	}
	return s
}

// stepSince returns the step from last to the current baseline, and how many messages have left the queue for good.
// That count is unknown if the two cannot be compared. It also updates Prompt, MovedAfter and the detection of a retry
// loop.
func (t *Track) stepSince(last *baseline, poll pollInfo) (step, optional.Count) {
	next := t.Baseline
	if last != nil && next != nil && last.awaitsFirstDelivery() && next.Delivered > 0 {
		last.Finished = optional.Counted(0)
	}
	if last == nil || next == nil || !next.Finished.Since(last.Finished).Known() {
		return step{At: poll.now, Took: min(poll.took, maxGap)}, optional.Count{}
	}
	if t.Progress.Run.Failed == 0 {
		last.Owed = 0
	}
	s := last.stepTo(next)
	if steps := t.Progress.Steps; t.MayHoldDelayedTasks && len(steps) > 0 && s.Done > steps[len(steps)-1].Backlog {
		t.Prompt = true
	}
	if next.LastTaken > 0 {
		t.MovedAfter = last.At
	}
	circles := t.Progress.Circle.add(s, grown(last.Delayed, next.Delayed), grown(last.Published, next.Published))
	if circles {
		s.Failed += s.Done
		s.Done = 0
	}
	return s, optional.Counted(s.Done + s.deadLetters)
}

// updateWaits gives the queue's backlogs their new sizes. A queue with partitions has one backlog for each, and uses no
// others.
func (t *Track) updateWaits(s step, finished optional.Count, poll pollInfo) {
	w, totals := &t.Waits, cmp.Or(t.Baseline, &baseline{})
	if w.CountedAt.IsZero() {
		w.UnsettledAtSuccess = totals.Unsettled
		w.UsualInFlight = totals.Unsettled
	}
	w.CountedAt = poll.now
	t.Passed = w.updatePartitions(totals.Partitions, poll)
	if len(w.Partitions) > 0 {
		w.Queue = backlog{}
		return
	}
	w.noteOvertaken(t.Ready, totals.Unsettled, s, poll.alarmed)
	if t.holdsOnlyDelayedTasks() && s.Done > 0 {
		w.Overtaken = totals.Unsettled
	}
	size := t.Ready + totals.Unsettled - w.Overtaken
	if !t.countsAcknowledgements() && t.Ready == 0 {
		finished = cmp.Or(w.guessTurnover(size, poll.alarmed), finished)
	}
	w.Queue.update(size, finished, poll)
	w.Overdue.update(totals.Overdue, optional.Count{}, poll)
	if finished.Known() || !t.countsAcknowledgements() {
		w.noteRequeues(s, poll)
	}
}

// updateWaitByReplicas measures a wait where the broker gives no numbers. Once the last reporting consumer has gone, it
// assumes that one message waits.
func (q *Queue) updateWaitByReplicas(now time.Time) {
	var possible int64
	if q.replicasAreGone() {
		possible = 1
	}
	q.Track.Waits.CountedAt = now
	q.Track.Waits.Queue.update(possible, optional.Counted(0), pollInfo{now: now})
}

// replicasAreGone reports whether consumers of the queue used to report, and none does now.
func (q *Queue) replicasAreGone() bool {
	return !q.Track.ReportedAt.IsZero() && len(q.Replicas.reporting()) == 0
}
