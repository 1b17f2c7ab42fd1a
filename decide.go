package holdfast

// This is the only place where a fate is chosen: before the handler runs (admit, requeuePending),
// after it (decide), and when the brake, the broker or the rule for secrets objects (withhold, fallback, discardSecret).

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// decisionInput is everything that a fate depends on besides the policy and the
// verdict.
type decisionInput struct {
	attempt int // this delivery's, from 1
	try     int // of this attempt, from 1; 0 before the handler ran
	lap     int // holds so far
	crashes int // deliveries that ended without a settlement

	brokerCounts   bool          // the broker's own counter is the attempt
	baseAttempt    int           // the attempt that this copy began with, if brokerCounts
	unstamped      bool          // the last crash is not yet stamped, that is, written into a copy's headers
	oversize       bool          // the headers are too large for a delayed or held copy
	unreadable     bool          // the client could not read the message
	canDelay       bool          // the broker can delay
	canHold        bool          // the message could be returned to its source
	canStamp       bool          // a copy could be put back on its source
	canKeep        bool          // a retry for which no copy fits may wait in the consumer
	releaseCounts  bool          // the broker would count a plain release as a crash
	remainingDelay time.Duration // what is left of the delay that the handler asked for
	refusedSince   time.Time     // when it got its first turn, or zero
	request        bool          // a caller waits
	lapJustSpent   bool          // it spent a lap a moment ago, so this is the same outage
	outOfTime      bool          // the broker leaves no time for another try
	stopping       bool          // the grace period is over: the failure proves nothing
}

// newDecisionInput returns the facts before the handler runs.
func newDecisionInput(m *Message, known broker.Facts, caps broker.Capabilities) decisionInput {
	f := decisionInput{
		attempt: max(m.Attempt, 1), lap: m.Lap, crashes: known.Crashes,
		brokerCounts: caps.Attempts, baseAttempt: 1,
		unstamped: known.Unstamped && caps.Stamp, oversize: known.Oversize, unreadable: known.Unreadable != nil,
		canDelay: caps.Delay, canHold: caps.Hold, canStamp: caps.Stamp, releaseCounts: !caps.FreeRelease && !caps.Attempts,
	}
	if c := known.Capture; c != nil {
		f.baseAttempt, f.remainingDelay = c.Attempt, c.WaitLeft()
		f.refusedSince = c.RefusedSince
		ago := time.Since(c.FailedAt)
		f.lapJustSpent = m.Lap > 0 && ago >= 0 && ago < sameOutageWindow
	}
	return f
}

// unsettled is a lower bound on the deliveries of this copy that ended without a settlement, on a broker that counts
// attempts. It counts those beyond the retry budget.
func (f decisionInput) unsettled(p Policy) int {
	retries := max(len(p.Ladder)+1-f.baseAttempt, 0)
	return max(f.attempt-f.baseAttempt-retries, 0)
}

// handlerResult is a handler's result after the policy's classifier has seen it. The zero value is an error without a verdict.
type handlerResult struct {
	kind      verdictKind
	after     time.Duration
	malformed bool
	hint      handlercall.Hint // of kindHold and kindRetry
	busy      bool             // the verdict is Busy
	turn      time.Duration    // if positive, the wait that the service's condition grants instead of the verdict

	ready        func(context.Context) error // of kindAwait
	failure      error                       // the error of an Await, used if the dependency is up
	dependencyUp bool                        // the dependency is up, so another try is free
}

// freeTries is the minimum number of tries in an attempt when the handler awaits a dependency that turns out to be up.
const freeTries = 3

func (r handlerResult) tries(p Policy) int {
	switch {
	case r.dependencyUp:
		return max(p.Tries, freeTries)
	case r.kind == kindSuspect:
		return 1 // the next call should run alone
	default:
		return p.Tries
	}
}

// decision is one fate and the counts that its copy carries.
type decision struct {
	fate    broker.Fate
	run     bool          // instead of a fate: call the handler (again)
	wait    time.Duration // before the next try, or the delay of FateDelay
	reason  broker.Reason
	attempt int
	lap     int
	crashes int
	stamped bool // FateRelease: a copy keeps the counts

	isTurn bool // it spends nothing. As FateHold, it lasts for wait, and not for Policy.Hold
}

// admit decides what becomes of a delivery before the handler sees it.
func admit(p Policy, f decisionInput) decision {
	d := decision{attempt: f.attempt, lap: f.lap, crashes: f.crashes}
	switch {
	case f.unstamped && f.crashes > p.Crashes && !f.unreadable:
		// A delivery that should have parked it has ended too. If that goes on, the broker's own limit would drop it.
		d.fate = broker.FateRelease
		d.stamped = true
	case f.crashes >= p.Crashes, f.brokerCounts && f.unsettled(p) >= p.Crashes:
		return d.park(f, broker.ReasonCrashLoop)
	case f.unreadable:
		return d.park(f, broker.ReasonMalformed)
	case f.unstamped:
		// The crash count must be durable before the message can cause another crash.
		d.fate = broker.FateRelease
		d.stamped = true
	case f.remainingDelay > 0 && f.canDelay && !f.oversize && len(p.Ladder) > 0:
		// It came back from a delay queue that is shorter than what the handler asked
		// for. Another round spends nothing. It has not run since, so no crash was its own.
		d.fate = broker.FateDelay
		d.wait = f.nextRound(p)
		d.crashes = 0
	default:
		d.run = true
	}
	return d
}

// nextRound picks the delay for the rest of a wait. Turns are not rounded up, or they would come back together.
func (f decisionInput) nextRound(p Policy) time.Duration {
	if f.refusedSince.IsZero() {
		return chooseDelay(p.Ladder, 0, f.remainingDelay)
	}
	return condition.NextDelay(p.Ladder, f.remainingDelay)
}

// decide decides what becomes of a delivery whose handler has returned.
//
// A handler that returned has crashed nothing, unless it says so. So the copy that goes back to work starts with no
// crashes. The sum stays bounded, since each round spends an attempt or a lap. A parked copy keeps the count, for whoever
// reads it.
func decide(p Policy, f decisionInput, r handlerResult) decision {
	d := decision{attempt: f.attempt, lap: f.lap}
	switch {
	case r.kind == kindDone:
		d.fate = broker.FateDone
		return d
	case r.kind == kindDiscard:
		d.fate = broker.FateDiscard
		return d
	case r.kind == kindPark && r.malformed:
		return d.park(f, broker.ReasonMalformed)
	case r.kind == kindPark:
		return d.park(f, broker.ReasonVerdict)
	case f.stopping:
		// The handler was cut off: its failure says nothing of the message.
		return d.release(f)
	case r.turn > 0:
		return d.turn(p, f, r.turn)
	case r.holds(p, f):
		return d.hold(p, f)
	case r.kind == kindAwait:
		return d.await(p, f)
	default:
		p.Tries = r.tries(p)
		d = d.retry(p, f, r.after)
		if r.kind == kindSuspect && d.fate == broker.FateDelay {
			d.crashes = f.crashes + 1
		}
		return d
	}
}

// holds reports whether the verdict means a hold. A refusal never uses up the last attempt, unless a caller waits.
func (r handlerResult) holds(p Policy, f decisionInput) bool {
	return r.kind == kindHold || r.busy && f.attempt > len(p.Ladder) && !f.request
}

// turn spends nothing. Where a redelivery would count as an attempt, it takes a copy in the hold queue.
func (d decision) turn(p Policy, f decisionInput, wait time.Duration) decision {
	d.isTurn = true
	if f.brokerCounts {
		d.fate = broker.FateHold
		d.wait = wait
		return d
	}
	d.fate = broker.FateDelay
	d.wait = condition.NextDelay(p.Ladder, wait)
	return d
}

func (d decision) retry(p Policy, f decisionInput, after time.Duration) decision {
	switch {
	case f.try < p.Tries && !f.outOfTime && after <= tryDelay(f.try):
		d.run = true
		d.wait = tryDelay(f.try)
		return d
	case f.attempt > len(p.Ladder):
		if p.HoldExhausted && f.canHold && !f.oversize && f.lap < p.Laps {
			return d.hold(p, f)
		}
		return d.park(f, broker.ReasonExhausted)
	case f.oversize && !f.canKeep:
		return d.park(f, broker.ReasonOversize)
	case !f.canDelay:
		return d.park(f, broker.ReasonExhausted)
	}
	d.fate = broker.FateDelay
	d.wait = chooseDelay(p.Ladder, f.attempt-1, after)
	d.attempt = f.attempt + 1
	return d
}

func (d decision) hold(p Policy, f decisionInput) decision {
	switch {
	case f.lap >= p.Laps:
		return d.park(f, broker.ReasonLapsExhausted)
	case !f.canHold:
		return d.park(f, broker.ReasonNoncanonicalRoute)
	case f.oversize:
		return d.park(f, broker.ReasonOversize)
	}
	d.fate = broker.FateHold
	d.wait = p.Hold
	d.lap = f.lap + 1
	return d
}

// await requeues a message while its consumer waits out an outage. Like a hold it spends a lap, since the message
// may have broken the dependency. It spends only one per outage, however many consumers get the message. The run
// proved nothing, so the message keeps its crashes.
func (d decision) await(p Policy, f decisionInput) decision {
	lap := f.lap + 1
	if f.lapJustSpent {
		lap = f.lap
	}
	if lap > p.Laps || !f.canStamp {
		return d.hold(p, f)
	}
	d.fate = broker.FateRelease
	d.stamped = true
	d.lap = lap
	d.crashes = f.crashes
	return d
}

// sameOutageWindow is how long [Await] counts no further lap after a message has spent one. Every consumer of the
// queue may get the message in that time.
const sameOutageWindow = time.Minute

func (d decision) park(f decisionInput, reason broker.Reason) decision {
	d.fate = broker.FatePark
	d.reason = reason
	d.crashes = f.crashes
	return d
}

// release gives the message back with the counts of d. If the broker would count a plain release as a crash, a copy
// carries the counts.
func (d decision) release(f decisionInput) decision {
	d.fate = broker.FateRelease
	d.run = false
	d.wait = 0
	d.reason = ""
	d.stamped = f.releaseCounts && f.canStamp
	return d
}

// decideRequeue decides for a message whose handler has not started.
func decideRequeue(f decisionInput) decision {
	return decision{attempt: f.attempt, lap: f.lap, crashes: f.crashes}.release(f)
}

// withhold decides for a message that would be parked while the brake is on.
func (d decision) withhold(f decisionInput) decision {
	if d.reason != broker.ReasonCrashLoop {
		d.crashes = 0 // the handler returned, so it crashed nothing
	}
	return d.release(f)
}

// discardSecret decides for a secret message that would be parked. The reason stays, for its event.
func (d decision) discardSecret() decision {
	d.fate = broker.FateDiscard
	return d
}

// fallback picks another fate when the broker can never carry out d, such as a reply to a forbidden address or a hold with
// no room for the copy. ran says that the handler failed. Another attempt would not help, so the message is parked.
func (d decision) fallback(f decisionInput, ran bool) decision {
	switch {
	case d.fate == broker.FatePark:
		return d // it cannot be parked either, so keep it, as after a refused copy
	case ran, f.unstamped: // without its stamp it would come again at once, for ever, and never run
		return decision{attempt: f.attempt, lap: f.lap}.park(f, broker.ReasonOversize)
	case d.stamped:
		d.stamped = false // it goes back as it is
		return d
	default:
		return decision{attempt: f.attempt, lap: f.lap}.park(f, broker.ReasonVerdict)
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

// tryDelay is the wait after the n-th try of an attempt, without its jitter.
func tryDelay(n int) time.Duration { return time.Duration(n) * 100 * time.Millisecond }
