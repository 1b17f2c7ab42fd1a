package decide

// If a failure is the service's fault, as when it is busy, the message should not pay with an attempt, or with one of
// its limited holds. It gets a turn instead: a later call that costs neither, at a time that the condition.Machine
// books.

import (
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// turn books a turn, if the message may have one. The wait normally passes in the backoff's delay queues. Where the
// broker counts each redelivery as an attempt (BrokerCounts), a copy waits in the hold queue instead. There, a message
// of a FIFO group or ordering key waits inside the consumer if it can (Kept), which keeps its position.
func (c *call) turn() (d Decision, granted bool) {
	if !c.canTakeTurn() || !c.deservesTurn() {
		return d, false
	}
	p, f := c.policy, c.facts
	refusal := condition.Refusal{
		Age:     c.now.Sub(f.TurnsBegan(c.now)),
		AtLeast: c.result.After,
		Exact:   f.BrokerCounts || f.Schedules || p.StrictOrder, // none of these waits in fixed delays
	}
	if c.result.Cause == Outage {
		refusal.AtLeast = c.service.StepAsideTime() // it stays away while other messages test the dependency
	}
	wait, granted := c.service.Turn(refusal, c.now)
	if !granted {
		return d, false
	}
	d = delay(f, condition.NextDelay(p.Ladder, wait), wait)
	d.Kept = f.InGroup && wait <= f.KeepableFor
	if f.BrokerCounts && !d.Kept && !p.StrictOrder {
		d = timedHold(d, wait)
	}
	d.IsTurn = true
	return d, true
}

// canTakeTurn reports whether the consumer's settings and the broker allow a turn for this message.
func (c *call) canTakeTurn() bool {
	f := c.facts
	switch {
	case c.policy.Request, f.Oversize, !f.CanDelay: // a caller waits for the reply, or no delayed copy can be made
		return false
	case c.policy.StrictOrder:
		// With a strict order, failed messages wait inside the consumer, and a hold ends as soon as one message
		// succeeds. So a message that would be held needs no turn.
		return !c.result.IsHold()
	case f.BrokerCounts:
		return f.CanHold // its turn passes in the hold queue
	}
	return true
}

// deservesTurn reports whether the failure is the service's fault.
func (c *call) deservesTurn() bool {
	f, r := c.facts, c.result
	switch {
	case r.Cause == Busy:
		return true
	case r.Cause == Outage: // a dependency seems to be down
		return c.policy.HoldIsDefault // if the user has chosen the length of a hold, the message gets that hold
	case !r.isRetry(): // such as a crash, or a hold that the handler has asked for
		return false
	}
	failedAt := f.FailedAt
	if f.BrokerCounts && !f.hadTurn() {
		failedAt = f.firstAttemptAt(c.policy, c.now) // a redelivery records no time
	}
	if c.service.PeersSucceed() { // other members of the Kafka group do the work that fails here
		return true
	}
	// A timeout of a service behind the sidecar (NoAnswer) may always earn a turn. That of a Go handler may only with
	// the default backoff and brake, which ParkOnEvidence indicates.
	handlerTimedOut := c.policy.ParkOnEvidence && r.Service == condition.TimedOut
	timedOut := r.Cause == NoAnswer || handlerTimedOut
	return timedOut && c.service.ServiceCausedTimeout(failedAt)
}
