package incident

import (
	"slices"
	"strings"
	"time"
)

// Some libraries dead-letter a message at its first failure. One bug then alarms for its dead letters, with the kind
// [Untaken], and minutes later the counters show that most attempts fail. That needs no second alarm if the error is
// the same. So [List.Questions] asks serve, the monitoring server, to read the current error from the dead letters, and
// the second alarm waits for the answer.

// failingCheck says how far that comparison of errors has got. It is empty while none is needed.
type failingCheck string

const (
	failingUnchecked failingCheck = "unchecked" // the error has not been read yet
	failingIsKnown   failingCheck = "known"     // the incident has already announced this error
)

// mayRepeatDeadLetters reports whether the verdict "failing" may be the same bug as the dead letters that e has
// announced.
func (v Verdict) mayRepeatDeadLetters(e *Entry) bool {
	// A queue can still count as failing when its work stands still altogether. That is worth an alarm in any case.
	if v.Incident.Kind != Failing || e.alarmKind() != Untaken || v.StandsStill {
		return false
	}
	// Only new dead letters show why attempts fail now.
	areComing := v.DeadLetters.Rate >= minNewForRead // enough in five minutes to be worth a read
	canCompareErrors := e.wasAnnounced() && len(e.NamedErrors) > 0 && areComing
	return e.FailingCheck == failingIsKnown || canCompareErrors
}

// followFailing updates FailingCheck, so that the error is read once each time that the queue begins to fail.
func (e *Entry) followFailing(v Verdict) {
	needsCheck := v.Due && !v.Lingers && v.mayRepeatDeadLetters(e)
	switch {
	case !needsCheck:
		e.FailingCheck = ""
	case e.FailingCheck == "":
		e.FailingCheck = failingUnchecked
	}
}

// answerFailing takes the error that serve has read. Unless the incident has named that error before, it changes the
// event, so that the queue is announced as failing.
func (e *Entry) answerFailing(found MainError, now time.Time) {
	if e.FailingCheck != failingUnchecked { // another server has answered first
		return
	}
	if found.Title != "" && slices.Contains(e.NamedErrors, errorID(found.Title)) {
		e.FailingCheck = failingIsKnown
		return
	}
	e.FailingCheck = ""
	e.Event = Failing + strings.TrimPrefix(e.Event, Untaken) // an event begins with its kind
	e.DueAt = now
}

// awaitsFailingAlarm reports whether an alarm that the queue is failing is still to be sent. That alarm will name the
// newest error. Reading the dead letters meanwhile would announce the same error a second time.
func (e *Entry) awaitsFailingAlarm() bool {
	for _, told := range e.Told {
		if told.Event == e.Event { // some receiver has got the current alarm
			return false
		}
	}
	return e.alarmKind() == Failing && e.PartOf == ""
}
