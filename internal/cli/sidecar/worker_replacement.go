package sidecar

// One failure can break a worker for all later messages, as when it leaves a transaction open. Only a new process tells that
// from a run of bad messages.

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

const (
	// A worker is replaced after maxFailuresInRow different messages have failed. From lateAttempt on, a message does not run
	// right after another's failure: messages that failed together come back together, and would be parked together.
	maxFailuresInRow = 3
	lateAttempt      = 3

	// Replacements that do not help may take replacementBurst at once, and then one part in replacementShare of the time.
	replacementBurst = 2 * time.Second
	replacementShare = 20
	maxChargedStart  = 3 * time.Second

	// Once a new worker has done what an old one failed on, late attempts need no budget for that long.
	curedLasts = 10 * time.Minute
)

var identitySeed = maphash.MakeSeed()

func (c *call) identity() uint64 {
	return maphash.String(identitySeed, c.message.ID) ^ maphash.Bytes(identitySeed, c.message.Body)*3
}

// processAnswers is what one worker has answered, or a program for one of its queues.
type processAnswers struct {
	count           int
	firstSucceeded  bool
	curedRetry      bool     // it has succeeded on a message that had failed before
	lastFailed      bool     // with any verdict
	failedOtherwise bool     // since its last success, it has given another verdict than park and malformed
	failedInRow     []uint64 // the messages that it has asked to retry since its last success, up to maxFailuresInRow
}

func (a *processAnswers) add(c *call, resp *workerResponse) {
	v := resp.verdict()
	a.count++
	a.lastFailed = v != done
	a.failedOtherwise = a.lastFailed && (a.failedOtherwise || v != park && v != malformed)
	switch {
	case v == done:
		a.firstSucceeded = a.firstSucceeded || a.count == 1
		a.curedRetry = a.curedRetry || c.message.Attempt > 1 || c.message.Try > 1
		a.failedInRow = nil
	case v == retry && len(a.failedInRow) < maxFailuresInRow && !slices.Contains(a.failedInRow, c.identity()):
		a.failedInRow = append(a.failedInRow, c.identity())
	}
}

func (a *processAnswers) mayBeBrokenFor(c *call) bool {
	othersFailed := slices.ContainsFunc(a.failedInRow, func(id uint64) bool { return id != c.identity() })
	return len(a.failedInRow) == maxFailuresInRow || othersFailed && c.message.Attempt >= lateAttempt
}

// maySpoilProbe reports whether c is the brake's probe, and a failure since the last success may have broken the worker.
// Where the brake ignores poison, a start for each such message would delay the good ones behind it.
func (a *processAnswers) maySpoilProbe(c *call) bool {
	probe, isProbe := handlercall.BrakeProbeOf(c.ctx)
	return isProbe && (a.failedOtherwise || !probe.IgnoresPoison)
}

// replacementBudget keeps a run of bad messages from costing a start each.
type replacementBudget struct {
	replacedAt time.Time     // zero once the new worker is ready
	lastCost   time.Duration // not yet charged
	curedAt    time.Time
	paidUntil  time.Time
}

func (b *replacementBudget) workerIsReady(now time.Time) {
	if !b.replacedAt.IsZero() {
		b.lastCost = now.Sub(b.replacedAt)
		b.replacedAt = time.Time{}
	}
}

// allows charges the last replacement, unless it has helped.
func (b *replacementBudget) allows(lastHelped bool, now time.Time) bool {
	if b.paidUntil.Before(now) {
		b.paidUntil = now
	}
	if !lastHelped {
		b.paidUntil = b.paidUntil.Add(replacementShare * min(b.lastCost, maxChargedStart))
	}
	b.lastCost = 0
	return b.paidUntil.Sub(now) <= replacementShare*replacementBurst
}

// mustReplace reports whether these calls need a new worker.
func (slot *workerSlot) mustReplace(p *process, calls []*call) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	answers := &p.answers
	if !answers.lastFailed {
		return false
	}
	now := time.Now()
	probe := slices.ContainsFunc(calls, answers.maySpoilProbe)
	if answers.curedRetry && slot.budget.lastCost > 0 {
		slot.budget.curedAt = now
	}
	late := slices.ContainsFunc(calls, func(c *call) bool { return c.message.Attempt >= lateAttempt })
	replace := probe
	if !probe && slices.ContainsFunc(calls, answers.mayBeBrokenFor) {
		affordable := slot.budget.allows(answers.firstSucceeded || answers.curedRetry, now)
		replace = affordable || late && now.Sub(slot.budget.curedAt) < curedLasts
	}
	if replace {
		slot.budget.replacedAt = now
	}
	return replace
}
