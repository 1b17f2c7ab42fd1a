package decide

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// Admit decides what becomes of a delivery before the handler sees it. Its action is [Run] or [Settle].
func Admit(p *Policy, f *Facts) Decision {
	switch {
	case f.Unstamped && f.Crashes > p.Crashes && !f.Unreadable:
		// A delivery that should have parked it has ended too. If that goes on, the broker's own limit would drop it.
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
	case needsNewCounter(p, f):
		return restartCounter(p, f)
	case f.RemainingDelay > 0 && canDelayAgain(p, f):
		// It came back from a delay queue that is shorter than what the handler asked
		// for. Another round spends nothing. It has not run since, so no crash was its own.
		return delay(f, nextRound(p, f), f.RemainingDelay)
	}
	return Decision{Action: Run, Attempt: f.Attempt, Lap: f.Lap, Crashes: f.Crashes}
}

func canDelayAgain(p *Policy, f *Facts) bool { return f.CanDelay && !f.Oversize && len(p.Ladder) > 0 }

// nextRound picks the delay for the rest of a wait. Turns are not rounded up, or they would come back together.
func nextRound(p *Policy, f *Facts) time.Duration {
	if f.hadTurn() {
		return condition.NextDelay(p.Ladder, f.RemainingDelay)
	}
	return chooseDelay(p.Ladder, 0, f.RemainingDelay)
}

// SuspectThreshold is the number of crashes that makes a suspect: two, or one if the policy's limit is lower than
// three.
func SuspectThreshold(p *Policy) int { return max(min(2, p.Crashes-1), 1) }
