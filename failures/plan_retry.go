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

// An ordinary replay stops when its [Trial] fails, and waits for a person. A replay with a [Retry] pauses instead, and
// makes another trial later, as during an outage. Between two trials it takes on its own failed copies and newer
// failures.

// RetryOptions bound a replay that keeps trying.
type RetryOptions struct {
	// For is how long the plan goes on, up to 30 days. 0 means a day. A newer message does not join the plan if its
	// first failure is longer ago than that.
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

	// failedCopiesTimeout is how long the trial of a new release waits for the failed copies of the previous trial to
	// reach the store.
	failedCopiesTimeout = time.Minute
)

// Retry is the state of a replay that repeats its trial by itself. Between two trials its stage is [Paused].
type Retry struct {
	RetryOptions
	Until time.Time `json:"until"` // when it gives up

	// TakesNewer is true if the plan also takes messages that fail later in its target queues, and match its filter.
	TakesNewer bool `json:"takes_newer,omitempty"`

	// FailedTrials counts the failed trials in a row, for the backoff. NextAt is the earliest time of the next trial.
	// It is zero unless the plan is waiting out an interval.
	FailedTrials int       `json:"failed_trials,omitempty"`
	NextAt       time.Time `json:"next_at,omitzero"`
}

// Waits reports whether the plan is paused, but will go on without a person: after an interval, or after a release. Its
// Note has the details.
func (p *Plan) Waits() bool {
	awaitsInterval := p.Stage == Paused && p.Retry != nil && !p.Retry.NextAt.IsZero()
	return awaitsInterval || p.PausedForRelease()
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

// KeepTrying starts a replay that repeats its trial until that succeeds, and then sends the rest. Copies that fail in
// the same way join the plan again, and so do later messages that match. If the [Policy] demands approvals, the plan
// needs a new one.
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
		hasFixedMessages := p.Limit != 0 || p.Edit != nil || p.Filter.Has("number")
		p.Retry = &Retry{RetryOptions: o, Until: t.Now.Add(o.For), TakesNewer: !hasFixedMessages}
		p.Approver = ""
		p.Hash = fmt.Sprintf("%.6x", sha256.Sum256(fmt.Append(nil, p.Hash, o))) // an approval must cover the options too
		by.audit(t, Event{Action: "told to keep trying", Plan: id, Detail: fmt.Sprintf("for %v, each message at most %d times", o.For, o.Tries)})
		p.retries().schedule(t, o.AfterRelease, by)
		return nil
	})
}

// retrySchedule groups the methods of a plan that goes on by itself, after an interval or a release. It has no state of
// its own.
type retrySchedule struct{ *planRecord }

func (p *planRecord) retries() retrySchedule { return retrySchedule{p} }

// whyImpossible says why the plan cannot keep trying, or returns "". Such a plan must learn of each copy that fails.
func (p retrySchedule) whyImpossible(t *tx) string {
	allSendReceipts := !slices.ContainsFunc(p.Targets, func(to Target) bool { return !to.Ours })
	switch {
	case t.mirrored() || p.Kind != Replay:
		return "only a replay in the store of holdfast serve can"
	case p.NoTrial:
		return "it has no trial"
	case p.redirects():
		return "it sends to another queue, whose failures may not reach the store"
	case p.edits() && !allSendReceipts:
		return "its consumer sends no receipts, and an edited copy that fails may not be recognised"
	}
	return ""
}

// schedule starts a plan that goes on by itself, or asks for its approval.
func (p retrySchedule) schedule(t *tx, afterRelease bool, by Act) {
	// A plan from an older release has no list of the queues in which its messages failed. Fill it now, or the queues
	// of the messages that join later would look like the whole list.
	if len(p.Origins) == 0 && !p.redirects() {
		p.Origins = p.sources(t)
	}
	p.held().leaveToConsumer(t)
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

// advance is the part of [planRecord.advanceStage] for a plan with a [Retry]. It reports false if the ordinary rules
// decide what comes next. Unlike an ordinary plan, this one waits for its last outcomes, so that it can try the failed
// copies again.
func (p retrySchedule) advance(t *tx) (decided bool) {
	tr := &p.Trial
	switch {
	case p.Retry == nil:
		return false
	case t.Now.After(p.Retry.Until):
		p.end(t)
		return true
	case p.trial().failed() && p.needsPerson(t):
		return false
	case p.trial().failed():
		p.awaitNextTrial(t, systemActf("%d of %d failed again: %s", tr.Failed, tr.Sent, tr.Error), "failed its trial")
		return true
	case !p.reachedAllStored():
		return false
	}

	// It has sent all that it has. Copies on which no consumer reports succeed if no failure comes for long enough.
	lacksOutcomes := tr.Heard < tr.Sent
	if lacksOutcomes {
		if waitedLongEnough := p.trial().trackSilence(t); !waitedLongEnough {
			return true
		}
	}
	if p.Retry.AfterRelease { // the release works, so the plan finishes
		return false
	}
	if lacksOutcomes {
		p.trial().assumeSuccess(t)
	}
	p.awaitNextTrial(t, systemAct, "has sent all")
	return true
}

// needsPerson reports whether a failed trial must stop the plan. That is so if a copy could not be sent, or if a new
// release fails with another error than the original.
func (p retrySchedule) needsPerson(t *tx) bool {
	if p.Trial.Unsent > 0 {
		return true
	}
	if !p.Retry.AfterRelease {
		return false
	}
	// An item's note has the error of its failed copy, which leads to the error of the message that was replayed.
	originalError := queryValue[string](t, `SELECT f.error FROM {items} i JOIN {facts} f ON f.seq = i.seq WHERE i.plan_id = $1 AND i.note = $2 LIMIT 1`, p.ID, p.Trial.Error)
	return !outcome.SameCause(originalError, p.Trial.Error)
}

// awaitNextTrial pauses the plan until its next trial. by and happened are for the audit log.
func (p retrySchedule) awaitNextTrial(t *tx, by Act, happened string) {
	retry := p.Retry
	switch {
	case !p.trial().failed():
		retry.FailedTrials = 0
	case p.Trial.Heard > p.Trial.Failed: // some copies have succeeded, so the backoff starts again
		retry.FailedTrials = 1
	default:
		retry.FailedTrials++
	}
	p.enterStage(t, Paused, by, happened)
	if retry.AfterRelease {
		p.awaitAnotherRelease()
		return
	}
	retry.NextAt = t.Now.Add(retry.pause())
	p.Note = p.waitingNote()
}

// pause returns the time until the next trial: Interval, doubled for each failed trial after the first.
func (r *Retry) pause() time.Duration {
	const maxDoublings = 12 // enough to get from a second to an hour
	doublings := min(max(r.FailedTrials-1, 0), maxDoublings)
	return min(r.Interval<<doublings, maxRetryInterval)
}

func (p retrySchedule) waitingNote() string {
	switch {
	case !p.reachedAllStored():
		return "tries again at " + p.Retry.NextAt.Format(time.TimeOnly) + " UTC"
	case p.Awaited() > 0 || p.awaitsFailedCopies():
		return "expects the results of its copies"
	}
	return "has nothing to send, and watches for new failures"
}

// advanceWaiting ends a plan that is between two trials, or starts its next trial if that is due.
func (p retrySchedule) advanceWaiting(t *tx) {
	retry := p.Retry
	sentAll := p.reachedAllStored()
	heardAll := p.Awaited() == 0 && !p.awaitsFailedCopies()
	watchesForNewer := retry.TakesNewer && !retry.AfterRelease
	switch {
	case t.Now.After(retry.Until):
		p.end(t)
	case sentAll && heardAll && !watchesForNewer:
		p.enterStage(t, Finished, systemAct, "finished")
	case retry.AfterRelease: // it waits on, until startIfReleased starts its next trial
	case sentAll || t.Now.Before(retry.NextAt):
		p.Note = p.waitingNote()
	case p.Approver == "" && loadPolicy(t).Approval: // the policy has changed since its start
		p.enterStage(t, Stopped, systemActf("plans need an approval now: start it again"), "stopped")
	default:
		p.start(t, systemAct, "tried again")
	}
}

// end is called when the time to keep trying is over. A plan with messages left stops, and becomes an ordinary one that
// a person can start.
func (p retrySchedule) end(t *tx) {
	if p.reachedAllStored() {
		p.enterStage(t, Finished, systemAct, "finished")
		return
	}
	p.enterStage(t, Stopped, systemActf("it gave up after %s", textfmt.Age(p.Retry.For)), "gave up")
	p.AwaitsRelease = false
	p.Retry = nil
}
