package decide

// This file decides what follows a call of the handler. A message that has failed gets one of these:
//
//   - another try: a further call within the same delivery;
//   - a retry, which waits for a delay of the backoff (Policy.Ladder), and spends an attempt;
//   - a hold, which is a long wait, and spends one of its laps (Policy.Laps);
//   - a turn, which is a later call that spends nothing, because the service is at fault;
//   - parking, which moves it to a queue for a person.
//
// In an outage, it may also wait in place, inside the consumer, or go back to its queue: at no cost (GiveBack), or as a
// copy with new counts (stamp). The service is the code behind the handler, and a condition.Machine tracks how it is
// doing. A verdict is an error by which the handler asks for an outcome, such as holdfast.Park.

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

const (
	// freeTries is how many tries an attempt gets at least when the handler reports an outage, but the dependency is up
	// by the time that its health check answers. The outage may just have ended, and should not cost an attempt.
	freeTries = 3

	// The pauses between tries. For a message that waits in place, they double from firstTryDelay to maxInPlaceDelay.
	// Otherwise they grow by firstTryDelay with each try.
	firstTryDelay   = 100 * time.Millisecond
	maxInPlaceDelay = time.Second
)

// Next chooses the action for a message whose handler has returned. It records the call in service, and whatever
// service has granted, such as a turn. It changes nothing else.
func Next(p *Policy, f *Facts, r *Result, service *condition.Machine, now time.Time) Decision {
	c := call{policy: p, facts: f, result: r, service: service, now: now}
	c.record()
	d := c.withAskedWait(c.choose())
	if c.mustRunAlone(d) {
		return c.act(RunAlone, 0)
	}
	d.OtherPlace = r.OtherPlace
	d.FailedAlone = f.KeepsPlace && r.Cause != Done && c.failsAlone()
	return d
}

// call has the arguments of [Next].
type call struct {
	policy  *Policy
	facts   *Facts
	result  *Result
	service *condition.Machine
	now     time.Time
}

// record reports the call to the service's state machine, unless it says nothing about the service.
func (c *call) record() {
	f, r := c.facts, c.result
	interrupted := f.Stopping && r.Cause != Done
	if r.Service == condition.NoEvidence || interrupted {
		return
	}
	c.service.Record(condition.Call{
		Outcome: r.Service, Key: f.Key, Took: f.Took,
		Waited: f.WaitsInPlace, First: f.isNew() && f.Try == 1, HadTurn: f.hadTurn(),
	}, c.now)
}

func (c *call) choose() Decision {
	f := c.facts
	switch cause := c.result.Cause; {
	case cause == Done:
		return settleAs(broker.FateDone, f)
	case cause == Unwanted: // the verdict Discard
		return settleAs(broker.FateDiscard, f)
	case cause == Rejected: // the verdict Park
		return c.parkByVerdict(broker.ReasonVerdict)
	case cause == Malformed:
		return c.parkByVerdict(broker.ReasonMalformed)
	case cause == HalfDone:
		return c.parkByVerdict(broker.ReasonHalfDone)
	case cause == NotStarted:
		return Requeue(f) // like GiveBack, but it keeps its count of crashes
	case f.Stopping: // the handler was cut off: its failure says nothing of the message
		return GiveBack(f)
	case cause == Awaited:
		return c.await()
	case cause == Outage:
		return c.outage()
	case c.result.Hung && c.result.Probe == DependencyDown: // the call still runs, and the health check fails
		return c.retryHung()
	}
	return c.later()
}

// parkByVerdict parks a message because the handler has asked for that.
func (c *call) parkByVerdict(reason broker.Reason) Decision {
	d := Park(c.facts, reason)
	// The message is to blame, unless it is an HTTP answer such as 404, which a wrong URL gives to every message.
	d.Poison = !c.result.MayBeMisrouted
	return d
}

// act returns a decision that does not settle the delivery.
func (c *call) act(action Action, wait time.Duration) Decision {
	return Decision{Action: action, Wait: wait, Attempt: c.facts.Attempt, Lap: c.facts.Lap}
}

// await decides for a handler that reports an outage, and supplies a health check (the probe). It first asks for the
// probe to run, and is called again if the probe fails. (If it passes, the error counts as an ordinary one.)
//
// The message then goes back to its queue while the consumer waits out the outage. Like a hold, that spends a lap,
// since the message may have broken the dependency. It spends only one for each outage, however many consumers get the
// message. The call proved nothing, so the copy keeps its count of crashes.
func (c *call) await() Decision {
	p, f := c.policy, c.facts
	// An ordered message first waits out a short outage in place, because going back could cost it its position. It is
	// then called again, so freeTries bounds these waits. A strict order keeps the position by other means.
	mayWaitForProbe := f.Ordered && !p.StrictOrder && f.Try < freeTries
	switch probed := c.result.Probe != NotProbed; {
	case !probed && mayWaitForProbe:
		return c.act(ProbeInPlace, 0)
	case !probed:
		return c.act(Probe, 0)
	case c.keepsPlaceInPartition(), c.keepsPlaceInGroup(): // a copy would lose its position (Kafka, FIFO)
		return GiveBack(f)
	}
	d := stamp(f)
	// If this process has never seen the dependency work, an earlier lap is assumed to be from this outage.
	spentLapBeforeRestart := f.Lap > 0 && c.service.StartedInOutage()
	sameOutage := f.LapJustSpent || spentLapBeforeRestart // it has already paid for this outage
	if !sameOutage {
		d.Lap++
	}
	if d.Lap > p.Laps || !f.CanStamp { // no lap is left, or no copy can go straight back
		return c.hold() // which parks it in the first case
	}
	return d
}

// outage decides for a handler that reports an outage without a health check. Only further calls can show its end.
func (c *call) outage() Decision {
	switch {
	case c.keepsPlaceInPartition():
		return GiveBack(c.facts)
	case !c.mayWaitInPlace():
		return c.later()
	case c.service.Halts().Any():
		return GiveBack(c.facts) // the consumer is paused, so the message waits in its queue instead
	}
	return c.act(WaitInPlace, wait.Backoff(c.facts.Try-1, firstTryDelay, maxInPlaceDelay))
}

// keepsPlaceInPartition reports whether a message that has met an outage goes back to its Kafka partition as it is. It
// does if the consumer leaves its group, or if the message is ordered and the consumer is paused. The state machine
// records the message, and allows this only once for each.
func (c *call) keepsPlaceInPartition() bool {
	f := c.facts
	orderedInPartition := f.Partitioned && f.Ordered && !c.policy.StrictOrder
	haltedWithOrder := orderedInPartition && c.service.Halts().Any()
	leaves := f.HandingOver || haltedWithOrder
	return leaves && c.service.KeepsPlace(f.ID)
}

// mayWaitInPlace reports whether the message waits in place for the outage to end, which keeps its position. It records
// the error in the service's state machine. With Policy.StrictOrder no such wait is needed: a held message then stays
// in the consumer anyway, and runs early to test the service.
func (c *call) mayWaitInPlace() bool {
	f := c.facts
	if c.policy.StrictOrder || f.OutOfTime {
		return false
	}
	// While the consumer is paused, outage gives a waiting message back. In a FIFO group, that would cost an attempt.
	if f.InGroup && c.service.Halts().Any() {
		return false
	}
	e := condition.OutageError{Key: f.Key, Ordered: f.Ordered}
	if f.hadTurn() || f.Lap > 0 { // it was set aside before, so the machine checks whether others have succeeded since
		e.RefusedAt = f.FailedAt
	}
	return c.service.MayRetryInPlace(e, c.now)
}

// later chooses between a turn, a hold and a retry.
func (c *call) later() Decision {
	if c.waitIsTooLong() {
		return parkForLongWait(c.facts)
	}
	if d, granted := c.turn(); granted {
		return d
	}
	if !c.holds() {
		return c.retry()
	}
	d := c.hold()
	if d.Fate == broker.FatePark && c.result.Cause == Busy && c.hasBackoffLeft() {
		return c.retry() // a busy service deserves as much patience as a failing one
	}
	return d
}

// hasBackoffLeft reports whether the message would still be retried if it had got plain errors from the start.
func (c *call) hasBackoffLeft() bool {
	p, f := c.policy, c.facts
	return f.Attempt <= len(p.Ladder) && (f.isNew() || c.now.Sub(f.firstAttemptAt(p, c.now)) < p.wholeBackoff())
}

// holds reports whether the handler's result asks for a hold. A busy service also causes one on the last attempt, so
// that a refusal does not use that up, unless the message is a request whose caller waits.
func (c *call) holds() bool {
	refusedLastAttempt := c.result.Cause == Busy && c.facts.Attempt > len(c.policy.Ladder) // no delay is left
	savesLastAttempt := refusedLastAttempt && !c.policy.Request
	return c.result.IsHold() || savesLastAttempt
}

// hold holds the message, or parks it if it cannot be held.
func (c *call) hold() Decision {
	f := *c.facts // a copy, since its Lap may change
	f.Lap = c.lapsUsed()
	switch {
	case f.Lap >= c.policy.Laps:
		return Park(&f, broker.ReasonLapsExhausted)
	case !f.CanHold:
		return Park(&f, broker.ReasonNoncanonicalRoute) // a held copy could not return to its queue
	case f.Oversize:
		return Park(&f, broker.ReasonOversize) // its headers are too large for a held copy
	}
	d := settleAs(broker.FateHold, &f)
	d.Wait = c.policy.Hold
	d.Lap++
	return d
}

// lapsUsed returns how many holds the message has behind it. If it runs early and is held again, it continues the hold
// that is under way.
func (c *call) lapsUsed() int {
	f := c.facts
	if f.EarlyRun && (c.holds() || f.KeepsPlace) && !c.result.AsksForWait() {
		return f.Lap - 1
	}
	return f.Lap
}

// retry chooses between another try, a retry, and the end of the message's attempts.
func (c *call) retry() Decision {
	p, f, r := c.policy, c.facts, c.result
	tryDelay := time.Duration(f.Try) * firstTryDelay
	switch {
	case r.Cause == CutOff && f.Try == 1 && !f.OutOfTime:
		// An unexpected EOF comes from a lost connection, or from a truncated body. A second call tells which.
		return c.act(Run, 0)
	case f.Try < tries(p, r) && !f.OutOfTime && r.After <= tryDelay: // After is the least wait that the handler asks for
		return c.act(Run, tryDelay)
	case f.Attempt > len(p.Ladder): // this was the last attempt
		return c.exhausted()
	case f.Oversize && !f.CanKeep: // it can wait neither as a copy nor in the consumer
		return Park(f, broker.ReasonOversize)
	case !f.CanDelay: // the broker has no retries, so any attempt is the last
		return Park(f, broker.ReasonExhausted)
	}
	d := delay(f, chooseDelay(p.Ladder, f.Attempt-1, r.After), r.After)
	d.Attempt++
	if r.Cause == Crashed { // the handler suspects the message of crashing the service; otherwise the count is reset
		d.Crashes = f.Crashes + 1
	}
	return c.fitToDeliveryLimit(d) // avoids a redelivery that would reach the broker's own limit
}

// mustRunAlone reports whether a message that has failed in a batch needs a call of its own before d is carried out,
// because another message may have caused the failure. Messages that fail together also come back together, so a
// repeated failure needs such a call even if d only delays the message.
func (c *call) mustRunAlone(d Decision) bool {
	f, r := c.facts, c.result
	switch {
	case r.Batch == NotInBatch, f.Alone: // it has just run alone
		return false
	case d.Fate == broker.FatePark:
		return !d.WaitTooLong
	case r.AsksForWait(): // that call would come too soon, so it runs alone after its last hold instead: see RunsAlone
		return false
	case r.Cause == HeldForOne: // a hold that one message can cause for all, as by a failed statement in a transaction
		return true
	case r.Batch == SingledOut, r.IsOutage(): // the cause is known: this message, or a dependency
		return false
	}
	failedBefore := !f.isNew() || f.EarlyRun
	return failedBefore && (d.Fate == broker.FateDelay || d.Fate == broker.FateHold)
}

// RunsAlone reports whether a delivery gets a batch of its own from its first call on. It does after its last hold,
// when a failure may park it.
func RunsAlone(p *Policy, f *Facts) bool { return f.Lap >= p.Laps }

// tries returns how many calls the current attempt may have.
func tries(p *Policy, r *Result) int {
	switch {
	case r.Hung:
		return 1 // the message cannot run again while its call still runs
	case r.Probe == DependencyUp:
		return max(p.Tries, freeTries)
	case r.Cause == Crashed:
		return 1 // it may crash the service again, so the crash must be recorded before its next call
	default:
		return p.Tries
	}
}

// chooseDelay picks the wait after the i-th attempt (from 0) from the backoff schedule. If that attempt's own delay is
// shorter than atLeast, it picks the shortest that is long enough, or else the longest. The message then waits for the
// rest in further delays.
func chooseDelay(ladder []time.Duration, i int, atLeast time.Duration) time.Duration {
	own := ladder[min(i, len(ladder)-1)]
	if own >= atLeast {
		return own
	}
	best, longest := time.Duration(0), own
	for _, candidate := range ladder {
		longest = max(longest, candidate)
		if candidate >= atLeast && (best == 0 || candidate < best) {
			best = candidate
		}
	}
	return cmp.Or(best, longest)
}
