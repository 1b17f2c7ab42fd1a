package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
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
		r.withoutConsumer, r.requeued, r.nothingSucceeds, r.failing, r.delayed, r.fallback,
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
	f := finding{
		state: NoConsumer, kind: incident.Stalled, problem: Unconsumed, since: t.AnsweredAt, due: t.Alarm.isOn() || lasted(t.AnsweredAt, outageDelay, r.now),
		reason: "Its broker no longer has the queue, or the queue's node is down. What is sent to it may be lost",
		advice: "Check the service that declares it. If it was deleted on purpose, stop watching it",
	}
	if expires := t.sample().Setup.Expires; expires > 0 {
		f.reason = "Its broker no longer has this consumer, and deletes it after " + timetext.Exact(expires) + " without a client. Nobody gets its stream's messages for it"
		f.advice = "Restart its service, or create the consumer again, without an InactiveThreshold. If it was deleted on purpose, stop watching it"
	}
	return f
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
	case r.status.Held > 0:
		return finding{state: Unknown, isCalm: true, reason: "It has " + r.describeWaitingWork() + ". " + r.describeLastSuccess()}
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
	// A few seconds of redeliveries may be a restart. The rules for repeats tell that from a loop.
	areRepeats := r.track.isBrief && r.sumOfSteps().Repeated >= run.Failed
	if run.Failed < minFailures || recovered || areRepeats {
		return finding{}
	}
	reason := "Most attempts fail: " + textfmt.Number(run.Failed) + " so far"
	f := finding{state: Failing, kind: incident.Failing, problem: Failures, since: run.Since, reason: reason, hasFigures: true}
	f.due = run.hasLasted() || r.timer.isLate()
	f.advice = incident.Incident{Kind: incident.Failing}.Remedy()
	if cause := r.causeOfFailures(); cause.advice != "" {
		f.problem, f.certainty, f.evidence, f.advice, f.steps, f.alike = cause.problem, cause.certainty, cause.evidence, cause.advice, cause.steps, cause.alike
	}
	return f
}

// causeOfFailures returns what the numbers say of a run of failures besides its length, if anything.
func (r *stateRules) causeOfFailures() (cause finding) {
	if cause = r.suspectedLoop(); cause.reason != "" || r.hasRecentSuccess() {
		return cause
	}
	standing, someStands := r.timer.mostLateOf(r.timer.standsStill)
	areSlow := r.status.FailedPerMinute < minFailures // so they may be timeouts
	switch {
	case someStands && (areSlow || r.track.sample().Repeating > 0):
		return r.stuck(standing)
	case r.track.putOff().behindKey > 0:
		cause.problem = BlockedKeys
		cause.advice, cause.steps = r.adviseOnKeys()
	}
	return cause
}

// nothingSucceeds is the rule for a service that puts all its work off, for a retry or behind a key. It applies only once
// that is due.
func (r *stateRules) nothingSucceeds() finding {
	u, p := &r.track.Unsuccessful, r.track.putOff()
	hasStalled := u.blocksManyKeys(p) && lasted(u.GrewSince, r.timer.limit, r.now)
	isDue := r.seesSuccesses() && !r.hasRecentSuccess() && (u.keepsComing(p, !r.status.LastSuccess.IsZero()) || hasStalled)
	if !isDue || p.behindKey == 0 && r.track.Progress.Run.hasLasted() { // the rule for failures counts the attempts
		return finding{}
	}
	f := finding{state: Failing, kind: incident.Failing, problem: Failures, since: u.GrewSince, due: true}
	f.reason = "It has " + r.describeWaitingWork() + ". " + r.describeLastSuccess()
	f.advice = incident.Incident{Kind: incident.Failing}.Remedy()
	if p.behindKey > 0 {
		f.problem = BlockedKeys
		f.advice, f.steps = r.adviseOnKeys()
	}
	return f
}

// sumOfSteps adds up the recent steps. Its Retrying is their highest.
func (r *stateRules) sumOfSteps() (sum step) {
	for _, s := range r.track.Progress.Steps {
		sum.Took += s.Took
		sum.Done += s.Done
		sum.Failed += s.Failed
		sum.Unexplained += s.Unexplained
		sum.Repeated += s.Repeated
		sum.Grown += s.Grown
		sum.Taken += s.Taken
		sum.Retrying = max(sum.Retrying, s.Retrying)
	}
	return sum
}
