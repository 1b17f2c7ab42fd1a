package decide

// A message that is held in its place blocks its key, so it should not wait out its hold once the service works again.
// But each call repeats what the handler does before it fails. So it runs early less and less often, unless there is a
// reason for hope: a new process, a recovered dependency, or the success of another held message.
//
// Under the default policy, a lone message runs about 25 times in its two hours.

import "time"

const (
	// earlyInterval is the least time between two early tries of a consumer, without such a reason.
	earlyInterval = 10 * time.Second

	// minOutageWait is the first wait of a message that is the consumer's only way to test a dependency: see IsDue.
	minOutageWait = 500 * time.Millisecond

	// The success of a held message begins a wave, in which the others run at once. It wakes firstWave of them, and
	// each further success wakes waveGrowth more. So a wave soon reaches all, or ends if they still fail.
	firstWave  = 64
	waveGrowth = 4
)

// EarlyRuns decides when the held messages of one consumer run before their holds are over. The caller offers it only
// those whose handlers have asked for no wait.
type EarlyRuns struct {
	recoveredAt time.Time
	triedAt     time.Time // the last single try

	succeededAt time.Time // the last success of a held message
	waveAt      time.Time // the first of those successes that have followed each other closely
	toWake      int
}

// Recover notes that the process has started, or that a dependency is back.
func (e *EarlyRuns) Recover(now time.Time) { e.recoveredAt, e.triedAt = now, time.Time{} }

// Succeed notes the success of a message that was held.
func (e *EarlyRuns) Succeed(now time.Time) {
	if now.Sub(e.succeededAt) > earlyInterval {
		e.waveAt, e.toWake = now, firstWave
	} else {
		e.toWake += waveGrowth
	}
	e.succeededAt = now
}

// EarlyTurn says which held messages run now: up to Count of those that are due, by the order of their last calls.
type EarlyTurn struct {
	Count  int
	IsWave bool // otherwise it is a single try, which must wait while an earlier one has yet to run

	now   time.Time
	rules EarlyRuns
}

// Next returns the present turn. If that runs any message, the caller then calls Ran.
func (e *EarlyRuns) Next(now time.Time) EarlyTurn {
	turn := EarlyTurn{Count: max(e.toWake, 1), IsWave: e.toWake > 0, now: now, rules: *e}
	e.toWake = 0
	return turn
}

// IsOnlyForOutages reports whether no other message can be due in this turn, which spares the caller a search.
func (t EarlyTurn) IsOnlyForOutages() bool {
	return !t.IsWave && t.now.Sub(t.rules.triedAt) < earlyInterval
}

// Ran notes that a turn has run a message.
func (e *EarlyRuns) Ran(turn EarlyTurn) {
	if e.recoveredAt.Equal(turn.rules.recoveredAt) { // otherwise the next try is due already
		e.triedAt = turn.now
	}
}

// IsDue reports whether a message may run in this turn. heldSince is when its holds began, as far as the consumer knows.
//
// isOutage says that its handler has reported a dependency as down, and that the consumer waits for this message's success.
// Without a strict order, the handler would then be called again within a second, so that a failover costs only seconds.
// Such a message therefore begins with short waits, and never has longer ones than earlyInterval.
func (t EarlyTurn) IsDue(heldSince, lastCall time.Time, isOutage bool) bool {
	e, waited, sinceTry := &t.rules, t.now.Sub(lastCall), t.now.Sub(t.rules.triedAt)
	switch {
	case t.IsWave: // one that fails again gets no second call from the successes of the others
		return lastCall.Before(e.waveAt)
	case isOutage:
		downFor := min(t.now.Sub(heldSince), t.now.Sub(e.succeededAt))
		return min(waited, sinceTry) >= min(max(downFor/3, minOutageWait), earlyInterval)
	case t.IsOnlyForOutages():
		return false
	case lastCall.Before(e.recoveredAt):
		return true
	case waited < earlyInterval:
		return false
	case lastCall.Before(e.succeededAt):
		return true
	}
	failingFor := min(lastCall.Sub(heldSince), lastCall.Sub(e.recoveredAt)) // a pool may still have dead connections after a recovery
	return waited >= failingFor/3*2
}
