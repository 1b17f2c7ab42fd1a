package incident

import (
	"slices"
	"strings"
	"time"
)

// Another library dead-letters a message at its first failure, so one bug first brings dead letters, and minutes later
// shows that most attempts fail. That is only news if the error differs. The list has no errors, so it asks for one.

// failingCheck says whether the error of a failing queue is one that its alarm about dead letters has named.
type failingCheck string

const (
	failingUnchecked failingCheck = "unchecked"
	failingIsKnown   failingCheck = "known"
)

// mayRepeatDeadLetters reports whether a failing queue may only have the error of the dead letters that were announced.
// Those must still be coming, since old ones do not show why attempts fail now. A queue can stay in that state after
// its work has stopped, which is always news.
func (v Verdict) mayRepeatDeadLetters(e *Entry) bool {
	if v.Incident.Kind != Failing || e.announcedKind() != Untaken || v.StandsStill {
		return false
	}
	areComing := v.DeadLetters.Rate >= minUnread
	return e.FailingCheck == failingIsKnown || e.wasTold() && len(e.NamedErrors) > 0 && areComing
}

// followFailing asks for the error once each time that the queue begins to fail.
func (e *Entry) followFailing(v Verdict) {
	switch {
	case !v.Due || v.Lingers || !v.mayRepeatDeadLetters(e):
		e.FailingCheck = ""
	case e.FailingCheck == "":
		e.FailingCheck = failingUnchecked
	}
}

// answerFailing announces that the queue is failing, unless its error was read and has been named before.
func (e *Entry) answerFailing(found MainError, now time.Time) {
	if e.FailingCheck != failingUnchecked { // Another server was faster.
		return
	}
	if found.Title != "" && slices.Contains(e.NamedErrors, errorID(found.Title)) {
		e.FailingCheck = failingIsKnown
		return
	}
	e.FailingCheck = ""
	e.Event = Failing + strings.TrimPrefix(e.Event, Untaken)
	e.DueAt = now
}

// awaitsFailingAlarm is true until somebody has heard that the queue is failing. That alarm names the newest error, which
// would otherwise be announced a second time, as that of the dead letters.
func (e *Entry) awaitsFailingAlarm() bool {
	for _, told := range e.Told {
		if told.Event == e.Event {
			return false
		}
	}
	return e.announcedKind() == Failing && e.PartOf == ""
}
