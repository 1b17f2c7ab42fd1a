package failures

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// RetryOptions bound a replay that keeps trying.
type RetryOptions struct {
	// For is how long it goes on, up to 30 days. It takes no later message that first failed longer ago. 0 means a day.
	For time.Duration `json:"for_ns"`

	// Tries is how often one message may be replayed, up to 100. 0 means 10.
	Tries int `json:"tries"`

	// Interval is the first pause, from a second to an hour. It doubles after each trial in which nothing succeeds, up
	// to an hour. 0 means a minute.
	Interval time.Duration `json:"interval_ns"`

	// AfterRelease makes a trial after each new release instead, and ends the plan when one succeeds.
	AfterRelease bool `json:"after_release,omitempty"`
}

const (
	maxRetryPeriod   = 30 * day
	maxRetryInterval = time.Hour
	maxTries         = 100
	defaultTries     = 10

	// returnTimeout is how long a trial waits for a failed copy to reach the store.
	returnTimeout = time.Minute
)

// Retry is the state of a replay that repeats its trial by itself. Between two trials its stage is [Paused].
type Retry struct {
	RetryOptions
	Until time.Time `json:"until"`

	// TakesNewer is true if it also takes later messages that match its filter, in the queues that it has.
	TakesNewer bool `json:"takes_newer,omitempty"`

	// FailedTrials counts those in a row. NextAt is set while it waits for anything but a release.
	FailedTrials int       `json:"failed_trials,omitempty"`
	NextAt       time.Time `json:"next_at,omitzero"`
}

// Waits reports whether the plan is between two trials, or before its first, and goes on without a person. Its Note has
// the details.
func (p *Plan) Waits() bool {
	return p.PausedForRelease() || p.Stage == Paused && p.Retry != nil && !p.Retry.NextAt.IsZero()
}

func (o RetryOptions) withDefaults() (RetryOptions, error) {
	o.For = cmp.Or(o.For, day)
	o.Tries = cmp.Or(o.Tries, defaultTries)
	o.Interval = cmp.Or(o.Interval, time.Minute)
	switch {
	case o.For < time.Second || o.For > maxRetryPeriod:
		return o, errorf(ErrInvalid, "a plan keeps trying for a second to 30 days, not for %v", o.For)
	case o.Tries < 0 || o.Tries > maxTries:
		return o, errorf(ErrInvalid, "a message gets 1 to %d tries, not %d", maxTries, o.Tries)
	case o.Interval < time.Second || o.Interval > maxRetryInterval:
		return o, errorf(ErrInvalid, "the first interval is a second to an hour, not %v", o.Interval)
	}
	return o, nil
}

// KeepTrying starts a replay that repeats its trial until that succeeds, and then sends the rest. It takes back the
// copies that fail in the same way, and takes later messages that match. If the [Policy] wants an approval, it needs a
// new one.
func (ps Plans) KeepTrying(ctx context.Context, id int64, o RetryOptions, by Act) error {
	o, err := o.withDefaults()
	if err != nil {
		return err
	}
	return ps.change(ctx, id, by, "schedule", []Stage{Ready, Paused, Stopped}, func(t *tx, p *planRecord) error {
		if why := p.retries().whyImpossible(t); why != "" {
			return errorf(ErrConflict, "plan %d cannot keep trying: %s", id, why)
		}
		if err := p.held().checkSchedule(); err != nil {
			return err
		}
		p.Retry = &Retry{RetryOptions: o, Until: t.Now.Add(o.For), TakesNewer: p.Limit == 0 && p.Edit == nil && !p.Filter.Has("number")}
		p.Approver = ""
		p.Hash = fmt.Sprintf("%.6x", sha256.Sum256(fmt.Append(nil, p.Hash, o)))
		by.audit(t, Event{Action: "told to keep trying", Plan: id, Detail: fmt.Sprintf("for %v, each message at most %d times", o.For, o.Tries)})
		p.retries().schedule(t, o.AfterRelease, by)
		return nil
	})
}

// retrySchedule has the rules of a plan that goes on by itself, after a pause or a release. The state stays in the record.
type retrySchedule struct{ *planRecord }

func (p *planRecord) retries() retrySchedule { return retrySchedule{p} }

// whyImpossible refuses a plan that might not learn of a failure.
func (p retrySchedule) whyImpossible(t *tx) string {
	reports := !slices.ContainsFunc(p.Targets, func(to Target) bool { return !to.Ours })
	switch {
	case t.mirrored() || p.Kind != Replay:
		return "only a replay in the store of holdfast serve can"
	case p.NoTrial:
		return "it has no trial"
	case p.redirects():
		return "it sends to another queue, whose failures may not reach the store"
	case p.edits() && !reports:
		return "its consumer sends no receipts, and an edited copy that fails may not be recognised"
	}
	return ""
}

// schedule starts a plan that goes on by itself, or asks for its approval.
func (p retrySchedule) schedule(t *tx, afterRelease bool, by Act) {
	if len(p.Origins) == 0 && !p.redirects() { // later messages would make the list seem complete
		p.Origins = p.sources(t)
	}
	p.held().leave(t)
	p.Starter = by.By
	p.Trial.Waived = false
	p.AwaitsRelease = afterRelease
	happened := "started"
	then := "keeps trying"
	if afterRelease {
		p.Releases = make([]releaseWatch, len(p.Targets))
		happened = "is scheduled for a release"
		then = "is scheduled for the next release"
	}
	if loadPolicy(t).Approval && p.Approver == "" {
		p.enterStage(t, Asked, by, "needs approval")
		p.Note = "once approved, it " + then
		return
	}
	p.start(t, by, happened)
}

// advance reports whether it has decided what an active plan does next. With a Retry, a plan does not finish before
// it has its outcomes.
func (p retrySchedule) advance(t *tx) (decided bool) {
	r := &p.Trial
	switch {
	case p.Retry == nil:
		return false
	case t.Now.After(p.Retry.Until):
		p.end(t)
	case p.trial().failed() && p.needsPerson(t):
		return false
	case p.trial().failed():
		p.awaitNextTrial(t, systemActf("%d of %d failed again: %s", r.Failed, r.Sent, r.Error), "failed its trial")
	case p.Cursor < p.Last:
		return false
	case r.Heard < r.Sent && !p.trial().trackSilence(t):
	case p.Retry.AfterRelease:
		return false
	default:
		if r.Heard < r.Sent {
			p.trial().assumeSuccess(t)
		}
		p.awaitNextTrial(t, systemAct, "has sent all")
	}
	return true
}

// needsPerson is true if the broker has refused a copy, or if a release fails in a new way.
func (p retrySchedule) needsPerson(t *tx) bool {
	if p.Trial.Unsent > 0 || !p.Retry.AfterRelease {
		return p.Trial.Unsent > 0
	}
	before := queryValue[string](t, `SELECT f.error FROM {items} i JOIN {facts} f ON f.seq = i.seq WHERE i.plan_id = $1 AND i.note = $2 LIMIT 1`, p.ID, p.Trial.Error)
	return !outcome.SameCause(before, p.Trial.Error)
}

func (p retrySchedule) awaitNextTrial(t *tx, by Act, happened string) {
	r := p.Retry
	if p.Trial.Heard > p.Trial.Failed || !p.trial().failed() {
		r.FailedTrials = 0
	}
	if p.trial().failed() {
		r.FailedTrials++
	}
	p.enterStage(t, Paused, by, happened)
	if r.AfterRelease {
		p.awaitAnotherRelease()
		return
	}
	r.NextAt = t.Now.Add(r.pause())
	p.Note = p.waitingNote()
}

func (r *Retry) pause() time.Duration {
	const enough = 12 // doublings from a second to an hour
	return min(r.Interval<<min(max(r.FailedTrials-1, 0), enough), maxRetryInterval)
}

func (p retrySchedule) waitingNote() string {
	switch {
	case p.Cursor < p.Last:
		return "tries again at " + p.Retry.NextAt.Format(time.TimeOnly) + " UTC"
	case p.Awaited() > 0 || p.awaitsCopies():
		return "expects the results of its copies"
	}
	return "has nothing to send, and watches for new failures"
}

// advanceWaiting ends a waiting plan, or starts its next trial.
func (p retrySchedule) advanceWaiting(t *tx) {
	r := p.Retry
	idle := p.Cursor >= p.Last
	switch {
	case t.Now.After(r.Until):
		p.end(t)
	case idle && p.Awaited() == 0 && !p.awaitsCopies() && (r.AfterRelease || !r.TakesNewer):
		p.enterStage(t, Finished, systemAct, "finished")
	case r.AfterRelease: // see startIfReleased
	case idle || t.Now.Before(r.NextAt):
		p.Note = p.waitingNote()
	case p.Approver == "" && loadPolicy(t).Approval: // the policy has changed
		p.enterStage(t, Stopped, systemActf("plans need an approval now: start it again"), "stopped")
	default:
		p.start(t, systemAct, "tried again")
	}
}

// end leaves an ordinary plan.
func (p retrySchedule) end(t *tx) {
	if p.Cursor >= p.Last {
		p.enterStage(t, Finished, systemAct, "finished")
		return
	}
	p.enterStage(t, Stopped, systemActf("it gave up after %s", textfmt.Age(p.Retry.For)), "gave up")
	p.AwaitsRelease = false
	p.Retry = nil
}
