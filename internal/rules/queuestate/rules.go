package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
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
// serve, the monitoring server). They write nothing. A finding is due once it has lasted long enough to be announced.
// [judge.finalFinding] weighs it against an open alarm, held messages and new dead letters.
type stateRules struct {
	track     *Track
	control   *Control
	status    *Status
	reporting replicas
	timer     *waitTimer
	now       time.Time
	fresh     bool // the broker's last answer is recent enough to judge by

	// These are the results of the methods of [Queue] that have the same names.
	pauseIsEffective      bool // an operator has paused the queue, and it stands still
	replicasAreGone       bool // consumers used to report, and none does now
	reportsAreBetterCount bool // the reports count the queue's work better than the broker does
	onlyFailuresShow      bool // dead letters come, and nothing counts successes
}

// firstThatApplies tries the rules in their order. The last one applies to any queue.
func (r *stateRules) firstThatApplies() (f finding) {
	for _, rule := range []func() finding{
		r.queueIsMissing, r.paused, r.braked, r.blockedByKeys, r.reportedByReplicas, r.heldInPlace, r.withoutNumbers,
		r.withoutConsumer, r.requeued, r.failing, r.delayed, r.fallback,
	} {
		f = rule()
		if f.state != "" {
			break
		}
	}
	return f
}

// queueIsMissing is the rule for a queue that its broker once had, and now reports as missing.
func (r *stateRules) queueIsMissing() finding {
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

// byReportsAlone finds the state of a queue whose broker cannot count messages.
func (r *stateRules) byReportsAlone() finding {
	switch {
	case r.status.DonePerMinute > 0:
		return finding{state: Flowing, reason: "Its consumers finish messages. Its broker does not tell the backlog"}
	case slices.ContainsFunc(r.reporting, func(one Replica) bool { return one.Active }):
		return finding{state: Unknown, reason: "Its consumers have messages, and have finished none for a minute"}
	}
	return finding{state: Idle, reason: "Its consumers get no messages"}
}

// failing is the rule for a run of failed attempts. The run comes from the broker's counters, which lag. So the
// replicas' own reports can end it sooner.
func (r *stateRules) failing() finding {
	run := &r.track.Progress.Run
	// If the reports are the better count, go by their rates. With fewer than failuresPerSuccess failures for each
	// success, the queue has recovered.
	recovered := r.reportsAreBetterCount && r.status.DonePerMinute*failuresPerSuccess > r.status.FailedPerMinute
	if run.Failed < minFailures || recovered {
		return finding{}
	}
	reason := "Most attempts fail: " + textfmt.Number(run.Failed) + " so far"
	return finding{state: Failing, kind: incident.Failing, since: run.Since, reason: reason, hasFigures: true, due: run.hasLasted() || r.timer.isLate()}
}

// fallback is the last rule, and always returns a state. That is usually flowing or idle, but may be unknown, or
// failing without being due. The first case that holds gives the reason.
func (r *stateRules) fallback() finding {
	s := r.status
	switch {
	case r.track.KeepsDeadLetters && r.track.DeadLetterHistory.allMayHaveLiveWork(r.track.DeadLetterQueues()):
		return finding{state: Idle, reason: "It has " + textfmt.Amount(s.DeadLetters, "message") + ", and its name suggests failures"}
	case r.track.KeepsDeadLetters:
		return finding{state: Idle, reason: "It keeps dead letters, and has " + textfmt.Amount(s.DeadLetters, "message")}
	case s.DonePerMinute > 0 && s.Acknowledged:
		return finding{state: Flowing, reason: "Its consumers acknowledge messages" + r.rejectionsClause()}
	case s.DonePerMinute > 0:
		return finding{state: Flowing, reason: "Its consumers finish messages"}
	case s.FailedPerMinute >= minFailures:
		return finding{state: Failing, kind: incident.Failing, reason: "Every attempt of the last minute has failed"}
	case r.onlyFailuresShow:
		return finding{state: Unknown, reason: onlyFailuresText}
	case s.Backlog > 0:
		return r.fallbackWithBacklog()
	}
	return r.fallbackWithoutBacklog()
}

func (r *stateRules) fallbackWithoutBacklog() finding {
	s := r.status
	switch {
	case s.BehindKey > 0:
		return finding{state: Idle, reason: "It has only messages that will be tried again, and later ones of their keys"}
	case s.Retrying > 0 || s.Held > 0:
		return finding{state: Idle, reason: "It has only messages that will be tried again"}
	case s.Consumers == 0:
		return finding{state: Idle, reason: "It is empty, and has no consumer"}
	case !r.track.countsAcknowledgements() && len(r.reporting) == 0:
		return finding{state: Idle, reason: "It has no backlog. Nothing says whether its messages succeed"}
	}
	return finding{state: Idle, reason: "It is empty"}
}

// rejectionsClause describes deliveries that were not acknowledged and have shown up nowhere. It only adds to the
// reason and raises no alarm, because a service may reject unwanted messages on purpose.
func (r *stateRules) rejectionsClause() string {
	p := &r.track.Progress
	if !p.rejectsSteadily() {
		return ""
	}
	n := p.perMinute(func(s step) int64 { return s.Unexplained })
	return ", but seem to reject about " + textfmt.Number(n) + " a minute. Those are deleted, or go where serve cannot count them"
}

// fallbackWithBacklog is the part of [stateRules.fallback] for a queue that has a backlog, and no known success in the
// last minute.
func (r *stateRules) fallbackWithBacklog() finding {
	switch s := r.status; {
	case !s.LastSuccess.IsZero():
		return finding{state: Flowing, reason: "A message was last " + s.DoneLabel() + " " + formatWait(r.now.Sub(s.LastSuccess)) + " ago"}
	case r.track.Waits.Queue.MovedAt > 0 && r.timer.isCurrent:
		return finding{state: Flowing, reason: "Messages leave the queue. Nothing says whether they succeed"}
	}
	return finding{state: Unknown, reason: "It has " + r.status.backlogText() + ", and none has been seen to leave yet"}
}
