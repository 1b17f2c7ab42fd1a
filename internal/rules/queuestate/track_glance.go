package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Glance copies the broker's current numbers into the queue's record. Unlike [Queue.Observe], it does not work out the
// waits, the progress or the alarm from them.
func (q *Queue) Glance(seen incident.Queue, now time.Time) {
	t := &q.Track
	t.noteHeld(seen, now)
	if seen.Ready == incident.Unknown {
		if seen.Trouble != "" {
			t.Trouble = seen.Trouble
			t.Error = seen.Error
		}
		return
	}
	if !t.isRecent(t.AnsweredAt, now) {
		t.forgetCounters()
	}
	t.Trouble = ""
	t.Error = ""
	t.AnsweredAt = now
	t.Ready = seen.Ready
	t.Consumers = seen.Consumers
	t.Held = seen.Held
	t.HeldIsGuess = seen.HeldIsGuess
}

// forgetCounters drops what cannot be compared across a long gap between polls. But a gap is no recovery. So it keeps a
// very long wait, and during an alarm it keeps all waits and the current run of failures.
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
	if w.Queue.wait(w.CountedAt) >= maxDrainTime { // very long: more than even a burst may take
		return
	}
	if last != nil && w.Queue.size() > 0 { // the wait will go on if nothing was finished during the gap
		w.BeforeGap = beforeGap{Since: w.Queue.since(), Finished: last.Finished}
	}
	w.Queue = backlog{}
}

// GlanceBeside is [Queue.Glance] for numbers that the console or a command has got from the broker itself. Those may
// say less than the monitoring servers have recorded, and then the record stays.
func (q *Queue) GlanceBeside(seen incident.Queue, now time.Time) {
	t := &q.Track
	// The hold has the messages that are still retried after their last attempt, or that a handler has postponed.
	if seen.HeldFailed == nil { // the caller has not counted the failed ones among those
		if seen.Held == incident.Unknown && t.fresh(now) {
			seen.Held = t.Held
			seen.HeldIsGuess = t.HeldIsGuess
		}
		// Nothing suggests a hold for a queue that no server has polled, and that may never have had a service.
		if seen.Guessed && t.AskedAt.IsZero() {
			seen.HeldFailed = &queues.FailedCount{}
		}
	}
	t.subtractReturned(seen.Held)
	if seen.Totals == nil && seen.Ready > 0 && t.Baseline != nil { // a depth includes what waits behind a blocked key
		seen.Ready = max(seen.Ready-t.Baseline.BehindKey, 0)
	}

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

// subtractReturned takes a newer count of the hold. Messages may have left the hold since the last poll, as by a
// replay. The broker's counter DelayedOrHeld must then fall too, because whatever it has beyond the hold passes for
// retries.
func (t *Track) subtractReturned(held int64) {
	if t.Baseline != nil && held >= 0 && held < t.Held {
		returned := t.Held - held
		t.Baseline = new(*t.Baseline) // a copy
		t.Baseline.DelayedOrHeld = max(t.Baseline.DelayedOrHeld-returned, 0)
	}
}

// lowerGauges takes a poll that is too soon to replace b, such as the one after a replay. The ready and the held messages
// come from that poll. So b must not keep those that have left since, or they would pass for retries or a backlog.
func (b *baseline) lowerGauges(seen incident.Queue) {
	if seen.Totals != nil {
		b.DelayedOrHeld = min(b.DelayedOrHeld, seen.Totals.DelayedOrHeld)
		b.Unsettled = min(b.Unsettled, seen.Totals.Unsettled)
	}
}
