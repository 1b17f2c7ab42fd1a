package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

const (
	// stuckAfter outlasts a commit interval of a minute. With nothing behind it, a message may take loneJobTime.
	stuckAfter  = 75 * time.Second
	loneJobTime = 30 * time.Minute

	minFailures = 10

	// A state is announced once it has lasted this long. Each delay outlasts a deploy or a burst.
	stuckDelay    = 100 * time.Second
	failingDelay  = 75 * time.Second
	outageDelay   = 2 * time.Minute
	behindDelay   = 10 * time.Minute
	firstReminder = 15 * time.Minute

	// settleTime is how long replicas and counters may take to follow a pause or its end.
	settleTime = 30 * time.Second
)

// finding is the result of one rule. It has no state if the rule does not apply.
type finding struct {
	state    State
	kind     string // of its incident
	since    time.Time
	reason   string
	due      bool
	reminder string
}

// judge has the rules. The first that applies wins.
type judge struct {
	*Queue
	now       time.Time
	fresh     bool
	reporting replicas
	status    Status
}

// Judge returns the queue's status, and what that means for the list of incidents.
func (q *Queue) Judge(brakes incident.Brakes, now time.Time) (Status, incident.Verdict) {
	j := &judge{Queue: q, now: now, fresh: q.Track.fresh(now), reporting: q.Replicas.reporting()}
	j.describe(brakes)
	var f finding
	for _, rule := range []func() finding{j.vanished, j.paused, j.braked, j.reportedSick, j.unseen, j.unattended, j.failing, j.stuck, j.behind, j.well} {
		f = rule()
		if f.state != "" {
			break
		}
	}
	s := j.status
	s.State = f.state
	s.Since = f.since
	s.Reason = f.reason
	s.Muted = slices.Contains(q.Control.Muted, f.state)
	in := incident.Incident{Kind: f.kind, Count: max(s.Backlog, 0), Text: f.reason, Group: s.BrakedBy, Link: q.Link(), Muted: s.Muted}
	if f.state == Paused && len(s.Warnings) > 0 {
		in.Text += ". Note that " + strings.Join(s.Warnings, ", and ")
	}
	return s, incident.Verdict{
		Source: q.Source, Held: s.Held, Incident: in, Undecided: f.state == Unknown, Due: f.due && !j.isOnlyItsHold(f), Reminder: f.reminder,
		Answered: j.fresh || q.Track.Trouble == incident.Uncounted, Unreachable: !j.fresh && q.Track.Trouble == incident.Unreachable,
		PartitionsMayWait: q.Track.Progress.isDraining() || q.Track.UsualGap > stuckAfter || slices.Contains(q.Control.Muted, Stuck),
	}
}

// isOnlyItsHold is true for a quiet queue whose few held messages fail at each turn. The hold has its own notification.
func (j *judge) isOnlyItsHold(f finding) bool {
	s := &j.status
	return f.kind == incident.Failing && s.Held > 0 && s.Held+s.Retrying+s.Backlog < minFailures
}

func (j *judge) lasted(since time.Time, d time.Duration) bool {
	return !since.IsZero() && j.now.Sub(since) >= d
}

func (j *judge) waiting() string { return textfmt.Amount(j.status.Backlog, "message") }

// vanished is for a queue that serve has seen, and still expects.
func (j *judge) vanished() finding {
	t := &j.Track
	if j.fresh || t.Trouble != incident.Missing || t.AnsweredAt.IsZero() {
		return finding{}
	}
	const reason = "Its broker no longer has the queue, or the queue's node is down"
	return finding{state: NoConsumer, kind: incident.Stalled, since: t.AnsweredAt, reason: reason, due: j.lasted(t.AnsweredAt, outageDelay)}
}

// pauseHolds is false if the queue has consumers that ignore its pause. The pause must not hide their state.
func (q *Queue) pauseHolds(now time.Time) bool {
	if !q.Control.Paused() {
		return false
	}
	t := &q.Track
	unheard := len(q.Replicas.reporting()) == 0 && t.Consumers != 0
	moves := t.MovedAfter.After(q.Control.PausedAt.Add(settleTime)) && now.Sub(t.MovedAfter) < maxGap
	keptAlive := t.Limits != nil && t.Limits.Expires != nil && t.Consumers == 0 // replicas take a message and give it back
	return !unheard && (!moves || keptAlive)
}

func (j *judge) paused() finding {
	c := &j.Control
	if !j.pauseHolds(j.now) {
		return finding{}
	}
	lasted := j.now.Sub(c.PausedAt)
	reason := fmt.Sprintf("It was paused by %s %s ago", c.PausedBy, textfmt.Age(lasted))
	if j.fresh {
		reason += ", and has " + j.waiting()
	}
	reminders := j.reminders(lasted)
	return finding{state: Paused, kind: incident.Paused, since: c.PausedAt, reason: reason, due: reminders > 0, reminder: fmt.Sprint("/", c.PausedAt.Unix(), "/", reminders)}
}

// reminders counts those that are due. The first comes before messages expire, and the later ones at least daily.
func (j *judge) reminders(lasted time.Duration) (n int) {
	next := firstReminder
	if l := j.Track.Limits; l != nil && l.TTL != nil {
		next = max(min(next, *l.TTL/2), time.Minute)
	}
	for ; next <= lasted; n++ {
		next += min(3*next, 24*time.Hour)
	}
	return n
}

func (j *judge) braked() finding {
	if j.status.BrakedBy == "" {
		return finding{}
	}
	reason := "The brake has stopped the consumer, because most messages failed"
	if some := j.reporting.that(isBraked); len(some) > 0 {
		reason = "The brake is on" + j.where(some)
	}
	return finding{state: Failing, kind: incident.Braked, reason: reason, due: true}
}

func isBraked(r Replica) bool { return r.BrakedBy != "" }

func (j *judge) where(some replicas) string {
	text := fmt.Sprintf(" in %d of %s", len(some), textfmt.Count(len(j.reporting), "replica"))
	if releases := some.releases(); len(releases) == 1 {
		text += ", on release " + releases[0]
	}
	return text
}

func (j *judge) reportedSick() finding {
	sick, reason, delay := j.reporting.that(Replica.fails), "Most calls fail or hang", failureLasts
	if len(sick) == 0 {
		sick, reason, delay = j.reporting.that(Replica.waitsForDependency), "The service or something that it needs is down", outageDelay
	}
	if len(sick) == 0 {
		return finding{}
	}
	since := sick.conditionSince(j.now)
	return finding{state: Failing, kind: incident.Failing, since: since, reason: reason + j.where(sick), due: j.lasted(since, delay) || j.stuck().due}
}

var troubleTexts = map[incident.Trouble]string{
	incident.Unreachable: "Its broker does not answer",
	incident.Missing:     "Its broker has no such queue, its node is down, or its Kafka group has committed nothing yet",
	incident.Refused:     "Its broker refuses to say how it does",
	incident.Uncounted:   "Its broker gives no numbers, and no consumer reports",
}

func (j *judge) unseen() finding {
	switch {
	case j.fresh:
		return finding{}
	case j.Track.Trouble == incident.Uncounted && len(j.reporting.that(Replica.consumes)) > 0:
		return j.byReportsAlone()
	}
	return finding{state: Unknown, since: j.Track.AnsweredAt, reason: cmp.Or(troubleTexts[j.Track.Trouble], "No serve has current numbers of it")}
}

func (j *judge) byReportsAlone() finding {
	switch {
	case j.status.DonePerMinute > 0:
		return finding{state: Flowing, reason: "Its consumers finish messages. Its broker does not tell the backlog"}
	case slices.ContainsFunc(j.reporting, func(r Replica) bool { return r.Active }):
		return finding{state: Unknown, reason: "Its consumers have messages, and have finished none for a minute"}
	}
	return finding{state: Idle, reason: "Its consumers get no messages"}
}

func (j *judge) unattended() finding {
	p := &j.Track.Progress
	polled := !p.PolledAt.IsZero() && !j.lasted(p.PolledAt, stuckAfter)
	if j.status.Consumers != 0 || j.Track.Ready == 0 || polled || j.now.Sub(j.Control.ResumedAt) < settleTime {
		return finding{}
	}
	since := later(p.UnattendedSince, p.PolledAt)
	// Kafka counts a dead member until its session ends.
	due := j.lasted(since, outageDelay) || j.lasted(since, settleTime) && j.lasted(p.QueuedSince, max(outageDelay, j.patience()))
	return finding{state: NoConsumer, kind: incident.Stalled, since: since, reason: "Nobody consumes the queue, which has " + j.waiting(), due: due}
}

func (j *judge) failing() finding {
	run := &j.Track.Progress.Run
	recovered := j.reportsCover() && j.status.DonePerMinute*failuresPerSuccess > j.status.FailedPerMinute
	if run.Failed < minFailures || recovered {
		return finding{}
	}
	reason := "Most attempts fail: " + textfmt.Number(run.Failed) + " so far"
	return finding{state: Failing, kind: incident.Failing, since: run.Since, reason: reason, due: run.Last.Sub(run.Since) >= failingDelay || j.stuck().due}
}

// patience is how long a healthy consumer may finish nothing.
func (j *judge) patience() time.Duration {
	patience := max(stuckAfter, 2*j.Track.UsualGap, 2*j.Track.Every)
	for _, r := range j.reporting {
		patience = max(patience, time.Duration(r.TimeoutSeconds)*time.Second)
	}
	return patience
}

// stuck measures up to the last count, since nothing is known of the time after it.
func (j *judge) stuck() finding {
	t := &j.Track
	since, patience := t.Progress.QueuedSince, j.patience()
	if since.IsZero() {
		since, patience = t.Progress.OccupiedSince, max(patience, loneJobTime)
	}
	if since.IsZero() || j.status.Backlog <= 0 {
		return finding{}
	}
	since = later(since, j.status.LastSuccess)
	until := t.AnsweredAt
	if t.Baseline != nil {
		until = t.Baseline.At
	} else if len(j.reporting) == 0 {
		since = later(since, t.SteadySince) // a growing backlog may hide progress
	}
	if until.Sub(since) < patience {
		return finding{}
	}
	reason := fmt.Sprintf("Nothing has succeeded for %s, although the queue has %s", textfmt.Age(j.now.Sub(since)), j.waiting())
	return finding{state: Stuck, kind: incident.Stuck, since: since, reason: reason, due: j.lasted(since, stuckDelay)}
}

func (j *judge) behind() finding {
	p := &j.Track.Progress
	since, reason := p.GrowingSince, "The backlog keeps growing, and has "+j.waiting()
	if j.status.DonePerMinute == incident.Unknown && j.lasted(p.QueuedSince, j.patience()) {
		since = p.QueuedSince
		reason += ". Its broker does not say whether any are finished"
	}
	if since.IsZero() || j.status.Backlog == 0 {
		return finding{}
	}
	return finding{state: FallingBehind, kind: incident.FallingBehind, since: since, reason: reason, due: j.lasted(since, behindDelay)}
}

func (j *judge) well() finding {
	s := &j.status
	switch {
	case s.DonePerMinute > 0:
		return finding{state: Flowing, reason: "Its consumers finish messages"}
	case s.FailedPerMinute >= minFailures:
		return finding{state: Failing, kind: incident.Failing, reason: "Every attempt of the last minute has failed"}
	case s.Backlog > 0 && s.LastSuccess.IsZero():
		return finding{state: Unknown, reason: "It has " + j.waiting() + ", and none has been seen to succeed yet"}
	case s.Backlog > 0:
		return finding{state: Flowing, reason: "The last success was " + textfmt.Age(j.now.Sub(s.LastSuccess)) + " ago"}
	case s.Retrying > 0 || s.Held > 0:
		return finding{state: Idle, reason: "It has only messages that are retrying or held"}
	case s.Consumers == 0:
		return finding{state: Idle, reason: "It is empty, and has no consumer"}
	case j.Track.Baseline == nil && len(j.reporting) == 0:
		return finding{state: Idle, reason: "It has no backlog. Messages that its consumers have are not counted"}
	}
	return finding{state: Idle, reason: "It is empty"}
}
