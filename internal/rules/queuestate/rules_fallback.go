package queuestate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file has the last rule, for a queue in which no other has found a problem. That is no good news yet. A queue is
// flowing only if messages succeed, and idle only if nothing waits anywhere. Otherwise its state is unknown.

// fallback always returns a state. What the samples suggest, but have not shown for long enough, goes with it.
func (r *stateRules) fallback() finding {
	f := r.byEvidence()
	isConclusive := f.state == Failing || f.certainty == Certain
	lacksNumbers := f.state == Unknown && !f.isCalm
	if r.track.KeepsDeadLetters || isConclusive || lacksNumbers {
		return f
	}
	switch suspected := r.suspicion(); {
	case suspected.reason == "":
	case f.state.Well():
		f.suspected = &suspected
	default:
		f = suspected
		f.state, f.kind, f.due, f.isCalm = Unknown, "", false, true
	}
	return f
}

func (r *stateRules) suspicion() finding {
	rules := []func() finding{r.suspectedDeparture, r.suspectedLoop, r.suspectedStandstill, r.suspectedFailures, r.suspectedExpiry}
	if r.hasRecentSuccess() {
		rules = append(rules, r.suspectedRepeats, r.suspectedPace, r.suspectedTimeouts)
	}
	for _, rule := range rules {
		if f := rule(); f.reason != "" {
			return f
		}
	}
	return finding{}
}

// suspectedStandstill is for a backlog that has not moved since it was first seen.
func (r *stateRules) suspectedStandstill() finding {
	if p, found := r.timer.mostLateOf(r.timer.hasNeverMoved); found {
		return r.stuck(p)
	}
	return finding{}
}

// suspectedExpiry is for a backlog that falls without any sign of a consumer, which a short retention also does.
func (r *stateRules) suspectedExpiry() finding {
	retention := r.track.sample().Setup.Retention
	wasEmpty := slices.ContainsFunc(r.track.Progress.Steps, func(s step) bool { return s.Backlog == 0 })
	expiresSoon := retention != 0 && retention <= longWait
	mayHaveConsumer := r.seesSuccesses() || !r.showsNoClient() || wasEmpty
	if !expiresSoon || mayHaveConsumer || r.sumOfSteps().Took < minWatch {
		return finding{}
	}
	f := r.stuck(r.timer.mostLate())
	f.reason = "It has " + r.status.backlogText() + ", and none has been in flight, so those that leave may only expire"
	return f
}

// suspectedFailures is for a queue that is empty because its messages fail at once, and leave it.
func (r *stateRules) suspectedFailures() finding {
	sum := r.sumOfSteps()
	if sum.Failed == 0 || r.hasRecentSuccess() || r.status.Backlog+r.track.putOff().all() > 0 {
		return finding{}
	}
	reason := fmt.Sprintf("In %v, %s failed, and none succeeded", sum.Took.Round(time.Second), textfmt.Amount(sum.Failed, "attempt"))
	return finding{problem: Failures, reason: reason, advice: "The service's log says why"}
}

// seesSuccesses reports whether the broker or the consumers count them.
func (r *stateRules) seesSuccesses() bool {
	return r.track.countsAcknowledgements() || len(r.reporting) > 0
}

// hasRecentSuccess takes a backlog that moves for a success, where none can be seen.
func (r *stateRules) hasRecentSuccess() bool {
	last := r.status.LastSuccess
	if moved := r.track.Waits.Queue.MovedAt; !r.seesSuccesses() && moved > 0 && r.timer.isCurrent {
		last = time.Unix(moved, 0)
	}
	return r.status.DonePerMinute > 0 || !last.IsZero() && r.now.Sub(last) < stuckAfter+r.track.Every
}

func (r *stateRules) byEvidence() finding {
	s := r.status
	switch {
	case r.track.KeepsDeadLetters && r.track.DeadLetterHistory.allMayHaveLiveWork(r.track.DeadLetterQueues()):
		return finding{state: Idle, reason: "It has " + textfmt.Amount(s.DeadLetters, "message") + ", and its name suggests failures"}
	case r.track.KeepsDeadLetters:
		return finding{state: Idle, reason: "It keeps dead letters, and has " + textfmt.Amount(s.DeadLetters, "message")}
	case r.hasStopped():
		return r.waiting()
	case s.DonePerMinute > 0 && s.Acknowledged:
		return finding{state: Flowing, reason: "Its consumers acknowledge messages" + r.rejectionsClause()}
	case s.DonePerMinute > 0:
		return finding{state: Flowing, reason: "Its consumers finish messages"}
	case s.FailedPerMinute >= minFailures && !r.track.isBrief: // the rate of a few seconds may be one failure
		return finding{state: Failing, kind: incident.Failing, problem: Failures, reason: "Every attempt of the last minute has failed"}
	case r.onlyFailuresShow:
		return finding{state: Unknown, reason: onlyFailuresText}
	case r.sumOfSteps().Unexplained >= minSignificant:
		return r.deliveredInVain()
	case s.Backlog+r.track.putOff().all()+r.track.sample().Scheduled > 0:
		return r.withWaitingWork()
	}
	return r.withoutWaitingWork()
}

// deliveredInVain is for consumers that get messages, and neither acknowledge nor keep them. Counters that were read at
// different times look the same, and so does a restart, unless the consumers' own counters prove the rejections.
func (r *stateRules) deliveredInVain() finding {
	sum := r.sumOfSteps()
	f := finding{state: Unknown, isCalm: true, problem: Waiting, reason: "Its consumers get messages, and have acknowledged none"}
	if sum.Unexplained-sum.Repeated >= minSignificant && r.track.sample().Past.Rejected >= minSignificant {
		f.problem, f.certainty, f.reason = Unacknowledged, Certain, "Its consumers reject every message"
		f.advice = "The service's log says why. Rejected messages are in its dead-letter queue, if it has one"
	}
	f.evidence = []string{fmt.Sprintf("in %v: %d delivered, 0 acknowledged", sum.Took.Round(time.Second), sum.Unexplained)}
	return f
}

func (r *stateRules) withWaitingWork() finding {
	s := r.status
	switch {
	case !r.hasRecentSuccess():
	case !s.LastSuccess.IsZero():
		return finding{state: Flowing, reason: "A message was last " + s.DoneLabel() + " " + formatWait(r.now.Sub(s.LastSuccess)) + " ago"}
	default:
		return finding{state: Flowing, reason: "Messages leave the queue. Nothing says whether they succeed"}
	}
	return r.waiting()
}

// hasStopped reports whether a backlog has waited through the latest counts without a success. The rate of the last
// minute still has earlier ones.
func (r *stateRules) hasStopped() bool {
	s, t := r.status, r.track
	const minWait = settleTime / 2 // so that a message which has just come does not count
	if !t.countsAcknowledgements() || s.LastSuccess.IsZero() || s.FailedPerMinute >= minFailures {
		return false
	}
	return s.Wait() >= minWait && t.Baseline.At.Sub(s.LastSuccess) >= settleTime-minPollGap
}

// waiting is the finding for work that waits, if no rule names a cause.
func (r *stateRules) waiting() finding {
	f := finding{state: Unknown, isCalm: true, problem: Waiting, reason: "It has " + r.describeWaitingWork() + ". " + r.describeLastSuccess()}
	if r.track.putOff().behindKey > 0 {
		f.problem = BlockedKeys
		f.advice, f.steps = r.adviseOnKeys()
		f.alike = "a few keys whose messages fail for their own reasons look the same, while no other key has work"
	}
	return f
}

// describeWaitingWork counts the messages that wait, wherever they do.
func (r *stateRules) describeWaitingWork() string {
	p := r.track.putOff()
	var parts []string
	for _, part := range []struct {
		n     int64
		where string
	}{
		{r.status.Backlog, " to finish"},
		{r.uncommitted(), " in partitions without a commit"},
		{p.failed, " that will be tried again"},
		{p.behindKey, " behind a blocked key"},
		{r.track.sample().Scheduled, " that the sender or the queue delays"},
	} {
		if part.n > 0 {
			parts = append(parts, textfmt.Amount(part.n, "message")+part.where)
		}
	}
	return strings.Join(parts, ", and ")
}

func (r *stateRules) describeLastSuccess() string {
	if last := r.status.LastSuccess; !last.IsZero() {
		return "None has succeeded for " + formatWait(r.now.Sub(last))
	}
	if since := r.track.Unsuccessful.Since; lasted(since, minWatch, r.now) {
		return "None has been seen to succeed in " + formatWait(r.now.Sub(since))
	}
	return "None has been seen to succeed yet"
}

func (r *stateRules) withoutWaitingWork() finding {
	s := r.status
	switch {
	case s.Consumers == 0:
		return finding{state: Idle, reason: "It is empty, and has no consumer"}
	case r.track.Baseline == nil && len(r.reporting) == 0:
		return finding{state: Unknown, isCalm: true, reason: "No message is ready. The broker does not say whether its consumers have any"}
	case r.track.Baseline == nil && len(r.reporting.matching(func(one Replica) bool { return one.Active })) > 0:
		return finding{state: Unknown, isCalm: true, reason: "Its consumers have messages, and have finished none for a minute"}
	case !r.seesSuccesses():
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
