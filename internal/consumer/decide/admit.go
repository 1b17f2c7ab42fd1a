package decide

// Some deliveries must not reach the handler. A crash is a delivery that ended without a settlement, as when the
// process dies. A message with too many is parked: it moves to a queue for a person. If the broker would not keep the
// count, the consumer stamps the message: it replaces it with a copy whose headers have the count.

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// Admit decides what becomes of a delivery before the handler sees it. Its action is [Run] or [Settle].
func Admit(p *Policy, f *Facts) Decision {
	switch {
	case f.MustPark:
		d := Park(f, broker.ReasonLapsExhausted)
		d.Poison = true // no call has failed, so it says nothing about the service
		return d
	case f.Unstamped && f.Crashes > p.Crashes && !f.Unreadable:
		// Even the delivery that should have parked it has crashed. If that went on, the broker's delivery limit would
		// drop the message, so replace it with a copy first.
		return stamp(f)
	case f.Crashes >= p.Crashes, f.Unsettled(p) >= p.Crashes:
		return Park(f, broker.ReasonCrashLoop)
	case f.Unreadable:
		d := Park(f, broker.ReasonMalformed)
		d.Poison = true
		return d
	case f.Unstamped:
		// The crash count must be durable before the message can cause another crash.
		return stamp(f)
	case needsNewCounter(p, f): // it is about to reach the broker's delivery limit
		return restartCounter(p, f)
	}
	if d, waits := waitOn(p, f); waits {
		return d
	}
	return Decision{Action: Run, Attempt: f.Attempt, Lap: f.Lap, Crashes: f.Crashes}
}

// nextRound picks the next delay of the backoff for the rest of a wait. A retry is rounded up to a whole delay. A turn,
// which is a time booked for a message that a busy service has refused, is not: such messages would come back together.
func nextRound(p *Policy, f *Facts) time.Duration {
	if f.hadTurn() {
		return condition.NextDelay(p.Ladder, f.RemainingDelay)
	}
	return chooseDelay(p.Ladder, 0, f.RemainingDelay)
}

// SuspectThreshold is the number of crashes from which a message is suspected of causing them, and runs alone. It is
// two, or one if the policy allows fewer than three.
func SuspectThreshold(p *Policy) int { return max(min(2, p.Crashes-1), 1) }
