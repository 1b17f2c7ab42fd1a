package decide

// The consumer settles most failed deliveries by publishing a copy, and acknowledging the original. The copy goes to a
// delay queue (a retry), to the hold queue, to the parked queue (for a person), or back to its own queue (a stamped
// release). Its headers carry three counts: attempts, holds, and crashes, which are deliveries that ended without a
// settlement. The functions here build such decisions.

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Action is what the consumer does next with a delivery. The set is closed.
type Action uint8

// The actions.
const (
	Settle       Action = iota // settle the delivery as Decision.Fate says
	Run                        // call the handler after the wait
	RunAlone                   // like Run, in a batch of its own
	WaitInPlace                // like Run, but the message counts as waiting inside the consumer for an outage to end
	Probe                      // run the health check that the handler has returned, and decide again with its answer
	ProbeInPlace               // like Probe, but first wait for the check to pass, and call the handler again if it does
)

// Decision is what the consumer does next with a delivery. If the action is [Settle], it also has the outcome (Fate),
// and the counts for the copy.
type Decision struct {
	Action Action
	Fate   broker.Fate
	Reason broker.Reason // why the message is parked, or held after its last attempt
	Wait   time.Duration // before the next call, or in the delay queue or the hold queue
	Rest   time.Duration // what is left to wait after Wait, in further delays or holds

	Attempt int
	Lap     int // the number of holds
	Crashes int

	Stamped   bool // of FateRelease: a copy keeps the counts
	Kept      bool // of FateDelay: the delivery stays open, and waits in the consumer
	IsTurn    bool // the service is at fault, so the wait spends nothing
	Timed     bool // of FateHold: it lasts Wait, not Policy.Hold
	Exhausted bool // of FateHold: the last attempt has failed, and the handler did not ask for the hold
	Poison    bool // of FatePark: the handler or the driver blames the message itself

	FailedAlone bool // see [broker.Settlement].FailedAlone
	OtherPlace  bool // see [Result].OtherPlace
	WaitTooLong bool // of FatePark: a busy service has asked for a wait beyond MaxWait and the whole backoff
}

// HeldForService reports whether d holds a message that has failed its last attempt, instead of parking it, because the
// service may be at fault.
func (d Decision) HeldForService() bool {
	return d.Fate == broker.FateHold && d.Reason == broker.ReasonExhausted
}

// WholeWait is the time until the message runs again.
func (d Decision) WholeWait() time.Duration { return d.Wait + d.Rest }

// InOneWait returns d for a message that waits in the consumer, and needs no delay queue.
func (d Decision) InOneWait() Decision {
	d.Wait = d.WholeWait()
	d.Rest = 0
	return d
}

// settleAs returns a settlement that leaves the attempt and the number of holds as they are. It resets the crashes,
// because a handler that returned has crashed nothing. A message still cannot crash without end, since each failure
// spends an attempt or a hold.
func settleAs(fate broker.Fate, f *Facts) Decision {
	return Decision{Fate: fate, Attempt: f.Attempt, Lap: f.Lap}
}

// delay returns a wait of length whole. A delay queue has one of the backoff's fixed delays, so the message first waits
// in that for first, and then in further ones for the rest. If first is longer than whole, it is the whole wait.
func delay(f *Facts, first, whole time.Duration) Decision {
	d := settleAs(broker.FateDelay, f)
	d.Wait = first
	d.Rest = max(whole-first, 0)
	return d
}

// Park moves a message to the parked queue. The copy keeps the count of crashes, for the person who reads it.
func Park(f *Facts, reason broker.Reason) Decision {
	d := settleAs(broker.FatePark, f)
	d.Reason = reason
	d.Crashes = f.Crashes
	return d
}

// GiveBack releases a message whose handler has returned. If the broker would count a plain release as a crash or an
// attempt, a copy takes its place where the broker allows one. But a copy goes to the end of the queue. So a message of
// a FIFO group or ordering key (InGroup) accepts that count to keep its position, until the broker's delivery limit is
// about to take it away.
func GiveBack(f *Facts) Decision {
	d := settleAs(broker.FateRelease, f)
	keepsPosition := f.InGroup && !f.isLastDelivery()
	d.Stamped = f.ReleaseCounts && f.CanStamp && !keepsPosition
	return d
}

// Requeue releases a message whose handler has not started, or has not returned. Unlike [GiveBack], it keeps the
// crashes.
func Requeue(f *Facts) Decision {
	d := GiveBack(f)
	d.Crashes = f.Crashes
	return d
}

// RequeueCounted is [Requeue] for a message that may be crashing the process, on a broker whose delivery count is the
// only evidence of that. A copy would reset the count, so it makes one only at the broker's delivery limit.
func RequeueCounted(f *Facts) Decision {
	d := Requeue(f)
	d.Stamped = d.Stamped && f.isLastDelivery()
	return d
}

// stamp releases the message as a copy with all its counts.
func stamp(f *Facts) Decision {
	d := Requeue(f)
	d.Stamped = true
	return d
}

// DiscardSecret turns the parking of a message with secrets into a discard. It keeps Reason, which observers are told.
func (d Decision) DiscardSecret(f *Facts) Decision {
	if d.Fate == broker.FatePark && f.Secret {
		d.Fate = broker.FateDiscard
	}
	return d
}

// Fallback picks another outcome when the broker can never carry out d, such as a reply to a forbidden address or a
// hold with no room for the copy. ran says that the handler ran and failed. Another attempt would not help, so the
// message is usually parked. A copy that the broker refuses for good is taken to be too large (ReasonOversize).
func (d Decision) Fallback(f *Facts, ran bool) Decision {
	// Where the broker's delivery count is the attempt, a copy that records no new hold just saves the message an
	// attempt.
	copyOnlySavesAttempt := d.Stamped && f.BrokerCounts && d.Lap == f.Lap
	switch {
	case d.Fate == broker.FatePark:
		return d // there is no other outcome, so the consumer keeps the message and tries to park it again
	case copyOnlySavesAttempt && !f.isLastDelivery():
		d.Stamped = false // a plain release will do
		return d
	case ran, f.Unstamped, d.Stamped && f.isLastDelivery():
		// A plain release will not do for these. A message that has failed would run again at once. An Unstamped one
		// has a crash that a copy must record before it may run, and so would come again for ever. And one on its last
		// delivery would be taken away by the broker.
		return Park(f, broker.ReasonOversize)
	case d.Stamped:
		d.Stamped = false // it goes back as it is
		return d
	default: // for example, the handler succeeded and its reply cannot be sent
		return Park(f, broker.ReasonVerdict)
	}
}
