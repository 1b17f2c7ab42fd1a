package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

const (
	// minFailures is how many failed attempts it takes to call a queue failing by its counts.
	minFailures = 10

	// Failures and outages are announced once they have lasted this long, even if no message waits.
	failingDelay = 75 * time.Second
	outageDelay  = 2 * time.Minute

	// firstReminder is how long a pause may last before people are reminded of it.
	firstReminder = 15 * time.Minute

	// settleTime is how long replicas and counters may take to follow a pause or its end.
	settleTime = 30 * time.Second
)

// stateRules find a queue's state in its numbers and in the reports of its replicas (the consumers that report to
// serve, the monitoring server). They write nothing. [judge.current] weighs their finding against an open alarm, held
// messages and new dead letters.
type stateRules struct {
	track     *Track
	control   *Control
	status    *Status
	reporting replicas
	timer     *waitTimer
	now       time.Time
	fresh     bool // the broker's last answer is recent enough to judge by

	// These are the results of the methods of [Queue] that have the same names.
	pauseIsEffective, replicasAreGone, reportsCover, onlyFailuresShow bool
}

// firstThatApplies tries the rules in their order. The last one applies to any queue.
func (r *stateRules) firstThatApplies() (f finding) {
	for _, rule := range []func() finding{
		r.vanished, r.paused, r.braked, r.reportedSick, r.withoutNumbers,
		r.withoutConsumer, r.requeued, r.failing, r.delayed, r.well,
	} {
		f = rule()
		if f.state != "" {
			break
		}
	}
	return f
}

// vanished is the rule for a queue that its broker once had, and now reports as missing.
func (r *stateRules) vanished() finding {
	t := r.track
	if r.fresh || t.Trouble != incident.Missing || t.AnsweredAt.IsZero() {
		return finding{}
	}
	return finding{
		state: NoConsumer, kind: incident.Stalled, since: t.AnsweredAt, due: t.Alarm.isOn() || lasted(t.AnsweredAt, outageDelay, r.now),
		reason: "Its broker no longer has the queue, or the queue's node is down. What is sent to it may be lost",
		advice: "Check the service that declares it. If it was deleted on purpose, stop watching it",
	}
}

// pauseIsEffective reports whether the queue is paused, and really stands still. Only consumers that report to serve
// obey a pause. If others go on working, the queue is judged as usual, so that the pause does not hide their failures.
func (q *Queue) pauseIsEffective(now time.Time) bool {
	if !q.Control.Paused() {
		return false
	}
	t := &q.Track
	if nobodyObeys := len(q.Replicas.reporting()) == 0 && t.Consumers != 0; nobodyObeys {
		return false
	}
	stillMoves := t.MovedAfter.After(q.Control.PausedAt.Add(settleTime)) && now.Sub(t.MovedAfter) < maxGap

	// If the queue expires without a consumer, paused replicas take a message now and then and give it back. That is no
	// work.
	keptAlive := t.Limits != nil && t.Limits.Expires != nil && t.Consumers == 0
	return !stillMoves || keptAlive
}

// paused is the rule for a queue that an operator has paused. It becomes due when people should be reminded of the
// pause.
func (r *stateRules) paused() finding {
	c := r.control
	if !r.pauseIsEffective {
		return finding{}
	}
	pausedFor := r.now.Sub(c.PausedAt)
	reason := fmt.Sprintf("It was paused by %s %s ago", c.PausedBy, formatWait(pausedFor))
	reminders := r.reminders(pausedFor)
	f := finding{
		state: Paused, kind: incident.Paused, since: c.PausedAt, reason: reason,
		due: reminders > 0, reminder: fmt.Sprint("/", c.PausedAt.Unix(), "/", reminders),
	}
	if r.fresh {
		f.reason += ", and has " + r.status.backlogText()
		f.hasFigures = true
		f.remark = reason
	}
	return f
}

// reminders returns how many reminders of a pause have become due. If messages expire, the first comes after half their
// TTL at the latest, but not within the first minute. Each later one comes when the pause is four times as old, or
// after a day if that is sooner.
func (r *stateRules) reminders(pausedFor time.Duration) (n int) {
	next := firstReminder
	if l := r.track.Limits; l != nil && l.TTL != nil {
		next = max(min(next, *l.TTL/2), time.Minute)
	}
	for ; next <= pausedFor; n++ {
		next += min(3*next, 24*time.Hour)
	}
	return n
}

// braked is the rule for a consumer that has paused itself, because most messages failed. That is called the brake.
func (r *stateRules) braked() finding {
	if r.status.BrakedBy == "" {
		return finding{}
	}
	reason := "The brake has paused the consumer, because most messages failed"
	if some := r.reporting.matching(isBraked); len(some) > 0 {
		reason = "The brake has paused the consumer" + r.inReplicas(some)
	}
	return finding{state: Failing, kind: incident.Braked, reason: reason, due: true}
}

func isBraked(r Replica) bool { return r.BrakedBy != "" }

// inReplicas returns the end of a sentence, which says how many replicas are affected, and their release if only one is
// known.
func (r *stateRules) inReplicas(some replicas) string {
	text := fmt.Sprintf(" in %d of %s", len(some), textfmt.Count(len(r.reporting), "replica"))
	if releases := some.releases(); len(releases) == 1 {
		text += ", on release " + releases[0]
	}
	return text
}

// reportedSick is the rule for replicas that report failing calls, or else a dependency that is down.
func (r *stateRules) reportedSick() finding {
	sick := r.reporting.matching(Replica.fails)
	reason := "The latest calls have failed or hung"
	delay := failureLifetime
	if len(sick) == 0 {
		sick = r.reporting.matching(Replica.waitsForDependency)
		reason = "The service or something that it needs is down"
		delay = outageDelay
	}
	if len(sick) == 0 {
		return finding{}
	}
	since := sick.conditionSince(r.now)
	return finding{
		state: Failing, kind: incident.Failing, since: since, reason: reason + r.inReplicas(sick), advice: r.adviceFor(sick),
		due: lasted(since, delay, r.now) || r.timer.isLate(),
	}
}

// adviceFor compares the sick replicas with those that work. It returns "" if the usual advice will do.
func (r *stateRules) adviceFor(sick replicas) string {
	well := r.reporting.matching(func(one Replica) bool { return one.RecentDone > 0 && !one.fails() && !one.waitsForDependency() })
	bad, good := sick.releases(), well.releases()
	switch {
	case len(bad) == 1 && len(good) > 0 && !slices.Contains(good, bad[0]):
		return "Release " + good[0] + " works, so replace " + bad[0]
	case len(well) > 0:
		return "Other replicas work, so restart those that do not"
	case !slices.ContainsFunc(sick, Replica.fails):
		return "Check what the service depends on. The messages wait for it"
	}
	return ""
}

var troubleTexts = map[incident.Trouble]string{
	incident.Unreachable: "Its broker does not answer",
	incident.Missing:     "Its broker has no such queue, its node is down, or its Kafka group has committed nothing yet",
	incident.Refused:     "Its broker refuses to say how it does",
	incident.Uncounted:   "Its broker gives no numbers, and no consumer reports",
}

// withoutNumbers is the rule for a queue without fresh numbers from its broker. If the broker cannot count messages at
// all, the replicas' reports may still tell the state.
func (r *stateRules) withoutNumbers() finding {
	brokerCannotCount := r.track.Trouble == incident.Uncounted
	switch {
	case r.fresh:
		return finding{}
	case brokerCannotCount && r.replicasAreGone && r.timer.isCurrent:
		return finding{
			state: NoConsumer, kind: incident.Stalled, since: r.track.ReportedAt,
			reason: "All its replicas have gone. Its broker does not tell the backlog", due: r.timer.isLate(),
		}
	case brokerCannotCount && len(r.reporting.matching(Replica.consumes)) > 0:
		return r.byReportsAlone()
	}
	return finding{state: Unknown, since: r.track.AnsweredAt, reason: cmp.Or(troubleTexts[r.track.Trouble], "No serve has current numbers of it")}
}

func (r *stateRules) byReportsAlone() finding {
	switch {
	case r.status.DonePerMinute > 0:
		return finding{state: Flowing, reason: "Its consumers finish messages. Its broker does not tell the backlog"}
	case slices.ContainsFunc(r.reporting, func(one Replica) bool { return one.Active }):
		return finding{state: Unknown, reason: "Its consumers have messages, and have finished none for a minute"}
	}
	return finding{state: Idle, reason: "Its consumers get no messages"}
}

// failing is the rule for a run of failed attempts. The run comes from the broker's counters, which lag. So the replicas' own
// reports can end it sooner.
func (r *stateRules) failing() finding {
	run := &r.track.Progress.Run
	recovered := r.reportsCover && r.status.DonePerMinute*failuresPerSuccess > r.status.FailedPerMinute
	if run.Failed < minFailures || recovered {
		return finding{}
	}
	reason := "Most attempts fail: " + textfmt.Number(run.Failed) + " so far"
	return finding{state: Failing, kind: incident.Failing, since: run.Since, reason: reason, hasFigures: true, due: run.hasLasted() || r.timer.isLate()}
}

// well is the last rule, and always returns a state. That is usually flowing or idle, but may be unknown, or failing
// without being due. The first case that holds gives the reason.
func (r *stateRules) well() finding {
	s := r.status
	switch {
	case r.track.KeepsDeadLetters && r.track.DeadLetterHistory.allMayBeLive(r.track.DeadLetterQueues()):
		return finding{state: Idle, reason: "It has " + textfmt.Amount(s.DeadLetters, "message") + ", and its name suggests failures"}
	case r.track.KeepsDeadLetters:
		return finding{state: Idle, reason: "It keeps dead letters, and has " + textfmt.Amount(s.DeadLetters, "message")}
	case s.DonePerMinute > 0 && s.Acknowledged:
		return finding{state: Flowing, reason: "Its consumers acknowledge messages" + r.rejections()}
	case s.DonePerMinute > 0:
		return finding{state: Flowing, reason: "Its consumers finish messages"}
	case s.FailedPerMinute >= minFailures:
		return finding{state: Failing, kind: incident.Failing, reason: "Every attempt of the last minute has failed"}
	case r.onlyFailuresShow:
		return finding{state: Unknown, reason: onlyFailuresText}
	case s.Backlog > 0:
		return r.wellWithBacklog()
	case s.Retrying > 0 || s.Held > 0:
		return finding{state: Idle, reason: "It has only messages that will be tried again"}
	case s.Consumers == 0:
		return finding{state: Idle, reason: "It is empty, and has no consumer"}
	case !r.track.countsAcknowledgements() && len(r.reporting) == 0:
		return finding{state: Idle, reason: "It has no backlog. Nothing says whether its messages succeed"}
	}
	return finding{state: Idle, reason: "It is empty"}
}

// rejections describes deliveries that were not acknowledged and have shown up nowhere. It only adds to the reason and raises
// no alarm, because a service may reject unwanted messages on purpose.
func (r *stateRules) rejections() string {
	p := &r.track.Progress
	if !p.rejectsSteadily() {
		return ""
	}
	n := p.perMinute(func(s step) int64 { return s.Unexplained })
	return ", but seem to reject about " + textfmt.Number(n) + " a minute. Those are deleted, or go where serve cannot count them"
}

// wellWithBacklog is the part of [stateRules.well] for a queue that has a backlog, and no known success in the last
// minute.
func (r *stateRules) wellWithBacklog() finding {
	switch s := r.status; {
	case !s.LastSuccess.IsZero():
		return finding{state: Flowing, reason: "A message was last " + s.DoneLabel() + " " + formatWait(r.now.Sub(s.LastSuccess)) + " ago"}
	case r.track.Waits.Queue.MovedAt > 0 && r.timer.isCurrent:
		return finding{state: Flowing, reason: "Messages leave the queue. Nothing says whether they succeed"}
	}
	return finding{state: Unknown, reason: "It has " + r.status.backlogText() + ", and none has been seen to leave yet"}
}
