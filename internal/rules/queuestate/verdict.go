package queuestate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Judge reads the queue's state from its record. It returns the status that people see, and the verdict for the list of
// incidents. brakes has the signs that consumers have paused themselves, and may be nil.
func (q *Queue) Judge(brakes incident.Brakes, now time.Time) (Status, incident.Verdict) {
	j := q.newJudge(brakes, now)
	f := j.current()
	s := j.status
	s.State = f.state
	s.Since = f.since
	s.Reason = f.reason
	s.Muted = j.silence.covers(f)
	s.Due = f.due && !s.Muted
	s.NewDeadLetters = f.kind == incident.Untaken
	s.Holding = f.kind == incident.Held
	lossWarning := j.lossWarning(f)
	if lossWarning != "" {
		s.Reason += ". " + lossWarning
	}
	s.Remark = f.withoutFigures(lossWarning)
	s.SuggestedMaxWaitSeconds = int64(q.suggestedLimit().Seconds())
	s.Acceptable = s.SuggestedMaxWaitSeconds > 0 && j.rules.vanished().state == ""
	if f.kind != "" && q.Control.TakenAt.After(q.Track.WellAt) {
		s.TakenBy = q.Control.TakenBy
	}
	v := j.verdict(f)
	v.MayLose = lossWarning != "" || j.rules.vanished().due
	v.LostAt = q.Track.Waits.LostAt
	v.MayBeNormal = s.Acceptable && f.mayBeNormal && lossWarning == ""
	v.StandsStill = !v.Busy && s.Wait() >= j.limit
	v.Learnt = j.learntSentence()
	v.Leftovers = j.leftovers(f)
	s.Advice = v.Incident.Remedy()
	if f.kind == "" && j.hold.held() > 0 { // the state does not show it yet, but the queue's new groups wait for its alarm
		v.Incident.Kind = incident.Held
		v.Incident.Text = j.hold.describeHold()
	}
	if v.Incident.Kind == incident.Held {
		v.Incident.Count = j.hold.held()
		v.Incident.Muted = !s.Watched
	}
	return *s, v
}

// withoutFigures words the reason for a list that has the figures in its columns. It keeps the warning that the broker
// deletes messages.
func (f finding) withoutFigures(lossWarning string) string {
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
func (j *judge) verdict(f finding) incident.Verdict {
	s, t := j.status, &j.queue.Track
	in := incident.Incident{
		Kind: f.kind, Count: max(s.Backlog, 0), Text: s.Reason, Advice: f.advice, Group: s.BrakedBy, Link: j.queue.Link(), Muted: s.Muted,
		Sources: []incident.Source{j.queue.Source}, Owner: s.TakenBy, Snoozed: !s.Control.SnoozedUntil.IsZero(),
	}
	if s.NewDeadLetters {
		in.Count = t.DeadLetterHistory.Wave.Count
		in.MayBeLive = t.DeadLetterHistory.waveMayBeLive()
	}
	if f.state == Paused && len(s.Warnings) > 0 {
		in.Text += ". Note that " + strings.Join(s.Warnings, ", and ")
	}
	if t.Alarm.isOn() && t.Alarm.Relapses > 0 {
		f.reminder += fmt.Sprint("/again/", t.Alarm.Relapses)
	}
	if until := j.queue.Control.SnoozedUntil; !in.Snoozed && until.After(t.WellAt) {
		f.reminder += fmt.Sprint("/snoozed/", until.Unix())
	}
	return incident.Verdict{
		Source: j.queue.Source, Held: s.Held, Incident: in, Undecided: f.state == Unknown, Due: s.Due, Reminder: f.reminder, Lingers: f.lingers,
		Answered: j.fresh && !t.KeepsDeadLetters || t.Trouble == incident.Uncounted, Unreachable: !j.fresh && t.Trouble == incident.Unreachable,
		Refused: !j.fresh && t.Trouble == incident.Refused && s.Watched, EverAnswered: !t.AnsweredAt.IsZero(),
		Began: f.since, Dismissal: j.dismissal(f), Unwatched: !s.Watched, Wave: j.wave.news(), Hold: j.hold.news(),
		Busy:        j.now.Sub(t.MovedAfter) < 2*maxGap || s.DonePerMinute > 0 || s.FailedPerMinute > 0,
		DeadLetters: t.DeadLetterHistory.news(j.now),
	}
}

// news describes the latest dead letters for the list of incidents.
func (h *deadLetterHistory) news(now time.Time) incident.DeadLetterNews {
	return incident.DeadLetterNews{
		LastAt: h.LastAt, Places: h.Wave.Places, Rate: h.Wave.rate(now), Ending: h.ending(), MayBeLive: h.waveMayBeLive(),
	}
}

// learntSentence returns a sentence for the end of an alarm whose wait has raised the max wait. Otherwise it returns
// "".
func (j *judge) learntSentence() string {
	a := &j.queue.Track.Alarm
	if why := j.status.WhyMaxWait(); why != "" && a.Limit > 0 && j.limit > a.Limit && (a.isOn() || !lasted(a.EndedAt, maxGap, j.now)) {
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
		left.MayBeLive = h.waitingIn(h.possiblyLive(h.allPlaces()))
		left.DeadLetters = h.waiting() - left.MayBeLive
	}
	return left
}

// dismissal returns the text for an alarm that ends by a setting, and not by a recovery. Otherwise it returns "".
func (j *judge) dismissal(f finding) string {
	a := &j.queue.Track.Alarm
	switch {
	case !j.status.Watched:
		return "Serve no longer watches the queue. It may not have caught up"
	case slices.Contains(j.queue.Control.Muted, f.state):
		return "Somebody has muted this state. The queue has not caught up"
	case !f.due && a.Limit > 0 && j.recovery.isWithinRaisedLimit() && j.status.Wait() >= a.Limit:
		return "Its max wait was raised to " + formatWait(j.limit) + ", and the wait is within that"
	}
	return ""
}

// lossWarning says how the broker deletes messages during the problem f, or may do so. Otherwise it is empty.
func (j *judge) lossWarning(f finding) string {
	t, s := &j.queue.Track, j.status
	switch {
	case f.kind == "", f.kind == incident.Untaken, f.kind == incident.Held && s.Backlog == 0, f.state == Paused, !j.fresh:
		return ""
	case t.Waits.LostAt.After(t.WellAt):
		return "The broker has deleted unread messages"
	case t.Abandoned > 0:
		return "The broker has given up on " + textfmt.Amount(t.Abandoned, "message") + ", and will not deliver them again"
	case t.Limits == nil, len(t.Limits.DeadLetters) > 0, t.Limits.DeadLettersUnknown, t.Limits.Unknown != "":
		return ""
	case t.Waits.Requeued.size() > 0 && t.Limits.DeliveryLimit != nil:
		return fmt.Sprintf("The broker deletes a message at its delivery limit of %d, because the queue has no dead-letter queue", *t.Limits.DeliveryLimit)
	case t.Waits.Requeued.size() > 0:
		return ""
	case f.state == Failing && t.Baseline != nil && t.Baseline.dropsRejected(j.now):
		return "The broker deletes what consumers reject, because the queue has no dead-letter queue"
	}
	return j.riskOfWaiting()
}

// riskOfWaiting warns of a setting that endangers a waiting backlog, such as a short TTL, or returns "". The same
// settings make Holdfast refuse to pause a queue, so it uses that check.
func (j *judge) riskOfWaiting() string {
	for _, risk := range queues.CheckPause(*j.queue.Track.Limits, nil) {
		if risk.Level == queues.Refuse && j.status.Backlog > 0 {
			return "Note that " + risk.Detail
		}
	}
	return ""
}
