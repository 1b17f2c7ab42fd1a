package failures

import (
	"fmt"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// Trial is the state of a replay's gradual start, since it was last started. It sends one message, then five, then a
// tenth of all, and waits for outcomes after each step. It stops if more than one in twenty have failed, even after
// the last step. A copy that succeeds on its retry has not failed.
type Trial struct {
	Step int `json:"step"` // 1 to 3

	// Of the Sent messages, Heard have a first outcome, and Failed have not succeeded. Error is the latest error.
	Sent   int64  `json:"sent"`
	Heard  int64  `json:"heard"`
	Failed int64  `json:"failed"`
	Error  string `json:"error,omitempty"`

	// Unsent of the Failed ones have not reached their queue.
	Unsent int64 `json:"unsent,omitempty"`

	// Assumed is true if it took silence for success.
	Assumed bool `json:"assumed,omitempty"`

	// Waived is true if a person lets the plan continue despite failures.
	Waived bool `json:"waived,omitempty"`

	// Only messages with a number above After count. They went to these Targets.
	After   int64        `json:"after,omitempty"`
	Targets map[int]bool `json:"targets,omitempty"`

	// SentAt is when the last one was sent. Since QuietAt, the store would have heard of a failure.
	SentAt  time.Time `json:"sent_at,omitzero"`
	QuietAt time.Time `json:"quiet_at,omitzero"`
}

const (
	trialSteps              = 3
	sentPerToleratedFailure = 20

	// retryTimeout covers three retries of the default schedule.
	retryTimeout = 50 * time.Second

	outcomeTimeout = outcome.Timeout
)

func (r *Trial) recordSent(now time.Time) {
	r.Sent = r.Sent + 1
	r.SentAt = now
	r.QuietAt = time.Time{}
}

func (r *Trial) recordUnsent(now time.Time, err error) {
	r.recordSent(now)
	r.recordOutcome(true)
	r.Unsent++
	r.Error = sanitize(err.Error(), maxLine)
}

// resetSilence forgets the silence so far. While no server was at work, reports of failures stayed in the broker.
func (r *Trial) resetSilence() { r.QuietAt = time.Time{} }

func (r *Trial) recordOutcome(failed bool) {
	r.Heard++
	if failed {
		r.Failed++
	}
}

// failurePhrase says in which way its messages have failed.
func (r *Trial) failurePhrase() string {
	switch r.Unsent {
	case 0:
		return "failed again"
	case r.Failed:
		return "could not be sent"
	}
	return "failed again or could not be sent"
}

// trialView has the rules of a plan's trial, and of what its silence means. The state stays in the record, which is stored.
type trialView struct{ *planRecord }

func (p *planRecord) trial() trialView { return trialView{p} }

// sentAhead returns what the plan has sent of batches that it could not complete. The outcomes of these copies must
// neither pass nor stop a new trial.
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
	case p.trial().silenceElapsed(t):
		p.trial().endSilence(t)
	}
}

// endSilence passes the step, unless the copies may have failed without being recognised.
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

func (p trialView) failed() bool {
	return p.applies() && !p.Trial.Waived && p.Trial.Failed*sentPerToleratedFailure > p.Trial.Sent
}

func (p trialView) countRetry(from, to State) {
	switch {
	case from == to:
	case to == Retrying:
		p.Retried++
	case from == Retrying && p.Retried > 0: // an older server does not count them
		p.Retried--
		if to == Done {
			p.Trial.Failed--
		}
	}
}

// expectRetry is told each outcome. A hold takes too long to wait for.
func (p trialView) expectRetry(t *tx, was State, fate string) {
	if was != Retrying && fate == broker.FateDelay.String() {
		p.RetriedBy = t.Now.Add(min(p.Patience, retryTimeout))
	}
}

// awaitRetries reports whether only copies that may still succeed would stop the plan. It says so in Note.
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

// silenceElapsed also says in Note what the plan waits for.
func (p trialView) silenceElapsed(t *tx) bool {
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

// Silence is how long a trial waits without an outcome: its patience, plus the time that a broker needs to dead-letter
// a copy, up to 30 minutes. While messages wait for a service's own retries on RabbitMQ, it also outlasts those. Holdfast's
// consumers need neither.
func (p *Plan) Silence() time.Duration { return p.silenceFor(p.Targets) }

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

// whySilenceIsInconclusive says why silence proves nothing now.
func (p trialView) whySilenceIsInconclusive(t *tx) string {
	r := &p.Trial
	silence := outcome.Silence{SentAt: r.SentAt, QuietAt: r.QuietAt, TimeToFail: p.Patience, HasOutcome: r.Heard > 0}
	for i, target := range withQueueStatus(t, p.Targets) {
		if why := silence.WhyInconclusive(p.observed(target)); r.Targets[i] && why != "" {
			return why
		}
	}
	if place := p.undrainedPlace(t); place != "" {
		if t.mirrored() {
			return place + " has not been read again yet"
		}
		return fmt.Sprintf("nobody takes failures out of %s now, so a new one would go unnoticed", place)
	}
	return ""
}

func (r *Trial) addTarget(target int) {
	if r.Targets == nil {
		r.Targets = map[int]bool{}
	}
	r.Targets[target] = true
}
