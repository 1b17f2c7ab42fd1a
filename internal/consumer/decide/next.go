package decide

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

const (
	// freeTries is the minimum number of tries in an attempt when the handler awaits a dependency that turns out to be up.
	freeTries = 3

	// The pauses between the tries of a message that waits in place.
	firstTryDelay   = 100 * time.Millisecond
	maxInPlaceDelay = time.Second
)

// Next chooses the action for a message whose handler has returned. It tells the service's condition of the call, and books
// turns there. It changes nothing else.
func Next(p *Policy, f *Facts, r *Result, service *condition.Machine, now time.Time) Decision {
	c := call{policy: p, facts: f, result: r, service: service, now: now}
	c.record()
	d := c.choose()
	if c.mustRunAlone(d) {
		return c.act(RunAlone, 0)
	}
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

func (c *call) record() {
	f, r := c.facts, c.result
	if r.Service == condition.NoEvidence || f.Stopping && r.Cause != Done {
		return
	}
	c.service.Record(condition.Call{
		Outcome: r.Service, Key: f.Key, Took: f.Took, Waited: f.WaitsInPlace, First: f.isNew() && f.Try == 1, HadTurn: f.hadTurn(),
	}, c.now)
}

func (c *call) choose() Decision {
	f := c.facts
	switch cause := c.result.Cause; {
	case cause == Done:
		return settleAs(broker.FateDone, f)
	case cause == Unwanted:
		return settleAs(broker.FateDiscard, f)
	case cause == Rejected:
		return c.parkAsTold(broker.ReasonVerdict)
	case cause == Malformed:
		return c.parkAsTold(broker.ReasonMalformed)
	case cause == NotStarted:
		return Requeue(f)
	case f.Stopping: // the handler was cut off: its failure says nothing of the message
		return GiveBack(f)
	case cause == Awaited:
		return c.await()
	case cause == Outage:
		return c.outage()
	case c.result.Hung && c.result.Probe == DependencyDown:
		return c.retryHung()
	}
	return c.later()
}

func (c *call) parkAsTold(reason broker.Reason) Decision {
	d := Park(c.facts, reason)
	d.Poison = !c.result.MayBeMisrouted
	return d
}

func (c *call) act(action Action, wait time.Duration) Decision {
	return Decision{Action: action, Wait: wait, Attempt: c.facts.Attempt, Lap: c.facts.Lap}
}

// await requeues a message while its consumer waits out an outage. Like a hold it spends a lap, since the message
// may have broken the dependency. It spends only one per outage, however many consumers get the message. The run
// proved nothing, so the message keeps its crashes.
func (c *call) await() Decision {
	p, f := c.policy, c.facts
	switch probed := c.result.Probe != NotProbed; {
	case !probed && f.Ordered && !p.StrictOrder && f.Try < freeTries:
		return c.act(ProbeInPlace, 0)
	case !probed:
		return c.act(Probe, 0)
	case c.keepsPlaceInPartition(), c.keepsPlaceInGroup():
		return GiveBack(f)
	}
	d := stamp(f)
	sameOutage := f.LapJustSpent || f.Lap > 0 && c.service.StartedInOutage()
	if !sameOutage {
		d.Lap++
	}
	if d.Lap > p.Laps || !f.CanStamp {
		return c.hold()
	}
	return d
}

func (c *call) outage() Decision {
	switch {
	case c.keepsPlaceInPartition():
		return GiveBack(c.facts)
	case !c.waitsThroughFailover():
		return c.later()
	case c.service.Halts().Any():
		return GiveBack(c.facts) // it waits in its queue instead
	}
	return c.act(WaitInPlace, wait.Backoff(c.facts.Try-1, firstTryDelay, maxInPlaceDelay))
}

// keepsPlaceInPartition reports whether a message that has met an outage goes back as it is. It does when the consumer hands
// over, or halts after the message has waited in place.
func (c *call) keepsPlaceInPartition() bool {
	f := c.facts
	leaves := f.HandingOver || f.Partitioned && f.Ordered && !c.policy.StrictOrder && c.service.Halts().Any()
	return leaves && c.service.KeepsPlace(f.ID)
}

// waitsThroughFailover reports whether the message keeps its position instead of a hold. A strict order has early runs for that.
func (c *call) waitsThroughFailover() bool {
	f := c.facts
	if c.policy.StrictOrder || f.OutOfTime {
		return false
	}
	if f.InGroup && c.service.Halts().Any() { // going back would cost it an attempt
		return false
	}
	e := condition.OutageError{Key: f.Key, Ordered: f.Ordered}
	if f.hadTurn() || f.Lap > 0 {
		e.RefusedAt = f.FailedAt
	}
	return c.service.MayRetryInPlace(e, c.now)
}

// later chooses between a turn, a hold and a retry.
func (c *call) later() Decision {
	if d, granted := c.turn(); granted {
		return d
	}
	if c.holds() {
		return c.hold()
	}
	return c.retry()
}

// holds reports whether the verdict means a hold. A refusal never uses up the last attempt, unless a caller waits.
func (c *call) holds() bool {
	return c.result.IsHold() || c.result.Cause == Busy && c.facts.Attempt > len(c.policy.Ladder) && !c.policy.Request
}

func (c *call) hold() Decision {
	f := *c.facts
	if f.EarlyRun && c.holds() {
		f.Lap-- // it is still in the last lap
	}
	switch {
	case f.Lap >= c.policy.Laps:
		return Park(&f, broker.ReasonLapsExhausted)
	case !f.CanHold:
		return Park(&f, broker.ReasonNoncanonicalRoute)
	case f.Oversize:
		return Park(&f, broker.ReasonOversize)
	}
	d := settleAs(broker.FateHold, &f)
	d.Wait = c.policy.Hold
	d.Lap++
	return d
}

func (c *call) retry() Decision {
	p, f, r := c.policy, c.facts, c.result
	tryDelay := time.Duration(f.Try) * firstTryDelay
	switch {
	case r.Cause == CutOff && f.Try == 1 && !f.OutOfTime:
		return c.act(Run, 0)
	case f.Try < tries(p, r) && !f.OutOfTime && r.After <= tryDelay:
		return c.act(Run, tryDelay)
	case f.Attempt > len(p.Ladder):
		return c.exhausted()
	case f.Oversize && !f.CanKeep:
		return Park(f, broker.ReasonOversize)
	case !f.CanDelay:
		return Park(f, broker.ReasonExhausted)
	}
	d := delay(f, chooseDelay(p.Ladder, f.Attempt-1, r.After), r.After)
	d.Attempt++
	if r.Cause == Crashed {
		d.Crashes = f.Crashes + 1
	}
	return c.fitToDeliveryLimit(d)
}

// mustRunAlone reports whether a failure in a batch needs a call of its own before d is carried out. Messages that fail
// together come back together, so a second such failure needs one too.
func (c *call) mustRunAlone(d Decision) bool {
	f, r := c.facts, c.result
	switch {
	case r.Batch == NotInBatch, f.Alone:
		return false
	case d.Fate == broker.FatePark:
		return true
	case r.Cause == HeldForOne: // after one failed statement, the rest of a transaction fails too
		return true
	case r.Batch == SingledOut, r.IsOutage():
		return false
	}
	failedBefore := !f.isNew() || f.EarlyRun
	return failedBefore && (d.Fate == broker.FateDelay || d.Fate == broker.FateHold)
}

func tries(p *Policy, r *Result) int {
	switch {
	case r.Hung:
		return 1 // the message cannot run again beside its call
	case r.Probe == DependencyUp:
		return max(p.Tries, freeTries)
	case r.Cause == Crashed:
		return 1 // the next call should run alone
	default:
		return p.Tries
	}
}

// chooseDelay picks the wait after the i-th attempt (from 0) from the backoff schedule. If that attempt's own
// delay is shorter than atLeast, it picks the shortest that is long enough, or else the longest. Further rounds
// cover the rest of the wait.
func chooseDelay(ladder []time.Duration, i int, atLeast time.Duration) time.Duration {
	own := ladder[min(i, len(ladder)-1)]
	if own >= atLeast {
		return own
	}
	best, longest := time.Duration(0), own
	for _, rung := range ladder {
		longest = max(longest, rung)
		if rung >= atLeast && (best == 0 || rung < best) {
			best = rung
		}
	}
	return cmp.Or(best, longest)
}
