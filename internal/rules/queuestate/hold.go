package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

const (
	// holdDelay outlasts a dependency's restart. It also outlasts an attempt that runs into the default timeout, during
	// which its message is in no hold.
	holdDelay = 2 * time.Minute

	// guessDelay lets a failing queue's own alarm overtake a guess, because the broker's counters lag behind its depth.
	guessDelay = holdDelay + time.Minute

	// uncountedHoldLifetime outlasts the incident of a hold that nobody can count any more.
	uncountedHoldLifetime = 8 * 24 * time.Hour
)

// hold is the time during which a queue has had held or postponed messages.
type hold struct {
	Since, CountedAt time.Time `json:",omitzero"`
	EmptySince       time.Time `json:",omitzero"`
	Count            int64     `json:",omitempty"`
	Due              bool      `json:",omitempty"`

	// Explains is true if the queue's failures or waits have begun with it. Its alarm says more, since it has the error.
	Explains bool `json:",omitempty"`
}

// inheritHold is for a record of release 0.0.7, whose list of incidents followed the hold.
func (t *Track) inheritHold() {
	if t.Held > 0 && t.Hold.Since.IsZero() && t.Hold.CountedAt.IsZero() {
		t.Hold = hold{Since: t.AnsweredAt, CountedAt: t.AnsweredAt, Count: t.Held, Explains: t.Alarm.isOn()}
	}
}

// followHold comes before the alarm follows f.
func (j *judge) followHold(f finding) {
	h, held := &j.Track.Hold, j.status.Held
	switch {
	case held == incident.Unknown:
		if j.lasted(h.CountedAt, uncountedHoldLifetime) {
			*h = hold{}
		}
	case held == 0:
		j.followEmptyHold(f)
	case f.state == Paused && !h.Due:
		*h = hold{CountedAt: j.now}
	default:
		h.Since = earlier(h.Since, j.now)
		h.CountedAt = j.now
		h.EmptySince = time.Time{}
		h.Count = held
		h.Due = h.Due || j.lasted(h.Since, j.holdDelay(f))
		h.Explains = h.Explains && (f.kind != "" || j.Track.Alarm.isOn()) || j.beginsWithHold(f)
	}
}

func (j *judge) followEmptyHold(f finding) {
	h := &j.Track.Hold
	h.Count = 0
	h.EmptySince = earlier(h.EmptySince, j.now)
	wasBrief := !h.Due && (f.state == Flowing || j.lasted(h.EmptySince, settleTime)) // the next one is another refusal
	if h.Since.IsZero() || wasBrief || j.lasted(h.EmptySince, holdDelay) {
		*h = hold{}
	}
}

func (j *judge) holdDelay(f finding) time.Duration {
	if j.Track.HeldIsGuess && f.kind == incident.Failing {
		return guessDelay
	}
	return holdDelay
}

// beginsWithHold is false for a guess, because no alarm may wait for a milder one that may be wrong.
func (j *judge) beginsWithHold(f finding) bool {
	t := &j.Track
	isRecent := cmp.Or(f.since, j.now).After(t.Hold.Since.Add(-time.Minute))
	return mayComeWithHold(f) && isRecent && !j.lasted(t.Hold.Since, holdDelay) && !t.Alarm.isOn() && !t.HeldIsGuess
}

func mayComeWithHold(f finding) bool {
	return slices.Contains([]string{incident.Failing, incident.Stuck, incident.FallingBehind}, f.kind)
}

// isOnlyItsHold is true if the failures are those of held messages, which fail at each turn. That is so on a quiet queue
// with a few of them, and on one that finishes its other messages in time.
func (j *judge) isOnlyItsHold(f finding) bool {
	s := &j.status
	isQuiet := s.Held+s.Retrying+s.Backlog < minFailures
	othersSucceed := j.Track.Hold.Due && s.HeldAfterLastAttempt() >= minFailures && s.DonePerMinute > 0 && !j.isLate()
	return f.kind == incident.Failing && s.Held > 0 && (isQuiet || othersSucceed)
}

// held is the count of the hold. A sweep hides that for a moment, so the last one stands in.
func (j *judge) held() int64 {
	h := &j.Track.Hold
	if j.status.Held == incident.Unknown && j.fresh && j.now.Sub(h.CountedAt) <= maxGap+j.Track.Every {
		return h.Count
	}
	return j.status.Held
}

// holdsOnlyRetries is true if no held message is known to have failed for good, nor likely to have.
func (j *judge) holdsOnlyRetries() bool {
	return j.Track.HeldIsGuess || j.status.HeldAfterLastAttempt() == 0
}

// orHold makes the hold the queue's reason, unless something else is due that it does not explain.
func (j *judge) orHold(f finding) finding {
	h, a := &j.Track.Hold, &j.Track.Alarm
	isExplained := h.Explains && mayComeWithHold(f) && (!a.isOn() || a.Relapses == 0)
	switch held := j.held(); {
	case held == incident.Unknown:
		return j.orUncountedHold(f)
	case held == 0, f.state == Paused:
		return f
	case isExplained:
		return j.holding(h.Due)
	case f.isCatchingUp():
		return j.holding(true)
	case h.Due && (!f.due || j.isSilenced(f)):
		return j.holding(true)
	}
	return f
}

func (j *judge) orUncountedHold(f finding) finding {
	if h := &j.Track.Hold; h.Due && h.Count > 0 && f.state.Well() {
		return finding{state: Unknown, since: h.CountedAt, reason: "It had held messages, and serve cannot count them now"}
	}
	return f
}

func (j *judge) holding(due bool) finding {
	f := finding{state: Failing, kind: incident.Held, since: j.Track.Hold.Since, reason: j.describeHold(), due: due}
	if j.status.HeldAfterLastAttempt() > 0 && !j.status.FailedParts.InHold.FailedAtMost {
		f.advice = incident.ReplayAdvice
	}
	return f
}

// describeHold calls a message held only after its last attempt.
func (j *judge) describeHold() string {
	all, inHold := j.held(), j.status.FailedParts.InHold
	switch {
	case j.Track.HeldIsGuess:
		return "It has " + textfmt.Amount(all, "message") + " waiting for a retry"
	case inHold.Failed == 0:
		return "Its handler has postponed " + textfmt.Amount(all, "message")
	case inHold.Failed < 0, inHold.FailedAtMost:
		return "It has " + textfmt.Amount(all, "held or postponed message")
	}
	return "It holds " + textfmt.Amount(inHold.Failed, "message") + " after the last attempt"
}

// holdNews is empty until the hold is due.
func (j *judge) holdNews() incident.Failures {
	h := &j.Track.Hold
	if !h.Due || j.held() <= 0 {
		return incident.Failures{}
	}
	news := incident.Failures{Since: h.Since, Count: j.held(), Text: j.describeHold(), Advice: j.holding(true).advice, AreRetries: j.holdsOnlyRetries()}
	if failed := j.status.HeldAfterLastAttempt(); failed > 0 {
		news.Count = failed
	}
	return news
}
