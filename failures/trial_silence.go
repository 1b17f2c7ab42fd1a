package failures

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// A consumer without Holdfast reports no outcomes. The store only hears of a copy that fails, when that reaches a
// dead-letter queue. So a [Trial] takes silence for success, once the copies have had time to fail. This section
// decides when silence counts, and how long it must last.

// trackSilence starts, continues or resets the wait for failures, and reports whether it has lasted long enough to
// assume success. It explains the wait in Note.
func (p trialView) trackSilence(t *tx) (elapsed bool) {
	if why := p.whySilenceIsInconclusive(t); why != "" {
		p.Note = "expects news: " + why
		p.Trial.QuietAt = time.Time{}
		return false
	}
	if p.Trial.QuietAt.IsZero() {
		p.Trial.QuietAt = t.Now
	}
	end := p.Trial.QuietAt.Add(p.silencePeriod(t))
	p.Note = fmt.Sprintf("expects news; at %s UTC it takes silence for success", end.Format(time.TimeOnly))

	// The store recognises a failed copy only when it sorts that into a group, which happens some time after its
	// arrival. So all that has arrived during the wait must be grouped.
	oldestUngrouped := oldestUngroupedArrival(t)
	allGrouped := oldestUngrouped.IsZero() || oldestUngrouped.After(end)
	return t.Now.After(end) && allGrouped && !p.mayBeRequeued(t)
}

// endSilence decides a step of the trial after the wait for failures has ended without one. The step passes, unless the
// target has had unusually many new failures, which may be copies that were not recognised.
func (p trialView) endSilence(t *tx) {
	queue, n := p.unexplainedFailures(t, p.ChangedAt) // since the plan entered its stage
	why := systemActf("%s had %s during the trial, more than usual: its consumer reports nothing, so check whether the copies have failed",
		queue, textfmt.Amount(n, "new failure"))
	retriesAtIntervals := p.Retry != nil && !p.Retry.AfterRelease
	switch {
	case n == 0:
		p.assumeSuccess(t)
		p.passStep(t)
	case retriesAtIntervals && !p.edits():
		p.retries().awaitNextTrial(t, why, "failed its trial")
	default:
		p.enterStage(t, Stopped, why, "stopped")
	}
}

func (p trialView) assumeSuccess(t *tx) {
	p.Trial.Assumed = true
	systemActf("no bad news within %v", p.silencePeriod(t)).audit(t, Event{Action: "silence taken for success", Plan: p.ID, Count: p.Trial.Sent - p.Trial.Heard})
}

// Silence is how long a trial waits for an outcome before it assumes success. That is [Request].Patience, with two
// additions for consumers that do not use Holdfast:
//   - the time that the broker needs to dead-letter a copy, up to 30 minutes, is added
//   - while messages wait for the service's own retries on RabbitMQ, it lasts at least as long as those, unless a
//     person has chosen the patience
func (p *Plan) Silence() time.Duration { return p.silenceFor(p.Targets) }

// silencePeriod is [Plan.Silence] by the latest polls of the targets.
func (p trialView) silencePeriod(t *tx) time.Duration {
	return p.silenceFor(withQueueStatus(t, p.Targets))
}

func (p *Plan) silenceFor(targets []Target) time.Duration {
	var timeToDeadLetter, ownRetries time.Duration
	for _, target := range targets {
		if !target.Ours { // its consumer does not use Holdfast
			timeToDeadLetter = max(timeToDeadLetter, target.Seen.Redelivers)
			ownRetries = max(ownRetries, target.Seen.Rules.OwnRetries)
		}
	}
	period := p.Patience + min(timeToDeadLetter, outcomeTimeout)
	if p.PatienceChosen {
		return period
	}
	return outcome.OutlastRetries(period, ownRetries)
}

// whySilenceIsInconclusive says why a copy could fail now without the store hearing of it, or has had no chance to fail
// yet. Otherwise it returns "".
func (p trialView) whySilenceIsInconclusive(t *tx) string {
	tr := &p.Trial
	silence := outcome.Silence{SentAt: tr.SentAt, QuietAt: tr.QuietAt, TimeToFail: p.Patience, HasOutcome: tr.Heard > 0}
	for i, target := range withQueueStatus(t, p.Targets) {
		if why := silence.WhyInconclusive(p.observed(target)); tr.Targets[i] && why != "" {
			return why
		}
	}
	if queue := p.undrainedFailureQueue(t); queue != "" {
		if t.mirrored() {
			return queue + " has not been read again yet"
		}
		return fmt.Sprintf("nobody takes failures out of %s now, so a new one would go unnoticed", queue)
	}
	return ""
}

// observed describes a polled target for package outcome, which decides what silence means.
func (p trialView) observed(target Target) outcome.Target {
	seen := target.Seen
	return outcome.Target{
		Queue:             target.Queue,
		At:                seen.At,
		Trouble:           seen.Trouble,
		Consumers:         seen.Consumers,
		Ready:             seen.Ready,
		EmptyAt:           seen.EmptyAt,
		ReportsOutcomes:   target.Ours,
		OnlyHoldfastReads: seen.Detour,
		Unsettled:         seen.Rules.Unsettled,
		Expires:           seen.Rules.TTL != nil || p.keepsExpiration(),
	}
}

// mayBeRequeued reports whether a target of the trial has no consumer, and may have ready messages. A worker may then
// have died with a copy, which waits in the queue again.
func (p trialView) mayBeRequeued(t *tx) bool {
	for i, target := range withQueueStatus(t, p.Targets) {
		if p.Trial.Targets[i] && target.Seen.Consumers == 0 && target.Seen.Ready != 0 {
			return true
		}
	}
	return false
}

// undrainedFailureQueue returns a parked or dead-letter queue in which a failed copy would go unnoticed, because no
// server takes its messages now, or a server fails to. It returns "" if there is none.
func (p trialView) undrainedFailureQueue(t *tx) string {
	for _, place := range loadDrainedQueues(t) {
		if p.Places[place.id] && (!place.Drained || place.Trouble != "") {
			return place.Queue
		}
	}
	return ""
}
