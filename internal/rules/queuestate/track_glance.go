package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Glance takes the broker's current numbers, but does not update the waits, the progress or the alarm.
func (q *Queue) Glance(seen incident.Queue, now time.Time) {
	t := &q.Track
	t.noteHeld(seen, now)
	if seen.Ready == incident.Unknown {
		t.Trouble = cmp.Or(seen.Trouble, t.Trouble)
		return
	}
	if !t.isRecent(t.AnsweredAt, now) {
		t.forgetCounters()
	}
	t.Trouble = ""
	t.AnsweredAt = now
	t.Ready = seen.Ready
	t.Consumers = seen.Consumers
	t.Held = seen.Held
	t.HeldIsGuess = seen.HeldIsGuess
}

// forgetCounters drops what cannot be compared across a long gap between polls. It keeps a very long wait, and what an
// open alarm rests on, because a gap is no recovery.
func (t *Track) forgetCounters() {
	w := &t.Waits
	last := t.Baseline
	t.Baseline = nil
	t.Progress.Steps = nil
	if t.Alarm.isOn() {
		return
	}
	t.Progress = progress{}
	w.Overdue = backlog{}
	w.Requeued = backlog{}
	if w.Queue.wait(w.CountedAt) >= maxDrainTime {
		return
	}
	if last != nil && w.Queue.size() > 0 { // the wait will go on if nothing was finished during the gap
		w.BeforeGap = beforeGap{Since: w.Queue.since(), Finished: last.Finished}
	}
	w.Queue = backlog{}
}

// GlanceBeside is [Queue.Glance] for numbers that a reader of the record, such as the console, has got from the broker
// itself. Where those are poorer than what the servers have recorded, the record stays.
func (q *Queue) GlanceBeside(seen incident.Queue, now time.Time) {
	t := &q.Track
	if seen.HeldFailed == nil { // the reader has not counted the failed messages in the hold
		if seen.Held == incident.Unknown && t.fresh(now) {
			seen.Held = t.Held
			seen.HeldIsGuess = t.HeldIsGuess
		}
		if seen.Guessed && t.AskedAt.IsZero() { // the queue may have no service, so nothing suggests that it has a hold
			seen.HeldFailed = &queues.FailedCount{}
		}
	}
	t.subtractReturned(seen.Held)

	// A depth without a count of consumers may include delayed messages, as that of SQS does.
	hasRecentCounters := t.Baseline != nil && now.Sub(t.AnsweredAt) < time.Minute
	recordIsBetter := seen.Consumers == incident.Unknown && hasRecentCounters
	if !recordIsBetter {
		q.Glance(seen, now)
		return
	}
	t.noteHeld(seen, now)
	if seen.Held != incident.Unknown {
		t.Held = seen.Held
	}
}

// subtractReturned takes a newer count of the hold. The number of retries is DelayedOrHeld minus the hold. So if
// messages have left the hold since the last poll, as by a replay, DelayedOrHeld must fall too, or they would pass for
// retries.
func (t *Track) subtractReturned(held int64) {
	if t.Baseline != nil && held >= 0 && held < t.Held {
		returned := t.Held - held
		t.Baseline = new(*t.Baseline) // a copy
		t.Baseline.DelayedOrHeld = max(t.Baseline.DelayedOrHeld-returned, 0)
	}
}
