package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A queue's hold has the messages that wait outside it for a later try: those that are still retried after their last
// attempt, because the service may be at fault, and those that a handler has postponed. A hold that lasts is an
// incident. One bug often causes a hold, failures and waits together, and then only the hold is announced, because its
// alarm can name the error.

const (
	// holdDelay is how long a hold must last to be due, and how long a due hold must stay empty to end. It outlasts a
	// dependency's restart. It also outlasts an attempt that runs into the sidecar's default timeout of a minute,
	// during which its message is not counted as held.
	holdDelay = 2 * time.Minute

	// doubtfulHoldDelay replaces holdDelay for a failing queue whose held messages may be ordinary retries. The alarm
	// about failures should come first there, but it rests on the broker's counters, which lag behind the queue's depth.
	doubtfulHoldDelay = holdDelay + time.Minute

	// uncountedHoldLifetime is how long a hold is remembered once nobody can count it. It outlasts the hold's incident.
	uncountedHoldLifetime = 8 * 24 * time.Hour
)

// hold is the stored record of a time during which a queue has had held messages.
type hold struct {
	Since      time.Time `json:",omitzero"`
	CountedAt  time.Time `json:",omitzero"` // the last poll that found held messages
	EmptySince time.Time `json:",omitzero"`
	Count      int64     `json:",omitempty"`
	Due        bool      `json:",omitempty"` // it has lasted long enough to be announced

	// Explains is true if the queue's failures or waits have begun together with the hold.
	Explains bool `json:",omitempty"`
}

// inheritHold fills in Hold for a record of release 0.0.7, which followed the hold in its list of incidents instead.
func (t *Track) inheritHold() {
	if t.Held > 0 && t.Hold.Since.IsZero() && t.Hold.CountedAt.IsZero() {
		t.Hold = hold{Since: t.AnsweredAt, CountedAt: t.AnsweredAt, Count: t.Held, Explains: t.Alarm.isOn()}
	}
}

// holdRules decide when a queue's hold is an incident, and when it is announced in place of other problems.
type holdRules struct {
	hold    *hold
	alarm   *alarm // only read
	status  *Status
	timer   *waitTimer
	silence silence
	now     time.Time
	fresh   bool // the broker's last answer is recent enough to judge by

	keysAdvice           func() string // for messages that block their keys
	maxCountAge          time.Duration // how long the last count may stand in for a missing one
	mayBeOrdinaryRetries bool          // see [Track.HeldIsGuess]
}

// follow updates the record of the hold. It must run before the alarm is updated with f.
func (r *holdRules) follow(f finding) {
	h := r.hold
	switch held := r.status.Held; {
	case held == incident.Unknown:
		if lasted(h.CountedAt, uncountedHoldLifetime, r.now) {
			*h = hold{}
		}
	case held == 0:
		r.followEmptyHold(f)
	case f.state == Paused && !h.Due: // no hold becomes due during a pause
		*h = hold{CountedAt: r.now}
	default:
		h.Since = earlier(h.Since, r.now)
		h.CountedAt = r.now
		h.EmptySince = time.Time{}
		h.Count = held
		h.Due = h.Due || lasted(h.Since, r.dueAfter(f), r.now)
		problemGoesOn := f.kind != "" || r.alarm.isOn()
		stillExplains := h.Explains && problemGoesOn
		h.Explains = stillExplains || r.beginsWithHold(f)
	}
}

// followEmptyHold forgets a hold that has stayed empty. One that was not due yet is forgotten sooner, so that separate
// short postponements do not add up to an alarm.
func (r *holdRules) followEmptyHold(f finding) {
	h := r.hold
	h.Count = 0
	h.EmptySince = earlier(h.EmptySince, r.now)
	seemsOver := f.state == Flowing || lasted(h.EmptySince, settleTime, r.now)
	wasBrief := !h.Due && seemsOver
	if h.Since.IsZero() || wasBrief || lasted(h.EmptySince, holdDelay, r.now) {
		*h = hold{}
	}
}

func (r *holdRules) dueAfter(f finding) time.Duration {
	if r.mayBeOrdinaryRetries && f.kind == incident.Failing {
		return doubtfulHoldDelay
	}
	return holdDelay
}

// beginsWithHold reports whether the problem f has begun together with the hold, so that the hold's alarm can cover
// both. It is false if the held messages may be ordinary retries, because the alarm for f must not wait for a milder
// one that may be wrong.
func (r *holdRules) beginsWithHold(f finding) bool {
	problemIsNotMuchOlder := cmp.Or(f.since, r.now).After(r.hold.Since.Add(-time.Minute))
	holdIsYoung := !lasted(r.hold.Since, holdDelay, r.now)
	beganTogether := mayComeWithHold(f) && problemIsNotMuchOlder && holdIsYoung
	return beganTogether && !r.alarm.isOn() && !r.mayBeOrdinaryRetries
}

// mayComeWithHold reports whether f is a problem that the cause of a hold often brings too. A hold's alarm does not say
// that healthy keys have stopped, so it never covers that.
func mayComeWithHold(f finding) bool {
	return !f.byKeys && slices.Contains([]string{incident.Failing, incident.Stuck, incident.FallingBehind}, f.kind)
}

// onlyHeldMessagesFail reports whether the failures of f seem to be just the held messages, which fail again at each
// retry. That is so on a quiet queue with a few of them, and on one that finishes its other messages in time.
func (r *holdRules) onlyHeldMessagesFail(f finding) bool {
	s := r.status
	if f.kind != incident.Failing || s.Held <= 0 {
		return false
	}
	hasFewMessages := s.Held+s.Retrying+s.Backlog < minFailures
	holdsMany := r.hold.Due && s.HeldAfterLastAttempt() >= minFailures
	return hasFewMessages || (holdsMany && r.othersSucceedInTime())
}

func (r *holdRules) othersSucceedInTime() bool {
	return r.status.DonePerMinute > 0 && !r.timer.isLate()
}

// latestCount returns the number of messages in the hold. If a poll could not count them, a recent count stands in. It
// may be [incident.Unknown].
func (r *holdRules) latestCount() int64 {
	h := r.hold
	if r.status.Held == incident.Unknown && r.fresh && r.now.Sub(h.CountedAt) <= r.maxCountAge {
		return h.Count
	}
	return r.status.Held
}

// holdsOnlyRetries reports whether the held messages are all postponed, or may be ordinary retries.
func (r *holdRules) holdsOnlyRetries() bool {
	return r.mayBeOrdinaryRetries || r.status.HeldAfterLastAttempt() == 0
}

// holdInPlaceOf takes f, which the other rules have found, and returns it or the finding about the hold. The hold wins
// if it explains f, if the queue is merely catching up, or if the hold is due and f raises no alarm.
func (r *holdRules) holdInPlaceOf(f finding) finding {
	h := r.hold
	hasRelapsed := r.alarm.isOn() && r.alarm.Relapses != 0
	isExplained := h.Explains && mayComeWithHold(f) && !hasRelapsed
	raisesAlarm := f.due && !r.silence.covers(f)
	switch held := r.latestCount(); {
	case held == incident.Unknown:
		return r.unknownIfHoldIsUncounted(f)
	case held == 0, f.state == Paused:
		return f
	case isExplained: // the alarm waits until the hold is due, even if f is due already
		return r.holdFinding(h.Due)
	case f.isCatchingUp(), h.Due && !raisesAlarm:
		const due = true
		return r.holdFinding(due)
	}
	return f
}

// unknownIfHoldIsUncounted keeps a queue from being called well while a hold that was due cannot be counted.
func (r *holdRules) unknownIfHoldIsUncounted(f finding) finding {
	if h := r.hold; h.Due && h.Count > 0 && (f.state.Well() || f.isCalm) {
		return finding{state: Unknown, since: h.CountedAt, reason: "It had held messages, and serve cannot count them now"}
	}
	return f
}

// holdFinding returns the finding that names the hold as the queue's problem.
func (r *holdRules) holdFinding(due bool) finding {
	reason := r.describeHold()
	if n := r.status.BehindKey; n > 0 {
		reason += ", with " + textfmt.Amount(n, "message") + " behind a blocked key"
	}
	return finding{state: Failing, kind: incident.Held, problem: Failures, since: r.hold.Since, reason: reason, advice: r.advice(), due: due}
}

// advice suggests a replay if some held messages have certainly failed. Otherwise it is empty.
func (r *holdRules) advice() string {
	if r.status.BehindKey > 0 {
		return r.keysAdvice()
	}
	if r.status.HeldAfterLastAttempt() > 0 && !r.status.FailedParts.InHold.FailedAtMost { // not just an upper bound
		return incident.ReplayAdvice
	}
	return ""
}

// describeHold words the hold for people. It says that the queue holds messages only if those have had their last
// attempt.
func (r *holdRules) describeHold() string {
	all := r.latestCount()
	inHold := r.status.FailedParts.InHold
	switch {
	case r.mayBeOrdinaryRetries:
		return "It has " + textfmt.Amount(all, "message") + " waiting for a retry"
	case inHold.Failed == 0:
		return "Its handler has postponed " + textfmt.Amount(all, "message")
	case inHold.Failed < 0, inHold.FailedAtMost: // it is not known how many have failed
		return "It has " + textfmt.Amount(all, "held or postponed message")
	}
	return "It holds " + textfmt.Amount(inHold.Failed, "message") + " after the last attempt"
}

// forIncidentList describes the hold. Its result is empty until the hold is due.
func (r *holdRules) forIncidentList() incident.Failures {
	h := r.hold
	if !h.Due || r.latestCount() <= 0 {
		return incident.Failures{}
	}
	failures := incident.Failures{Since: h.Since, Count: r.latestCount(), Text: r.describeHold(), Advice: r.advice(), AreRetries: r.holdsOnlyRetries()}
	if failed := r.status.HeldAfterLastAttempt(); failed > 0 {
		failures.Count = failed
	}
	return failures
}
