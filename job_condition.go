package holdfast

// A job tells the condition what each call says about the service, and asks it whether a failure is the message's fault.

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

func (j *job) recordCall(outcome condition.Outcome) {
	call := condition.Call{Outcome: outcome, Key: j.key, Took: j.took, Waited: j.waitsForOutage, HadTurn: j.hadTurn()}
	call.First = j.input.attempt == 1 && j.input.lap == 0 && j.input.try == 1 && !call.HadTurn
	j.session.consumer.withCondition(func(m *condition.Machine, now time.Time) { m.Record(call, now) })
}

func (j *job) recordFailure(r handlerResult, timedOut bool) {
	if j.input.stopping || r.kind == kindPark || r.kind == kindDiscard {
		return
	}
	j.rememberCause()
	switch {
	case r.isOutage():
	case timedOut, r.hint == handlercall.Timeout:
		j.recordCall(condition.TimedOut)
	case r.hint == handlercall.Unavailable:
		j.recordCall(condition.Unavailable)
	case r.isThrottled():
		j.recordCall(condition.Throttled)
	case r.after == 0: // programs use RetryAfter for rate limits and for schedules alike
		j.recordCall(condition.Failed)
	}
}

// rememberCause keeps the error for the next report of the condition.
func (j *job) rememberCause() {
	cause := j.redactError(j.cause)
	j.session.consumer.condition.lastCause.Store(&cause)
}

func (r handlerResult) isThrottled() bool {
	return r.hint == handlercall.Throttled || r.busy && r.hint != handlercall.Unavailable
}

func (r handlerResult) isRetry() bool { return r.kind == kindRetry || r.kind == kindNone }

// hadTurn reports whether an earlier delivery of the message got a turn.
func (j *job) hadTurn() bool {
	return j.driverFacts.Capture != nil && !j.driverFacts.Capture.RefusedSince.IsZero()
}

// lastFailedAt is zero for a message without failure headers.
func (j *job) lastFailedAt() time.Time {
	if c := j.driverFacts.Capture; c != nil {
		return c.FailedAt
	}
	return time.Time{}
}

// bookTurn returns a wait that spends nothing, or 0 if the verdict applies as it is.
func (j *job) bookTurn(r handlerResult) time.Duration {
	if !j.canTakeTurn(r) {
		return 0
	}
	c := j.session.consumer
	return askCondition(c, func(m *condition.Machine, now time.Time) time.Duration {
		if !j.deservesTurn(m, r, now) {
			return 0
		}
		since := j.input.refusedSince
		if since.IsZero() || since.After(now) {
			since = now
		}
		refusal := condition.Refusal{Age: now.Sub(since), AtLeast: r.after, Exact: j.input.brokerCounts || c.cfg.StrictOrder}
		if r.hint == handlercall.Outage {
			refusal.AtLeast = m.StepAsideTime()
		}
		turn, ok := m.Turn(refusal, now)
		if ok {
			j.input.refusedSince = since
		}
		return turn
	})
}

func (j *job) canTakeTurn(r handlerResult) bool {
	f := &j.input
	switch {
	case f.stopping, f.request, f.oversize, !f.canDelay:
		return false
	case j.session.consumer.cfg.StrictOrder:
		return r.kind != kindHold && !f.brokerCounts // a strict hold ends as soon as one message succeeds
	case f.brokerCounts:
		return f.canHold && (r.kind == kindHold || !j.isOrdered()) // a redelivery keeps the order of its group, and a copy does not
	}
	return true
}

func (j *job) deservesTurn(m *condition.Machine, r handlerResult, now time.Time) bool {
	switch {
	case r.busy:
		return true
	case r.hint == handlercall.Outage:
		return j.session.policy.Hold == defaultHold // a hold that the user has chosen is obeyed
	case !r.isRetry():
		return false
	}
	failedAt := j.lastFailedAt()
	if j.input.brokerCounts && !j.hadTurn() {
		failedAt = j.firstAttemptAt(now) // a redelivery records no time
	}
	return m.OthersWork() || r.hint == handlercall.Timeout && m.ExcusesTimeout(failedAt)
}
