package queuestate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Judge reads the queue's state from its record. It returns the status that people see, and the verdict for the list of
// incidents. brakes has the signs that consumers have paused themselves, and may be nil.
func (q *Queue) Judge(brakes incident.Brakes, now time.Time) (Status, incident.Verdict) {
	j := q.newJudge(brakes, now)
	f := j.finalFinding()
	lossWarning := j.lossWarning(f)
	j.completeStatus(f, lossWarning)
	s := j.status
	v := j.verdict(f, lossWarning)
	s.Advice = v.Incident.Remedy()
	if suspected := f.suspected; suspected != nil && suspected.certainty >= Likely {
		s.Warnings = append(s.Warnings, textfmt.LowerFirst(suspected.reason))
	}

	// The state may not yet show the held messages, postponed ones included. But the list needs a pending incident for
	// them already. Then a new error among the queue's stored messages waits for that alarm, and does not send its own.
	if f.kind == "" && j.hold.latestCount() > 0 {
		v.Incident.Kind = incident.Held
		v.Incident.Text = j.hold.describeHold()
	}
	if v.Incident.Kind == incident.Held {
		v.Incident.Count = j.hold.latestCount()
		v.Incident.Muted = !s.Watched // a muted state, such as stuck, does not silence held messages
	}
	return *s, v
}

// completeStatus adds the finding to the status, which so far has the numbers.
func (j *judge) completeStatus(f finding, lossWarning string) {
	q, s := j.queue, j.status
	s.State = f.state
	s.Since = f.since
	s.Reason = f.reason
	s.Muted = j.silence.covers(f)
	s.Due = f.due && !s.Muted
	s.NewDeadLetters = f.kind == incident.Untaken // the kind of incident for dead letters
	s.Holding = f.kind == incident.Held
	if lossWarning != "" {
		s.Reason += ". " + lossWarning
	}
	s.Remark = f.reasonWithoutFigures(lossWarning)
	s.SuggestedMaxWaitSeconds = int64(q.suggestedLimit().Seconds())
	queueIsMissing := j.rules.queueIsMissing().state != ""
	s.Acceptable = s.SuggestedMaxWaitSeconds > 0 && !queueIsMissing
	if f.kind != "" && q.Control.TakenAt.After(q.Track.WellAt) { // somebody has taken this incident, not an earlier one
		s.TakenBy = q.Control.TakenBy
	}
}

// reasonWithoutFigures words the reason for a list that has the figures in its columns. It keeps the warning that the
// broker deletes messages.
func (f finding) reasonWithoutFigures(lossWarning string) string {
	text := f.reason
	if f.hasFigures {
		text = f.remark
	}
	if text == "" || lossWarning == "" {
		return text + lossWarning
	}
	return text + ". " + lossWarning
}

// verdict describes f for the list of incidents. The status must be complete.
func (j *judge) verdict(f finding, lossWarning string) incident.Verdict {
	s, t := j.status, &j.queue.Track
	hasMovedLately := j.now.Sub(t.MovedAfter) < recentActivity
	busy := hasMovedLately || s.DonePerMinute > 0 || s.FailedPerMinute > 0

	// A dead-letter queue that has its own state is not polled like a source queue, so its numbers prove no answer.
	gaveNumbers := j.fresh && !t.KeepsDeadLetters

	return incident.Verdict{
		Source:    j.queue.Source,
		Held:      s.Held,
		Incident:  j.incident(f),
		Undecided: f.state == Unknown && !f.isCalm,
		Due:       s.Due,
		Reminder:  j.reminder(f),
		Lingers:   f.lingers,
		Restraint: s.Restraint(),

		Answered:     gaveNumbers || t.Trouble == incident.Uncounted,
		Unreachable:  !j.fresh && t.Trouble == incident.Unreachable,
		Refused:      !j.fresh && t.Trouble == incident.Refused && s.Watched,
		EverAnswered: !t.AnsweredAt.IsZero(),

		Began:     f.since,
		Dismissal: j.dismissal(f),
		Unwatched: !s.Watched,
		Busy:      busy,
		MayLose:   lossWarning != "" || j.rules.queueIsMissing().due,
		LostAt:    t.Waits.LostAt,

		StandsStill: !busy && s.Wait() >= j.limit,
		MayBeNormal: s.Acceptable && f.mayBeNormal && lossWarning == "",
		Learnt:      j.learntSentence(),
		Leftovers:   j.leftovers(f),

		DeadLetters: t.DeadLetterHistory.forIncidentList(j.now),
		Wave:        j.wave.forIncidentList(),
		Hold:        j.hold.forIncidentList(),
	}
}

func (j *judge) incident(f finding) incident.Incident {
	s, history := j.status, &j.queue.Track.DeadLetterHistory
	in := incident.Incident{
		Kind: f.kind, Count: max(s.Backlog, 0), Text: s.Reason, Advice: f.advice, Group: s.BrakedBy,
		Sources: []incident.Source{j.queue.Source}, Link: j.queue.Link(),
		Owner: s.TakenBy, Muted: s.Muted, Snoozed: j.isSnoozed(),
	}
	if s.NewDeadLetters {
		in.Count = history.Wave.Count
		in.MayBeLive = history.waveMayBeLive()
	}
	if f.state == Paused && len(s.Warnings) > 0 {
		in.Text += ". Note that " + strings.Join(s.Warnings, ", and ")
	}
	return in
}

// isSnoozed reports whether a snooze is on. The status, unlike the queue's record, has none that has ended.
func (j *judge) isSnoozed() bool { return !j.status.Control.SnoozedUntil.IsZero() }

// reminder returns a value that changes whenever the incident must be announced again: when the finding asks for that,
// when the problem has returned, and when the incident has outlasted a snooze.
func (j *judge) reminder(f finding) string {
	t := &j.queue.Track
	reminder := f.reminder
	if t.Alarm.isOn() && t.Alarm.Relapses > 0 {
		reminder += fmt.Sprint("/again/", t.Alarm.Relapses)
	}
	until := j.queue.Control.SnoozedUntil
	outlastedSnooze := !j.isSnoozed() && until.After(t.WellAt)
	if outlastedSnooze {
		reminder += fmt.Sprint("/snoozed/", until.Unix())
	}
	return reminder
}

// forIncidentList describes the latest dead letters.
func (h *deadLetterHistory) forIncidentList(now time.Time) incident.DeadLetterNews {
	return incident.DeadLetterNews{
		LastAt: h.LastAt, Places: h.Wave.Places, Rate: h.Wave.rate(now), Ending: h.describeEnd(), MayBeLive: h.waveMayBeLive(),
	}
}

// learntSentence returns a sentence for the end of an alarm whose wait has raised the max wait. Otherwise it returns
// "".
func (j *judge) learntSentence() string {
	a := &j.queue.Track.Alarm
	why := j.status.WhyMaxWait()
	hasRisenSinceAlarm := a.Limit > 0 && j.limit > a.Limit
	alarmIsRecent := a.isOn() || !lasted(a.EndedAt, maxPollGap, j.now)
	if why != "" && hasRisenSinceAlarm && alarmIsRecent {
		return "Its max wait was " + why + ". You can undo that on its page"
	}
	return ""
}

// leftovers counts the messages that wait without raising an alarm: the backlog of a queue that has shown no sign of a
// consumer, and old dead letters.
func (j *judge) leftovers(f finding) incident.Leftovers {
	t := &j.queue.Track
	left := incident.Leftovers{Unasked: t.AnsweredAt.IsZero() && t.Trouble == ""}
	if t.NeverConsumed && f.kind != incident.Held {
		left.Backlog = max(j.status.Backlog, 0)
	}
	if h := &t.DeadLetterHistory; !h.Wave.isOn() { // an alarm about new dead letters also counts the old ones
		left.MayBeLive = h.waitingIn(h.thatMayHaveLiveWork(h.allPlaces()))
		left.DeadLetters = h.waiting() - left.MayBeLive
	}
	return left
}

// dismissal returns the text for an alarm that ends by a setting, and not by a recovery. Otherwise it returns "".
func (j *judge) dismissal(f finding) string {
	a := &j.queue.Track.Alarm
	exceedsOldLimit := a.Limit > 0 && j.status.Wait() >= a.Limit
	switch {
	case !j.status.Watched:
		return "Serve no longer watches the queue. It may not have caught up"
	case slices.Contains(j.queue.Control.Muted, f.state):
		return "Somebody has muted this state. The queue has not caught up"
	case !f.due && exceedsOldLimit && j.recovery.isWithinRaisedLimit():
		return "Its max wait was raised to " + formatWait(j.limit) + ", and the wait is within that"
	}
	return ""
}
