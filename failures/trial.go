package failures

import (
	"fmt"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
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
		p.enterStage(t, Stopped, systemActf("%d of %d %s: %s", tr.Failed, tr.Sent, tr.failurePhrase(), tr.Error), "stopped")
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
