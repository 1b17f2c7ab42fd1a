package failures

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// This file decides whether a replay's trial has passed: by the outcomes of its copies, or by silence.

// Trial is the state of a replay's gradual start, which keeps it from sending all its messages while the bug is still
// there. The plan sends one message, then five, then a tenth of all, and waits for their outcomes after each step. It
// stops if more than one in twenty have failed, even after the last step. A copy that succeeds on its retry has not
// failed.
//
// A plan that is started again begins a new trial.
type Trial struct {
	Step int `json:"step"` // 1 to 3

	Sent   int64  `json:"sent"`            // the messages that this trial has sent
	Heard  int64  `json:"heard"`           // those that have had a first outcome
	Failed int64  `json:"failed"`          // those that have failed, and not succeeded since
	Error  string `json:"error,omitempty"` // the latest error

	// Unsent is how many of Failed could not be published. They count as Sent and Heard too.
	Unsent int64 `json:"unsent,omitempty"`

	// Assumed is true if the trial has heard nothing of some copies for long enough, and has taken that for success.
	Assumed bool `json:"assumed,omitempty"`

	// Waived is true if a person lets the plan continue despite failures.
	Waived bool `json:"waived,omitempty"`

	// Only messages with a number above After count. Targets has the indexes, in the plan's Targets, of the queues to
	// which they went.
	After   int64        `json:"after,omitempty"`
	Targets map[int]bool `json:"targets,omitempty"`

	// SentAt is when the last message was sent. QuietAt is when the present silence began: since then, the store would
	// have heard of a failure. It is zero while a failure could go unnoticed.
	SentAt  time.Time `json:"sent_at,omitzero"`
	QuietAt time.Time `json:"quiet_at,omitzero"`
}

const (
	trialSteps              = 3
	sentPerToleratedFailure = 20

	// retryTimeout is the longest that a trial waits for a consumer to retry a failed copy. It covers three retries of
	// the default schedule.
	retryTimeout = 50 * time.Second

	// outcomeTimeout is how long a copy may lack a final outcome before its message gets the state [NoNews].
	outcomeTimeout = outcome.Timeout
)

func (tr *Trial) recordSent(now time.Time) {
	tr.Sent++
	tr.SentAt = now
	tr.QuietAt = time.Time{}
}

// recordUnsent counts a copy that could not be published as one that was sent, and has failed.
func (tr *Trial) recordUnsent(now time.Time, err error) {
	tr.recordSent(now)
	tr.Heard++
	tr.Failed++
	tr.Unsent++
	tr.Error = sanitize(err.Error(), maxLine)
}

// resetSilence restarts the wait for failures after a time in which no server was at work. Reports of failures stayed
// in the broker meanwhile, so that silence proves nothing.
func (tr *Trial) resetSilence() { tr.QuietAt = time.Time{} }

func (tr *Trial) recordOutcome(failed bool) {
	tr.Heard++
	if failed {
		tr.Failed++
	}
}

func (tr *Trial) addTarget(target int) {
	if tr.Targets == nil {
		tr.Targets = map[int]bool{}
	}
	tr.Targets[target] = true
}

// tolerates reports whether so many failures are few enough among the messages that were sent.
func (tr *Trial) tolerates(failures int64) bool { return failures*sentPerToleratedFailure <= tr.Sent }

// failurePhrase says in which way its messages have failed.
func (tr *Trial) failurePhrase() string {
	switch tr.Unsent {
	case 0:
		return "failed again"
	case tr.Failed:
		return "could not be sent"
	}
	return "failed again or could not be sent"
}

// trialView groups the methods of a plan that concern its [Trial]. It has no state of its own.
type trialView struct{ *planRecord }

func (p *planRecord) trial() trialView { return trialView{p} }

// sentAhead returns the messages that the plan has already sent, in batches that it could not complete. They lie beyond
// its Cursor, which only passes whole batches. Their outcomes must neither pass nor stop a new trial.
func (p trialView) sentAhead(t *tx) (seqs []int64) {
	for _, it := range withStates(t, p.itemsAfter(t, p.Cursor, maxBatchesInFlight*p.batchSize())) {
		if it.message.plan == p.ID {
			seqs = append(seqs, it.seq)
		}
	}
	return seqs
}

// allowance returns how many more messages the plan may send before it needs outcomes.
func (p trialView) allowance() int64 {
	if p.failed() {
		return 0
	}
	if p.Stage != Trying {
		return math.MaxInt32 // no limit
	}
	if p.held().restNeedsNoTrial() { // the rest goes all at once, so the copies that were sent must pass first
		return 0
	}
	sentAfterStep := [trialSteps]int64{1, 1 + 5, 1 + 5 + p.Total/10}
	return sentAfterStep[p.Trial.Step-1] - p.Trial.Sent
}

// advanceStage decides from the outcomes so far whether an active plan finishes, stops, or takes the next step of its
// trial. The executor calls it in each of its transactions.
func (p *planRecord) advanceStage(t *tx) {
	if !p.Stage.Active() {
		return
	}
	if waits := p.trial().awaitRetries(t); waits {
		return
	}
	if decided := p.retries().advance(t); decided { // a plan that keeps trying has its own rules
		return
	}
	tr := &p.Trial
	withoutOutcome := tr.Sent - tr.Heard
	switch {
	case p.reachedAll():
		p.enterStage(t, Finished, systemAct, "finished")
	case p.trial().failed():
		why := cmp.Or(tr.Error, "no error was reported; a consumer whose brake is on may hold a message without running it")
		p.enterStage(t, Stopped, systemActf("%d of %d %s: %s", tr.Failed, tr.Sent, tr.failurePhrase(), why), "stopped")
	case p.trial().allowance() > 0: // it has more to send first
	case tr.tolerates(tr.Failed + withoutOutcome): // the step passes even if all of those fail
		p.trial().passStep(t)
	default:
		if elapsed := p.trial().trackSilence(t); elapsed {
			p.trial().endSilence(t)
		}
	}
}

// failed reports whether too many copies have failed for the plan to go on.
func (p trialView) failed() bool {
	return p.applies() && !p.Trial.Waived && !p.Trial.tolerates(p.Trial.Failed)
}

// countRetry updates Retried, the number of failed copies that their consumers still retry, when a message changes its
// state. A retry that succeeds takes its failure back.
func (p trialView) countRetry(from, to State) {
	if from == to {
		return
	}
	switch {
	case to == Retrying:
		p.Retried++
	case from == Retrying && p.Retried > 0: // a new start of the plan resets it
		p.Retried--
		if to == Done {
			p.Trial.Failed--
		}
	}
}

// expectRetry sets the deadline for [trialView.awaitRetries] when a consumer first reports that it will retry a copy
// after a delay. It ignores a copy that is held instead, because a hold takes too long to wait for.
func (p trialView) expectRetry(t *tx, was State, fate string) {
	if was != Retrying && fate == broker.FateDelay.String() {
		p.RetriedBy = t.Now.Add(min(p.Patience, retryTimeout))
	}
}

// awaitRetries reports whether a failed trial should wait before it stops the plan, because retries that are under way
// could still save it. If so, it explains the wait in Note.
func (p trialView) awaitRetries(t *tx) bool {
	finishes := p.reachedAll() && p.Retry == nil // then there is nothing left to stop
	mayRecover := p.failed() && p.Trial.tolerates(p.Trial.Failed-p.Retried)
	if !mayRecover || finishes || !t.Now.Before(p.RetriedBy) {
		return false
	}
	p.Note = fmt.Sprintf("waits until %s UTC for the retries of %s", p.RetriedBy.Format(time.TimeOnly), textfmt.Amount(p.Retried, "message"))
	return true
}

// applies reports whether the plan has a trial at all.
func (p trialView) applies() bool { return p.Kind == Replay && !p.NoTrial }

func (p trialView) passStep(t *tx) {
	p.Note = ""
	switch {
	case p.held().restNeedsNoTrial():
		p.enterStage(t, Running, systemAct, "went on to held messages without a trial")
	case p.Trial.Step < trialSteps:
		p.Trial.Step++
	default:
		p.enterStage(t, Running, systemAct, "passed its trial")
	}
}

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

func isPaused(t *tx, target Target) bool {
	record := loadSources(t, t.Now, target.Queue)[incident.Source{Broker: target.Broker, Queue: target.Queue}]
	return record != nil && record.Control.Paused()
}

// whySilenceIsInconclusive says why a copy could fail now without the store hearing of it, or has had no chance to fail
// yet. Otherwise it returns "".
func (p trialView) whySilenceIsInconclusive(t *tx) string {
	tr := &p.Trial
	silence := outcome.Silence{SentAt: tr.SentAt, QuietAt: tr.QuietAt, TimeToFail: p.Patience, HasOutcome: tr.Heard > 0}
	for i, target := range withQueueStatus(t, p.Targets) {
		if why := silence.WhyInconclusive(p.observed(target)); tr.Targets[i] && why != "" {
			if target.Seen.Consumers == 0 && isPaused(t, target) { // its consumers have left only for that
				return "queue " + target.Queue + " is paused, until somebody runs holdfast queue resume " + textfmt.ShellOperands(target.Queue)
			}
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
