package decide

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Action is what the consumer does next with a delivery. The set is closed.
type Action uint8

// The actions.
const (
	Settle       Action = iota // carry out the fate
	Run                        // call the handler after the wait
	RunAlone                   // the same, in a batch of its own
	WaitInPlace                // the same, as a message that waits for the service
	Probe                      // ask Result.Ready, and decide again with its answer
	ProbeInPlace               // the same, but first wait for it, and call the handler if the dependency comes back
)

// Decision is an action. That of [Settle] has a fate, and the counts that its copy carries.
type Decision struct {
	Action Action
	Fate   broker.Fate
	Reason broker.Reason
	Wait   time.Duration
	Rest   time.Duration // of FateDelay: what is left to wait after Wait

	Attempt int
	Lap     int
	Crashes int

	Stamped   bool // of FateRelease: a copy keeps the counts
	Kept      bool // of FateDelay: the delivery stays open, and waits in the consumer
	IsTurn    bool // it spends nothing. As FateHold, it lasts for Wait, and not for Policy.Hold
	Exhausted bool // of FateHold: it follows the last attempt, and no verdict
	Poison    bool // of FatePark: the handler or the driver blames the message itself
}

// HeldForService reports whether d holds an exhausted message because the service may be at fault.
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

// settleAs spends nothing. A handler that returned has crashed nothing, so the copy that goes back to work starts with no
// crashes. The sum stays bounded, since each round spends an attempt or a lap.
func settleAs(fate broker.Fate, f *Facts) Decision {
	return Decision{Fate: fate, Attempt: f.Attempt, Lap: f.Lap}
}

// delay waits for one delay of the schedule. Further rounds cover the rest of the whole wait.
func delay(f *Facts, first, whole time.Duration) Decision {
	d := settleAs(broker.FateDelay, f)
	d.Wait = first
	d.Rest = max(whole-first, 0)
	return d
}

// Park keeps the count of crashes, for whoever reads the copy.
func Park(f *Facts, reason broker.Reason) Decision {
	d := settleAs(broker.FatePark, f)
	d.Reason = reason
	d.Crashes = f.Crashes
	return d
}

// GiveBack returns a message whose handler has returned. If the broker would count a plain release, a copy carries the counts.
// A message of a group pays that count to keep its place, until the broker would take it away.
func GiveBack(f *Facts) Decision {
	d := settleAs(broker.FateRelease, f)
	d.Stamped = f.ReleaseCounts && f.CanStamp && (!f.InGroup || f.isLastDelivery())
	return d
}

// Requeue returns a message whose handler has not started, or has not returned.
func Requeue(f *Facts) Decision {
	d := GiveBack(f)
	d.Crashes = f.Crashes
	return d
}

// RequeueCounted is [Requeue] for a message that may be crashing the process, where only the broker's count shows that.
func RequeueCounted(f *Facts) Decision {
	d := Requeue(f)
	d.Stamped = d.Stamped && f.isLastDelivery()
	return d
}

// stamp returns the message as a copy with all its counts.
func stamp(f *Facts) Decision {
	d := Requeue(f)
	d.Stamped = true
	return d
}

// DiscardSecret discards a secret message that would be parked. The reason stays, for its event.
func (d Decision) DiscardSecret(f *Facts) Decision {
	if d.Fate == broker.FatePark && f.Secret {
		d.Fate = broker.FateDiscard
	}
	return d
}

// Fallback picks another fate when the broker can never carry out d, such as a reply to a forbidden address or a hold with
// no room for the copy. ran says that the handler failed. Another attempt would not help, so the message is parked.
func (d Decision) Fallback(f *Facts, ran bool) Decision {
	switch {
	case d.Fate == broker.FatePark:
		return d // it cannot be parked either, so keep it, as after a refused copy
	case d.Stamped && f.BrokerCounts && d.Lap == f.Lap && !f.isLastDelivery():
		d.Stamped = false // the copy would only have saved an attempt
		return d
	case ran, f.Unstamped, d.Stamped && f.isLastDelivery(): // without its stamp it would come again at once, for ever, and never run
		return Park(f, broker.ReasonOversize)
	case d.Stamped:
		d.Stamped = false // it goes back as it is
		return d
	default:
		return Park(f, broker.ReasonVerdict)
	}
}
