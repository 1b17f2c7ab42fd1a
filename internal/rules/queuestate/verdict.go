package queuestate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// heldReturnTime outlasts the default hold. Until then, held messages belong to the incident that has caused them.
const heldReturnTime = 15 * time.Minute

// Judge returns the queue's status, and what that means for the list of incidents.
func (q *Queue) Judge(brakes incident.Brakes, now time.Time) (Status, incident.Verdict) {
	current := *q
	current.obeyAcceptance() // a page shows it before the next look
	j := current.newJudge(brakes, now)
	f := j.untilCaughtUp(j.find())
	s := &j.status
	s.State = f.state
	s.Since = f.since
	s.Reason = f.reason
	s.Muted = j.isSilenced(f)
	s.Due = f.due && !s.Muted
	s.Acceptable = j.isAcceptable()
	if f.kind != "" && q.Control.TakenAt.After(q.Track.WellAt) {
		s.TakenBy = q.Control.TakenBy
	}
	v := j.verdict(f)
	s.Advice = v.Incident.Remedy()
	return *s, v
}

func (j *judge) verdict(f finding) incident.Verdict {
	s, t := &j.status, &j.Track
	in := incident.Incident{
		Kind: f.kind, Count: max(s.Backlog, 0), Text: f.reason, Advice: f.advice, Group: s.BrakedBy, Link: j.Link(), Muted: s.Muted,
		Sources: []incident.Source{j.Source}, Owner: s.TakenBy, Snoozed: !s.Control.SnoozedUntil.IsZero(),
	}
	if f.state == Paused && len(s.Warnings) > 0 {
		in.Text += ". Note that " + strings.Join(s.Warnings, ", and ")
	}
	if until := j.Control.SnoozedUntil; !in.Snoozed && until.After(t.WellAt) {
		f.reminder += fmt.Sprint("/snoozed/", until.Unix())
	}
	return incident.Verdict{
		Source: j.Source, Held: s.Held, Incident: in, Undecided: f.state == Unknown, Due: s.Due, Reminder: f.reminder,
		Answered: j.fresh || t.Trouble == incident.Uncounted, Unreachable: !j.fresh && t.Trouble == incident.Unreachable,
		Began: f.since, Dismissal: j.dismissal(f), Unwatched: !s.Watched, Busy: j.now.Sub(t.MovedAfter) < 2*maxGap || s.DonePerMinute > 0 || s.FailedPerMinute > 0,
	}
}

func (j *judge) isSilenced(f finding) bool {
	return !j.status.Watched || j.Track.NeverConsumed || slices.Contains(j.Control.Muted, f.state)
}

// dismissal says how a person has ended the alert, or is empty.
func (j *judge) dismissal(f finding) string {
	switch {
	case !j.status.Watched:
		return "Serve no longer watches the queue. It may not have caught up"
	case j.status.Muted:
		return "Somebody has muted this state. The queue has not caught up"
	case !f.due && j.Track.Habit.Accepting:
		return "Somebody has accepted this wait as normal"
	case !f.due && j.Track.Alarm.Limit > 0 && j.Track.Alarm.Limit < j.limit && j.status.Wait() >= j.Track.Alarm.Limit:
		return "Its limit was raised, and the wait is within it"
	}
	return ""
}

// isAcceptable reports whether the last alarm was about a wait that the queue could learn.
func (q *Queue) isAcceptable() bool {
	limit, origin := q.limit()
	return origin == Learnt && q.Track.Alarm.Peak >= limit
}

func (j *judge) hasCaughtUp(f finding) bool {
	returning := j.status.Held > 0 && !j.lasted(j.Track.Alarm.DueAt, heldReturnTime)
	seen := f.state != Unknown || j.fresh
	return seen && f.state != Failing && !returning && j.vanishing().state == "" && (j.status.Wait() <= j.limit/2 || j.limit > j.Track.Alarm.Limit && j.status.Wait() < j.limit)
}

// untilCaughtUp keeps an alarm on after its cause has gone.
func (j *judge) untilCaughtUp(f finding) finding {
	a := &j.Track.Alarm
	switch {
	case f.due, f.state == Paused, f.state == Unknown && !j.fresh, j.isSilenced(f):
	case a.isOn() && !j.hasCaughtUp(f):
		if f.kind == "" || f.state == FallingBehind && j.status.EmptyInSeconds > 0 {
			f = j.catchingUp()
		}
		f.due = true
	case a.repeats(j.now) && a.Peak >= j.limit:
		return finding{
			state: FallingBehind, kind: incident.FallingBehind, since: a.Since, due: true,
			reason: fmt.Sprintf("It has passed its limit of %s %d times in a row, with waits of up to %s", textfmt.Age(j.limit), a.Repeats, textfmt.Age(a.Peak)),
			advice: "If that is normal, accept it on the queue's page",
		}
	}
	return f
}

// vanishing is for a wait that has ended without a sign of work.
func (j *judge) vanishing() finding {
	t, s := &j.Track, &j.status
	switch {
	case t.countsAcknowledgements() && s.Consumers == 0 && s.LastSuccess.Before(t.Alarm.Since.Add(-settleTime)) && j.limit <= t.Alarm.Limit:
		return finding{state: NoConsumer, kind: incident.Stalled, since: t.Alarm.Since, reason: "Its messages have gone unfinished, and still nobody consumes it"}
	case j.onlyFailuresShow():
		return finding{state: Failing, kind: incident.Failing, since: t.Alarm.Since, reason: onlyFailuresText}
	}
	return finding{}
}

const onlyFailuresText = "Messages become dead letters. Nothing says whether others succeed"

func (j *judge) onlyFailuresShow() bool {
	return j.Track.Baseline != nil && !j.Track.countsAcknowledgements() && len(j.reporting) == 0 && j.now.Sub(j.Track.DeadLetterAt) < 2*maxGap
}

func (j *judge) catchingUp() finding {
	if f := j.vanishing(); f.state != "" {
		return f
	}
	f := finding{state: FallingBehind, kind: incident.FallingBehind, since: j.Track.Alarm.Since, advice: "Wait until it has caught up"}
	f.reason = "It works again, and still has " + j.waiting() + j.oldest()
	if j.status.Held > 0 {
		f.reason = "It still holds " + textfmt.Amount(j.status.Held, "message")
		f.advice = "Wait for them, or resume them"
	}
	return f
}
