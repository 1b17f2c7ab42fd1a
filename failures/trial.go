package failures

import (
	"fmt"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// Trial is the state of a replay's gradual start, which keeps it from sending all its messages while the bug is still
// there. The plan sends one message, then five, then a tenth of all, and waits for their outcomes after each step. It
// stops if more than one in twenty have failed, even after the last step. A copy that succeeds on its retry has not
// failed.
//
// A plan that is started again begins a new trial.
type Trial struct {
	Step int `json:"step"` // 1 to 3

	// Of the Sent messages, Heard have had a first outcome, and Failed have failed and not succeeded since. Error is
	// the latest error.
	Sent   int64  `json:"sent"`
	Heard  int64  `json:"heard"`
	Failed int64  `json:"failed"`
	Error  string `json:"error,omitempty"`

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
	tr.Sent = tr.Sent + 1
	tr.SentAt = now
	tr.QuietAt = time.Time{}
}

func (tr *Trial) recordUnsent(now time.Time, err error) {
	tr.recordSent(now)
	tr.recordOutcome(true)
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

// sentAhead returns the messages beyond the cursor that the plan has already sent, in batches that it could not
// complete. Their outcomes must neither pass nor stop a new trial.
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
		return math.MaxInt32
	}
	if p.held().trialIsOver() { // the messages that it has sent must pass first
		return 0
	}
	return [trialSteps]int64{1, 6, 6 + p.Total/10}[p.Trial.Step-1] - p.Trial.Sent
}

// advanceStage ends an active plan, stops it, or lets it take the next step. It is the only place that does.
func (p *planRecord) advanceStage(t *tx) {
	r := &p.Trial
	switch {
	case !p.Stage.Active(), p.trial().awaitRetries(t), p.retries().advance(t):
	case p.reachedAll():
		p.enterStage(t, Finished, systemAct, "finished")
	case p.trial().failed():
		p.enterStage(t, Stopped, systemActf("%d of %d %s: %s", r.Failed, r.Sent, r.failurePhrase(), r.Error), "stopped")
	case p.trial().allowance() > 0:
	case (r.Sent-r.Heard+r.Failed)*sentPerToleratedFailure <= r.Sent: // even if all others fail
		p.trial().passStep(t)
	case p.trial().trackSilence(t):
		p.trial().endSilence(t)
	}
}

// endSilence decides a step of the trial after the wait for failures has ended without one. The step passes, unless the
// target has had unusually many new failures, which may be copies that were not recognised.
func (p trialView) endSilence(t *tx) {
	queue, n := p.unexplainedFailures(t, p.ChangedAt)
	why := systemActf("%s had %s during the trial, more than usual: its consumer reports nothing, so check whether the copies have failed",
		queue, textfmt.Amount(n, "new failure"))
	switch {
	case n == 0:
		p.assumeSuccess(t)
		p.passStep(t)
	case p.Retry != nil && !p.Retry.AfterRelease && !p.edits():
		p.retries().awaitNextTrial(t, why, "failed its trial")
	default:
		p.enterStage(t, Stopped, why, "stopped")
	}
}

// failed reports whether too many copies have failed for the plan to go on.
func (p trialView) failed() bool {
	return p.applies() && !p.Trial.Waived && p.Trial.Failed*sentPerToleratedFailure > p.Trial.Sent
}

// countRetry keeps Retried up to date when a message changes its state. A retry that succeeds takes its failure back.
func (p trialView) countRetry(from, to State) {
	switch {
	case from == to:
	case to == Retrying:
		p.Retried++
	case from == Retrying && p.Retried > 0: // it may be 0, because an older server does not count retries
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
	finishes := p.reachedAll() && p.Retry == nil
	lost := (p.Trial.Failed-p.Retried)*sentPerToleratedFailure > p.Trial.Sent
	if !p.failed() || lost || finishes || !t.Now.Before(p.RetriedBy) {
		return false
	}
	p.Note = fmt.Sprintf("waits until %s UTC for the retries of %s", p.RetriedBy.Format(time.TimeOnly), textfmt.Amount(p.Retried, "message"))
	return true
}

func (p trialView) assumeSuccess(t *tx) {
	p.Trial.Assumed = true
	systemActf("no bad news within %v", p.silence(t)).audit(t, Event{Action: "silence taken for success", Plan: p.ID, Count: p.Trial.Sent - p.Trial.Heard})
}

// applies reports whether the plan has a trial at all.
func (p trialView) applies() bool { return p.Kind == Replay && !p.NoTrial }

func (p trialView) passStep(t *tx) {
	p.Note = ""
	switch {
	case p.held().trialIsOver():
		p.enterStage(t, Running, systemAct, "went on to held messages without a trial")
	case p.Trial.Step < trialSteps:
		p.Trial.Step++
	default:
		p.enterStage(t, Running, systemAct, "passed its trial")
	}
}

// trackSilence starts, continues or resets the wait for failures, and reports whether it has lasted long enough to
// assume success. It explains the wait in Note.
func (p trialView) trackSilence(t *tx) bool {
	r := &p.Trial
	if why := p.whySilenceIsInconclusive(t); why != "" {
		p.Note = "expects news: " + why
		r.QuietAt = time.Time{}
		return false
	}
	if r.QuietAt.IsZero() {
		r.QuietAt = t.Now
	}
	end := r.QuietAt.Add(p.silence(t))
	p.Note = fmt.Sprintf("expects news; at %s UTC it takes silence for success", end.Format(time.TimeOnly))
	unread := oldestUnread(t)
	return t.Now.After(end) && (unread.IsZero() || unread.After(end)) && !p.mayBeRequeued(t)
}

// Silence is how long a trial waits for an outcome before it assumes success. That is [Request].Patience, with two
// additions for consumers that do not use Holdfast:
//   - the time that the broker needs to dead-letter a copy, up to 30 minutes, is added
//   - while messages wait for the service's own retries on RabbitMQ, it lasts at least as long as those, unless a
//     person has chosen the patience
func (p *Plan) Silence() time.Duration { return p.silenceFor(p.Targets) }

// silence is [Plan.Silence] by the latest polls of the targets.
func (p trialView) silence(t *tx) time.Duration {
	return p.silenceFor(withQueueStatus(t, p.Targets))
}

func (p *Plan) silenceFor(targets []Target) time.Duration {
	var redelivers, ownRetries time.Duration
	for _, target := range targets {
		if !target.Ours {
			redelivers = max(redelivers, target.Seen.Redelivers)
			ownRetries = max(ownRetries, target.Seen.Rules.OwnRetries)
		}
	}
	period := p.Patience + min(redelivers, outcomeTimeout)
	if p.PatienceChosen {
		return period
	}
	return outcome.OutlastRetries(period, ownRetries)
}

// whySilenceIsInconclusive says why a copy could fail now without the store hearing of it, or has had no chance to fail
// yet. Otherwise it returns "".
func (p trialView) whySilenceIsInconclusive(t *tx) string {
	r := &p.Trial
	silence := outcome.Silence{SentAt: r.SentAt, QuietAt: r.QuietAt, TimeToFail: p.Patience, HasOutcome: r.Heard > 0}
	for i, target := range withQueueStatus(t, p.Targets) {
		if why := silence.WhyInconclusive(p.observed(target)); r.Targets[i] && why != "" {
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

func (tr *Trial) addTarget(target int) {
	if tr.Targets == nil {
		tr.Targets = map[int]bool{}
	}
	tr.Targets[target] = true
}
