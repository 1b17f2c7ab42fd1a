package decide

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

const defaultHold = 10 * time.Minute

// nextOfNewConsumer decides for a consumer that has seen one success, and nothing else.
func nextOfNewConsumer(p *Policy, f *Facts, r Result) Decision {
	now := time.Unix(1_700_000_000, 0)
	service := condition.New(condition.Config{Ladder: p.Ladder, Hold: p.Hold, Laps: p.Laps, Handlers: 1})
	service.Record(condition.Call{Outcome: condition.Succeeded}, now)
	return Next(p, f, &r, service, now)
}

// defaultInput is a fresh delivery on a broker that can do everything.
func defaultInput(change ...func(*Facts)) *Facts {
	f := Facts{Attempt: 1, Try: 1, CanDelay: true, CanHold: true, CanStamp: true}
	for _, c := range change {
		c(&f)
	}
	return &f
}

func testPolicy(change ...func(*Policy)) *Policy {
	p := Policy{Ladder: []time.Duration{time.Second, 10 * time.Second, 30 * time.Second}, Tries: 1, Hold: defaultHold, Laps: 2, Crashes: 3}
	for _, c := range change {
		c(&p)
	}
	return &p
}

func TestDecide(t *testing.T) {
	t.Parallel()
	retry, hold, park, await := Result{Cause: Failed}, Result{Cause: Held}, Result{Cause: Rejected}, Result{Cause: Awaited, Probe: DependencyDown}
	attempt := func(n int) func(*Facts) { return func(f *Facts) { f.Attempt = n } }
	lap := func(n int) func(*Facts) { return func(f *Facts) { f.Lap = n } }
	stopping := func(f *Facts) { f.Stopping = true }
	oversize := func(f *Facts) { f.Oversize = true }
	noHold := func(f *Facts) { f.CanHold = false }
	noDelay := func(f *Facts) { f.CanDelay = false }
	tries := func(p *Policy) { p.Tries = 2 }
	exhaustedHold := func(p *Policy) { p.HoldExhausted = true }
	noRetry := func(p *Policy) { p.Ladder = []time.Duration{} }

	tests := []struct {
		name   string
		policy *Policy
		facts  *Facts
		ruling Result
		want   Decision
	}{
		{"a plain error takes the first rung", testPolicy(), defaultInput(), Result{}, Decision{Fate: broker.FateDelay, Wait: time.Second, Attempt: 2}},
		{"the second attempt takes the second rung", testPolicy(), defaultInput(attempt(2)), retry, Decision{Fate: broker.FateDelay, Wait: 10 * time.Second, Attempt: 3}},
		{"the last attempt parks", testPolicy(), defaultInput(attempt(4)), retry, Decision{Fate: broker.FatePark, Reason: broker.ReasonExhausted, Attempt: 4}},
		{"an attempt beyond the ladder parks", testPolicy(), defaultInput(attempt(99)), retry, Decision{Fate: broker.FatePark, Reason: broker.ReasonExhausted, Attempt: 99}},
		{"an empty ladder parks on the first delivery", testPolicy(noRetry), defaultInput(), retry, Decision{Fate: broker.FatePark, Reason: broker.ReasonExhausted, Attempt: 1}},
		{"a try is left", testPolicy(tries), defaultInput(), retry, Decision{Action: Run, Wait: 100 * time.Millisecond, Attempt: 1}},
		{"tries are spent", testPolicy(tries), defaultInput(func(f *Facts) { f.Try = 2 }), retry, Decision{Fate: broker.FateDelay, Wait: time.Second, Attempt: 2}},
		{"a try would be sooner than asked", testPolicy(tries), defaultInput(), Result{Cause: Failed, After: time.Second}, Decision{Fate: broker.FateDelay, Wait: time.Second, Attempt: 2}},
		{"RetryAfter takes a rung that is long enough", testPolicy(), defaultInput(), Result{Cause: Failed, After: 5 * time.Second}, Decision{Fate: broker.FateDelay, Wait: 10 * time.Second, Attempt: 2}},
		{"RetryAfter beyond the ladder takes the longest rung", testPolicy(), defaultInput(), Result{Cause: Failed, After: time.Hour}, Decision{Fate: broker.FateDelay, Wait: 30 * time.Second, Rest: time.Hour - 30*time.Second, Attempt: 2}},
		{"exhausted may hold", testPolicy(exhaustedHold), defaultInput(attempt(4)), retry, Decision{Exhausted: true, Fate: broker.FateHold, Wait: defaultHold, Attempt: 4, Lap: 1}},
		{"exhausted does not hold for ever", testPolicy(exhaustedHold), defaultInput(attempt(4), lap(2)), retry, Decision{Fate: broker.FatePark, Reason: broker.ReasonExhausted, Attempt: 4, Lap: 2}},
		{"exhausted parks where nothing can be held", testPolicy(exhaustedHold), defaultInput(attempt(4), noHold), retry, Decision{Fate: broker.FatePark, Reason: broker.ReasonExhausted, Attempt: 4}},
		{"hold spends a lap and no attempt", testPolicy(), defaultInput(attempt(3)), hold, Decision{Fate: broker.FateHold, Wait: defaultHold, Attempt: 3, Lap: 1}},
		{"hold works on the last attempt", testPolicy(), defaultInput(attempt(4)), hold, Decision{Fate: broker.FateHold, Wait: defaultHold, Attempt: 4, Lap: 1}},
		{"spent laps park", testPolicy(), defaultInput(lap(2)), hold, Decision{Fate: broker.FatePark, Reason: broker.ReasonLapsExhausted, Attempt: 1, Lap: 2}},
		{"a lower cap does not invalidate laps", testPolicy(), defaultInput(lap(50)), hold, Decision{Fate: broker.FatePark, Reason: broker.ReasonLapsExhausted, Attempt: 1, Lap: 50}},
		{"no way back, no hold", testPolicy(), defaultInput(noHold), hold, Decision{Fate: broker.FatePark, Reason: broker.ReasonNoncanonicalRoute, Attempt: 1}},
		{"park parks on the first attempt", testPolicy(tries), defaultInput(), park, Decision{Poison: true, Fate: broker.FatePark, Reason: broker.ReasonVerdict, Attempt: 1}},
		{"malformed has its own reason", testPolicy(), defaultInput(), Result{Cause: Malformed}, Decision{Poison: true, Fate: broker.FatePark, Reason: broker.ReasonMalformed, Attempt: 1}},
		{"a wrong route blames no message", testPolicy(), defaultInput(), Result{Cause: Rejected, MayBeMisrouted: true}, Decision{Fate: broker.FatePark, Reason: broker.ReasonVerdict, Attempt: 1}},
		{"discard discards", testPolicy(), defaultInput(), Result{Cause: Unwanted}, Decision{Fate: broker.FateDiscard, Attempt: 1}},
		{"a handler that returned starts with no crashes", testPolicy(), defaultInput(func(f *Facts) { f.Crashes = 2 }), retry, Decision{Fate: broker.FateDelay, Wait: time.Second, Attempt: 2}},
		{"and so does one that holds", testPolicy(), defaultInput(func(f *Facts) { f.Crashes = 2 }), hold, Decision{Fate: broker.FateHold, Wait: defaultHold, Attempt: 1, Lap: 1}},
		{"a parked copy keeps the count", testPolicy(), defaultInput(func(f *Facts) { f.Crashes = 2 }), park, Decision{Poison: true, Fate: broker.FatePark, Reason: broker.ReasonVerdict, Attempt: 1, Crashes: 2}},
		{"no room for a rung", testPolicy(), defaultInput(oversize), retry, Decision{Fate: broker.FatePark, Reason: broker.ReasonOversize, Attempt: 1}},
		{"no room for a hold", testPolicy(), defaultInput(oversize), hold, Decision{Fate: broker.FatePark, Reason: broker.ReasonOversize, Attempt: 1}},
		{"a broker without delays", testPolicy(), defaultInput(noDelay), retry, Decision{Fate: broker.FatePark, Reason: broker.ReasonExhausted, Attempt: 1}},
		{"an outage spends a lap and no attempt", testPolicy(), defaultInput(attempt(4), func(f *Facts) { f.Crashes = 2 }), await, Decision{Fate: broker.FateRelease, Stamped: true, Attempt: 4, Lap: 1, Crashes: 2}},
		{"a message of a group keeps its place in an outage", testPolicy(), defaultInput(func(f *Facts) { f.InGroup = true }), await, Decision{Fate: broker.FateRelease, Attempt: 1}},
		{"the same outage spends one lap", testPolicy(), defaultInput(lap(2), func(f *Facts) { f.LapJustSpent = true }), await, Decision{Fate: broker.FateRelease, Stamped: true, Attempt: 1, Lap: 2}},
		{"spent laps park in an outage, too", testPolicy(), defaultInput(lap(2)), await, Decision{Fate: broker.FatePark, Reason: broker.ReasonLapsExhausted, Attempt: 1, Lap: 2}},
		{"an outage is a hold where nothing can be stamped", testPolicy(), defaultInput(func(f *Facts) { f.CanStamp = false }), await, Decision{Fate: broker.FateHold, Wait: defaultHold, Attempt: 1, Lap: 1}},
		{"an outage that is over costs nothing", testPolicy(), defaultInput(), Result{Probe: DependencyUp}, Decision{Action: Run, Wait: 100 * time.Millisecond, Attempt: 1}},
		{"and a failure that is none an attempt", testPolicy(), defaultInput(func(f *Facts) { f.Try = freeTries }), Result{Probe: DependencyUp}, Decision{Fate: broker.FateDelay, Wait: time.Second, Attempt: 2}},
		{"a suspect is a retry that is charged a crash", testPolicy(tries), defaultInput(func(f *Facts) { f.Crashes = 1 }), Result{Cause: Crashed}, Decision{Fate: broker.FateDelay, Wait: time.Second, Attempt: 2, Crashes: 2}},
		{"cut off by the shutdown, nothing is spent", testPolicy(), defaultInput(attempt(4), stopping), retry, Decision{Fate: broker.FateRelease, Attempt: 4}},
		{"cut off by the shutdown, no lap is spent", testPolicy(), defaultInput(stopping), hold, Decision{Fate: broker.FateRelease, Attempt: 1}},
		{"a park is a park, also at the end", testPolicy(), defaultInput(stopping), park, Decision{Poison: true, Fate: broker.FatePark, Reason: broker.ReasonVerdict, Attempt: 1}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := nextOfNewConsumer(tt.policy, tt.facts, tt.ruling); got != tt.want {
				t.Errorf("decide:\n got %+v\nwant %+v", got, tt.want)
			}
		})
	}
}

func TestAdmit(t *testing.T) {
	t.Parallel()
	crashes := func(n int) func(*Facts) { return func(f *Facts) { f.Crashes = n } }
	counted := func(attempt, base int) func(*Facts) {
		return func(f *Facts) { f.Attempt, f.BaseAttempt, f.BrokerCounts = attempt, base, true }
	}
	tests := []struct {
		name  string
		facts *Facts
		want  Decision
	}{
		{"a first delivery runs", defaultInput(), Decision{Action: Run, Attempt: 1}},
		{"a suspect runs below the bound", defaultInput(crashes(2)), Decision{Action: Run, Attempt: 1, Crashes: 2}},
		{"the bound parks unrun", defaultInput(crashes(3)), Decision{Fate: broker.FatePark, Reason: broker.ReasonCrashLoop, Attempt: 1, Crashes: 3}},
		{"an unstamped crash is stamped first", defaultInput(crashes(1), func(f *Facts) { f.Unstamped = true }), Decision{Fate: broker.FateRelease, Stamped: true, Attempt: 1, Crashes: 1}},
		{"an unstamped crash at the bound parks", defaultInput(crashes(3), func(f *Facts) { f.Unstamped = true }), Decision{Fate: broker.FatePark, Reason: broker.ReasonCrashLoop, Attempt: 1, Crashes: 3}},
		{"one that could not be parked there is stamped, or the broker would drop it", defaultInput(crashes(4), func(f *Facts) { f.Unstamped = true }), Decision{Fate: broker.FateRelease, Stamped: true, Attempt: 1, Crashes: 4}},
		{"and its copy parks", defaultInput(crashes(4)), Decision{Fate: broker.FatePark, Reason: broker.ReasonCrashLoop, Attempt: 1, Crashes: 4}},
		{"the last attempt that a broker counts runs", defaultInput(counted(4, 1)), Decision{Action: Run, Attempt: 4}},
		{"deliveries beyond the budget run below the crash bound", defaultInput(counted(6, 1)), Decision{Action: Run, Attempt: 6}},
		{"and park unrun at it", defaultInput(counted(7, 1)), Decision{Fate: broker.FatePark, Reason: broker.ReasonCrashLoop, Attempt: 7}},
		{"a stamp is no delivery that was lost", defaultInput(counted(1000, 1000)), Decision{Action: Run, Attempt: 1000}},
		{"lost deliveries of a stamped copy count", defaultInput(counted(1003, 1000)), Decision{Fate: broker.FatePark, Reason: broker.ReasonCrashLoop, Attempt: 1003}},
		{"retries of a stamped copy do not", defaultInput(counted(5, 2)), Decision{Action: Run, Attempt: 5}},
		{"back too early waits on", defaultInput(func(f *Facts) { f.Attempt = 2; f.RemainingDelay = 5 * time.Second }), Decision{Fate: broker.FateDelay, Wait: 10 * time.Second, Attempt: 2}},
		{"back too early by more than the ladder", defaultInput(func(f *Facts) { f.Attempt = 2; f.RemainingDelay = time.Hour }), Decision{Fate: broker.FateDelay, Wait: 30 * time.Second, Rest: time.Hour - 30*time.Second, Attempt: 2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := Admit(testPolicy(), tt.facts); got != tt.want {
				t.Errorf("admit:\n got %+v\nwant %+v", got, tt.want)
			}
		})
	}
}

// FuzzDecide proves for any facts that there is a fate, and that the policy
// allows it.
func FuzzDecide(f *testing.F) {
	f.Add(int8(3), int8(1), int8(2), int8(5), 1, 1, 0, 0, int64(0), "retry", int64(0), uint8(0xff))
	f.Add(int8(0), int8(9), int8(1), int8(1), 7, 2, 3, 4, int64(1e9), "hold", int64(5e9), uint8(0))
	f.Add(int8(1), int8(2), int8(1), int8(1), 1, 1, 1, 1, int64(-1), "park", int64(-5), uint8(0x55))
	f.Add(int8(1), int8(2), int8(1), int8(1), 1, 1, 1, 1, int64(-1), "await", int64(-5), uint8(0x18))
	kinds := map[string]Cause{"retry": Failed, "hold": Held, "park": Rejected, "discard": Unwanted, "await": Awaited, "suspect": Crashed, "done": Done}
	f.Fuzz(func(t *testing.T, rungs, tries, laps, crashBound int8, attempt, try, lap, crashes int, early int64, kind string, after int64, bits uint8) {
		p := &Policy{Hold: defaultHold, Tries: 1 + abs(tries)%10, Laps: 1 + abs(laps)%100, Crashes: 1 + abs(crashBound)%100, Ladder: []time.Duration{}}
		for i := range abs(rungs) % 32 {
			p.Ladder = append(p.Ladder, time.Duration(i+1)*time.Second)
		}
		if bits&1 != 0 {
			p.HoldExhausted = true
		}
		fa := &Facts{
			Attempt: max(attempt, 1), Try: max(try, 1), Lap: max(lap, 0), Crashes: max(crashes, 0),
			Unstamped: bits&2 != 0, Oversize: bits&4 != 0, CanDelay: bits&8 != 0, CanHold: bits&16 != 0, CanStamp: crashes%2 == 0, LapJustSpent: attempt%2 == 0 && lap > 0,
			RemainingDelay: time.Duration(early), Stopping: bits&32 != 0, OutOfTime: lap%3 == 1, ReleaseCounts: lap%2 == 0, BrokerCounts: bits&128 != 0, BaseAttempt: max(lap%5, 1),
		}
		r := Result{Cause: kinds[kind], After: min(max(time.Duration(after), 0), MaxWait), Probe: DependencyDown}
		if r.Cause == Rejected && bits&64 != 0 {
			r.Cause = Malformed
		}
		if kind == "again" {
			r.Probe = DependencyUp
		}
		checkAdmit(t, p, fa, Admit(p, fa))
		d := nextOfNewConsumer(p, fa, r)
		checkDecide(t, p, fa, r, d)
		checkRequeue(t, fa, Requeue(fa))
		checkRequeue(t, fa, withhold(fa, d))
		checkFallback(t, fa, d)
	})
}

func abs(n int8) int { return max(int(n), -int(n)) }

func checkAdmit(t *testing.T, p *Policy, f *Facts, d Decision) {
	t.Helper()
	if (d.Action == Run) != (d.Fate == 0) {
		t.Fatalf("admit gave neither or both of a run and a fate: %+v", d)
	}
	ended := d.Reason == broker.ReasonCrashLoop || f.Unstamped && f.Crashes > p.Crashes && d.Stamped
	if f.Crashes >= p.Crashes && !ended {
		t.Fatalf("admit let a message run beyond the crash bound: %+v", d)
	}
	if f.BrokerCounts && f.Attempt >= max(f.BaseAttempt, len(p.Ladder)+1)+p.Crashes && !ended {
		t.Fatalf("admit let a message run beyond the attempts that the broker counts: %+v", d)
	}
	if d.Attempt != f.Attempt || d.Lap != f.Lap {
		t.Fatalf("admit spent something: %+v from %+v", d, f)
	}
	checkPossible(t, p, f, d)
}

func checkDecide(t *testing.T, p *Policy, f *Facts, r Result, d Decision) {
	t.Helper()
	delayed, held, parked := d.Fate == broker.FateDelay, d.Fate == broker.FateHold || d.Stamped && !f.Stopping, d.Fate == broker.FatePark
	forbid(t, "neither or both of a run and a fate", d, (d.Action == Run) != (d.Fate == 0))
	forbid(t, "a try beyond the policy's", d, d.Action == Run && f.Try >= tries(p, &r))
	forbid(t, "a try that is too soon", d, d.Action == Run && (f.Stopping || d.Wait < r.After))
	forbid(t, "a failure called done, or a success called something else", d, (d.Fate == broker.FateDone) != (r.Cause == Done))
	forbid(t, "an attempt beyond the ladder", d, delayed && f.Attempt > len(p.Ladder))
	forbid(t, "an attempt that is not counted", d, delayed && d.Attempt != f.Attempt+1)
	forbid(t, "a lap beyond the policy's", d, held && d.Lap > p.Laps)
	forbid(t, "a hold that counts something else", d, held && (d.Lap != nextLap(f, d) || d.Attempt != f.Attempt))
	forbid(t, "a park without a reason, or a reason without a park", d, parked != d.Reason.Valid())
	forbid(t, "a discard of what nobody discards", d, (d.Fate == broker.FateDiscard) != (r.Cause == Unwanted))
	forbid(t, "a shutdown that is charged", d, f.Stopping && (delayed || held))
	forbid(t, "a crash charged to one that returned", d, !parked && d.Crashes != 0 && !slices.Contains([]Cause{Crashed, Awaited}, r.Cause))
	checkPossible(t, p, f, d)
}

// checkRequeue checks what gives a message back that has not failed.
func checkRequeue(t *testing.T, f *Facts, d Decision) {
	t.Helper()
	forbid(t, "no release", d, d.Fate != broker.FateRelease || d.Action == Run || d.Reason != "")
	forbid(t, "a copy where none is needed, or none where the release is charged", d, d.Stamped != (f.ReleaseCounts && f.CanStamp))
	forbid(t, "crashes that nobody had", d, d.Crashes > f.Crashes+1)
}

// checkFallback checks that a settlement which can never be made leads to one that is kept
// in the end: a message that is parked, or one that goes back as it is.
func checkFallback(t *testing.T, f *Facts, d Decision) {
	t.Helper()
	for _, ran := range []bool{false, true} {
		last := d
		for range 3 {
			last = last.Fallback(f, ran)
		}
		forbid(t, "no end", last, last.Fate != broker.FatePark && (last.Fate != broker.FateRelease || last.Stamped || ran))
		forbid(t, "a release that comes again for ever", last, last.Fate == broker.FateRelease && f.Unstamped)
		forbid(t, "a park without a reason", last, last.Fate == broker.FatePark && !last.Reason.Valid())
	}
}

// nextLap is the lap after an outage or a hold.
func nextLap(f *Facts, d Decision) int {
	if f.LapJustSpent && d.Stamped {
		return f.Lap
	}
	return f.Lap + 1
}

func forbid(t *testing.T, what string, d Decision, wrong bool) {
	t.Helper()
	if wrong {
		t.Fatalf("decide gave %s: %+v", what, d)
	}
}

// checkPossible checks what no fate may ask of the broker.
func checkPossible(t *testing.T, p *Policy, f *Facts, d Decision) {
	t.Helper()
	switch d.Fate {
	case broker.FateDelay:
		if !f.CanDelay || f.Oversize {
			t.Fatalf("a delay that cannot be: %+v", d)
		}
		for _, rung := range p.Ladder {
			if rung == d.Wait {
				return
			}
		}
		t.Fatalf("a delay of %v is no rung of %v", d.Wait, p.Ladder)
	case broker.FateHold:
		if !f.CanHold || f.Oversize {
			t.Fatalf("a hold that cannot be: %+v", d)
		}
	}
}
