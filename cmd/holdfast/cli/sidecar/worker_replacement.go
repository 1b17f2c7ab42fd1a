package sidecar

// One failure can break a worker for all later messages, as when it leaves a transaction open. From outside, that looks
// like a run of bad messages, and only trying a new process tells them apart. So a worker that keeps failing is
// replaced. If the messages are at fault, replacements only slow the queue down, so a replacementBudget limits the time
// that they take. Start with beginReplacementIfDue.

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

const (
	// suspiciousFailuresInRow is how many different messages must fail in a row before a worker may be broken.
	suspiciousFailuresInRow = 3

	// Messages that failed together come back together. One of them could break the worker each time, until all have
	// used up their attempts. So from its attempt number lateAttempt on, a message gets a new worker if the current
	// worker has just failed on another message.
	lateAttempt = 3

	// Useless replacements may at first take replacementBurst in all, and after that 1/debtFactor of the time.
	replacementBurst = 2 * time.Second
	debtFactor       = 20

	// A slow start counts only as maxChargedStart, so that even such a worker can be replaced once a minute.
	maxChargedStart = 3 * time.Second

	// If a replacement succeeds with a message that has failed before, replacing evidently helps. For provenHelpLasts
	// after that, late attempts get a new worker even if the budget is used up.
	provenHelpLasts = 10 * time.Minute
)

var identitySeed = maphash.MakeSeed()

// identity hashes the message's id and body, to recognize the message when it is retried. The factor keeps the two
// hashes from cancelling out if id and body are equal.
func (c *call) identity() uint64 {
	return maphash.String(identitySeed, c.message.ID) ^ maphash.Bytes(identitySeed, c.message.Body)*3
}

// processAnswers summarizes the verdicts of one worker, or those of a [Program] for one of its queues.
type processAnswers struct {
	count               int
	firstSucceeded      bool     // its first verdict was done
	succeededOnRetry    bool     // it has succeeded on a message that had failed before
	lastFailed          bool     // its last verdict was not done
	hasNonPoisonFailure bool     // since its last success, it has given a verdict other than park and malformed
	failedInRow         []uint64 // identities of the messages that got retry since its last success, up to suspiciousFailuresInRow
}

func (a *processAnswers) add(c *call, resp *workerResponse) {
	v := resp.verdict()
	a.count++
	a.lastFailed = v != done
	isPoison := v == park || v == malformed
	if v == done {
		a.hasNonPoisonFailure = false
	} else if !isPoison {
		a.hasNonPoisonFailure = true
	}
	switch {
	case v == done:
		a.firstSucceeded = a.firstSucceeded || a.count == 1
		a.succeededOnRetry = a.succeededOnRetry || c.message.Attempt > 1 || c.message.Try > 1
		a.failedInRow = nil
	case v == retry && len(a.failedInRow) < suspiciousFailuresInRow && !slices.Contains(a.failedInRow, c.identity()):
		a.failedInRow = append(a.failedInRow, c.identity())
	}
}

// mayBeBrokenFor reports whether the process has failed often enough that c should not be given to it.
func (a *processAnswers) mayBeBrokenFor(c *call) bool {
	if len(a.failedInRow) == suspiciousFailuresInRow {
		return true
	}
	othersFailed := slices.ContainsFunc(a.failedInRow, func(id uint64) bool { return id != c.identity() })
	return othersFailed && c.message.Attempt >= lateAttempt
}

// maySpoilProbe reports whether c needs a new worker because it is the brake's probe. The brake pauses the consumer
// when most messages fail, and then tries single messages, its probes. A worker that an earlier failure has broken
// would fail them all. The caller has checked that the last verdict was a failure.
//
// The brake may ignore poison messages (the verdicts park and malformed). If it does, a worker that has failed only on
// poison is kept, because a new start after each poison message would delay the good messages behind it.
func (a *processAnswers) maySpoilProbe(c *call) bool {
	probe, isProbe := handlercall.BrakeProbeOf(c.ctx)
	return isProbe && (a.hasNonPoisonFailure || !probe.IgnoresPoison)
}

// replacementBudget keeps a run of bad messages from costing a process start each. A replacement that has not helped is
// charged debtFactor times the duration of its start. That debt runs down with the clock, and no replacement is
// allowed while it is too large.
type replacementBudget struct {
	replacedAt   time.Time     // when the current replacement began; zero once the new worker is ready
	lastCost     time.Duration // how long the last replacement took; zero once chargeAndAllow has dealt with it
	helpProvenAt time.Time     // see provenHelpLasts
	paidUntil    time.Time     // when the debt will have run down
}

func (b *replacementBudget) workerIsReady(now time.Time) {
	if !b.replacedAt.IsZero() {
		b.lastCost = now.Sub(b.replacedAt)
		b.replacedAt = time.Time{}
	}
}

// chargeAndAllow charges the last replacement, unless that has helped, and reports whether there is room for another.
func (b *replacementBudget) chargeAndAllow(lastHelped bool, now time.Time) bool {
	if b.paidUntil.Before(now) {
		b.paidUntil = now
	}
	if !lastHelped {
		b.paidUntil = b.paidUntil.Add(debtFactor * min(b.lastCost, maxChargedStart))
	}
	b.lastCost = 0
	const maxDebt = debtFactor * replacementBurst
	debt := b.paidUntil.Sub(now)
	return debt <= maxDebt
}

// beginReplacementIfDue reports whether p must be replaced before these calls run. If so, it records in the budget that
// the replacement has begun, and the caller must stop p.
func (slot *workerSlot) beginReplacementIfDue(p *process, calls []*call) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	answers := &p.answers
	if !answers.lastFailed {
		return false
	}
	now := time.Now()
	spoilsProbe := slices.ContainsFunc(calls, answers.maySpoilProbe)
	isReplacement := slot.budget.lastCost > 0 // p has replaced a failing worker, and was not charged yet
	if answers.succeededOnRetry && isReplacement {
		slot.budget.helpProvenAt = now
	}
	hasLateAttempt := slices.ContainsFunc(calls, func(c *call) bool { return c.message.Attempt >= lateAttempt })
	replace := spoilsProbe // a probe needs no budget
	if !spoilsProbe && slices.ContainsFunc(calls, answers.mayBeBrokenFor) {
		lastHelped := answers.firstSucceeded || answers.succeededOnRetry
		affordable := slot.budget.chargeAndAllow(lastHelped, now)
		needsNoBudget := hasLateAttempt && now.Sub(slot.budget.helpProvenAt) < provenHelpLasts
		replace = affordable || needsNoBudget
	}
	if replace {
		slot.budget.replacedAt = now
	}
	return replace
}
