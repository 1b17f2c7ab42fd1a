package holdfast

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// defaultInput is a fresh delivery on a broker that can do everything.
func defaultInput(change ...func(*decisionInput)) decisionInput {
	f := decisionInput{attempt: 1, try: 1, canDelay: true, canHold: true, canStamp: true}
	for _, c := range change {
		c(&f)
	}
	return f
}

func testPolicy(change ...func(*Policy)) Policy {
	p := Policy{Ladder: []time.Duration{time.Second, 10 * time.Second, 30 * time.Second}, Laps: 2, Crashes: 3}
	for _, c := range change {
		c(&p)
	}
	return p.withDefaults()
}

func TestDecide(t *testing.T) {
	t.Parallel()
	retry, hold, park, await := handlerResult{kind: kindRetry}, handlerResult{kind: kindHold}, handlerResult{kind: kindPark}, handlerResult{kind: kindAwait}
	attempt := func(n int) func(*decisionInput) { return func(f *decisionInput) { f.attempt = n } }
	lap := func(n int) func(*decisionInput) { return func(f *decisionInput) { f.lap = n } }
	stopping := func(f *decisionInput) { f.stopping = true }
	oversize := func(f *decisionInput) { f.oversize = true }
	noHold := func(f *decisionInput) { f.canHold = false }
	noDelay := func(f *decisionInput) { f.canDelay = false }
	tries := func(p *Policy) { p.Tries = 2 }
	exhaustedHold := func(p *Policy) { p.HoldExhausted = true }
	noRetry := func(p *Policy) { p.Ladder = []time.Duration{} }

	tests := []struct {
		name   string
		policy Policy
		facts  decisionInput
		ruling handlerResult
		want   decision
	}{
		{"a plain error takes the first rung", testPolicy(), defaultInput(), handlerResult{}, decision{fate: broker.FateDelay, wait: time.Second, attempt: 2}},
		{"the second attempt takes the second rung", testPolicy(), defaultInput(attempt(2)), retry, decision{fate: broker.FateDelay, wait: 10 * time.Second, attempt: 3}},
		{"the last attempt parks", testPolicy(), defaultInput(attempt(4)), retry, decision{fate: broker.FatePark, reason: ReasonExhausted, attempt: 4}},
		{"an attempt beyond the ladder parks", testPolicy(), defaultInput(attempt(99)), retry, decision{fate: broker.FatePark, reason: ReasonExhausted, attempt: 99}},
		{"an empty ladder parks on the first delivery", testPolicy(noRetry), defaultInput(), retry, decision{fate: broker.FatePark, reason: ReasonExhausted, attempt: 1}},
		{"a try is left", testPolicy(tries), defaultInput(), retry, decision{run: true, wait: 100 * time.Millisecond, attempt: 1}},
		{"tries are spent", testPolicy(tries), defaultInput(func(f *decisionInput) { f.try = 2 }), retry, decision{fate: broker.FateDelay, wait: time.Second, attempt: 2}},
		{"a try would be sooner than asked", testPolicy(tries), defaultInput(), handlerResult{kind: kindRetry, after: time.Second}, decision{fate: broker.FateDelay, wait: time.Second, attempt: 2}},
		{"RetryAfter takes a rung that is long enough", testPolicy(), defaultInput(), handlerResult{kind: kindRetry, after: 5 * time.Second}, decision{fate: broker.FateDelay, wait: 10 * time.Second, attempt: 2}},
		{"RetryAfter beyond the ladder takes the longest rung", testPolicy(), defaultInput(), handlerResult{kind: kindRetry, after: time.Hour}, decision{fate: broker.FateDelay, wait: 30 * time.Second, attempt: 2}},
		{"exhausted may hold", testPolicy(exhaustedHold), defaultInput(attempt(4)), retry, decision{fate: broker.FateHold, wait: defaultHold, attempt: 4, lap: 1}},
		{"exhausted does not hold for ever", testPolicy(exhaustedHold), defaultInput(attempt(4), lap(2)), retry, decision{fate: broker.FatePark, reason: ReasonExhausted, attempt: 4, lap: 2}},
		{"exhausted parks where nothing can be held", testPolicy(exhaustedHold), defaultInput(attempt(4), noHold), retry, decision{fate: broker.FatePark, reason: ReasonExhausted, attempt: 4}},
		{"hold spends a lap and no attempt", testPolicy(), defaultInput(attempt(3)), hold, decision{fate: broker.FateHold, wait: defaultHold, attempt: 3, lap: 1}},
		{"hold works on the last attempt", testPolicy(), defaultInput(attempt(4)), hold, decision{fate: broker.FateHold, wait: defaultHold, attempt: 4, lap: 1}},
		{"spent laps park", testPolicy(), defaultInput(lap(2)), hold, decision{fate: broker.FatePark, reason: ReasonLapsExhausted, attempt: 1, lap: 2}},
		{"a lower cap does not invalidate laps", testPolicy(), defaultInput(lap(50)), hold, decision{fate: broker.FatePark, reason: ReasonLapsExhausted, attempt: 1, lap: 50}},
		{"no way back, no hold", testPolicy(), defaultInput(noHold), hold, decision{fate: broker.FatePark, reason: ReasonNoncanonicalRoute, attempt: 1}},
		{"park parks on the first attempt", testPolicy(tries), defaultInput(), park, decision{fate: broker.FatePark, reason: ReasonVerdict, attempt: 1}},
		{"malformed has its own reason", testPolicy(), defaultInput(), handlerResult{kind: kindPark, malformed: true}, decision{fate: broker.FatePark, reason: ReasonMalformed, attempt: 1}},
		{"discard discards", testPolicy(), defaultInput(), handlerResult{kind: kindDiscard}, decision{fate: broker.FateDiscard, attempt: 1}},
		{"a handler that returned starts with no crashes", testPolicy(), defaultInput(func(f *decisionInput) { f.crashes = 2 }), retry, decision{fate: broker.FateDelay, wait: time.Second, attempt: 2}},
		{"and so does one that holds", testPolicy(), defaultInput(func(f *decisionInput) { f.crashes = 2 }), hold, decision{fate: broker.FateHold, wait: defaultHold, attempt: 1, lap: 1}},
		{"a parked copy keeps the count", testPolicy(), defaultInput(func(f *decisionInput) { f.crashes = 2 }), park, decision{fate: broker.FatePark, reason: ReasonVerdict, attempt: 1, crashes: 2}},
		{"no room for a rung", testPolicy(), defaultInput(oversize), retry, decision{fate: broker.FatePark, reason: ReasonOversize, attempt: 1}},
		{"no room for a hold", testPolicy(), defaultInput(oversize), hold, decision{fate: broker.FatePark, reason: ReasonOversize, attempt: 1}},
		{"a broker without delays", testPolicy(), defaultInput(noDelay), retry, decision{fate: broker.FatePark, reason: ReasonExhausted, attempt: 1}},
		{"an outage spends a lap and no attempt", testPolicy(), defaultInput(attempt(4), func(f *decisionInput) { f.crashes = 2 }), await, decision{fate: broker.FateRelease, stamped: true, attempt: 4, lap: 1, crashes: 2}},
		{"the same outage spends one lap", testPolicy(), defaultInput(lap(2), func(f *decisionInput) { f.lapJustSpent = true }), await, decision{fate: broker.FateRelease, stamped: true, attempt: 1, lap: 2}},
		{"spent laps park in an outage, too", testPolicy(), defaultInput(lap(2)), await, decision{fate: broker.FatePark, reason: ReasonLapsExhausted, attempt: 1, lap: 2}},
		{"an outage is a hold where nothing can be stamped", testPolicy(), defaultInput(func(f *decisionInput) { f.canStamp = false }), await, decision{fate: broker.FateHold, wait: defaultHold, attempt: 1, lap: 1}},
		{"an outage that is over costs nothing", testPolicy(), defaultInput(), handlerResult{dependencyUp: true}, decision{run: true, wait: 100 * time.Millisecond, attempt: 1}},
		{"and a failure that is none an attempt", testPolicy(), defaultInput(func(f *decisionInput) { f.try = freeTries }), handlerResult{dependencyUp: true}, decision{fate: broker.FateDelay, wait: time.Second, attempt: 2}},
		{"a suspect is a retry that is charged a crash", testPolicy(tries), defaultInput(func(f *decisionInput) { f.crashes = 1 }), handlerResult{kind: kindSuspect}, decision{fate: broker.FateDelay, wait: time.Second, attempt: 2, crashes: 2}},
		{"cut off by the shutdown, nothing is spent", testPolicy(), defaultInput(attempt(4), stopping), retry, decision{fate: broker.FateRelease, attempt: 4}},
		{"cut off by the shutdown, no lap is spent", testPolicy(), defaultInput(stopping), hold, decision{fate: broker.FateRelease, attempt: 1}},
		{"a park is a park, also at the end", testPolicy(), defaultInput(stopping), park, decision{fate: broker.FatePark, reason: ReasonVerdict, attempt: 1}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := decide(tt.policy, tt.facts, tt.ruling); got != tt.want {
				t.Errorf("decide:\n got %+v\nwant %+v", got, tt.want)
			}
		})
	}
}

func TestAdmit(t *testing.T) {
	t.Parallel()
	crashes := func(n int) func(*decisionInput) { return func(f *decisionInput) { f.crashes = n } }
	counted := func(attempt, base int) func(*decisionInput) {
		return func(f *decisionInput) { f.attempt, f.baseAttempt, f.brokerCounts = attempt, base, true }
	}
	tests := []struct {
		name  string
		facts decisionInput
		want  decision
	}{
		{"a first delivery runs", defaultInput(), decision{run: true, attempt: 1}},
		{"a suspect runs below the bound", defaultInput(crashes(2)), decision{run: true, attempt: 1, crashes: 2}},
		{"the bound parks unrun", defaultInput(crashes(3)), decision{fate: broker.FatePark, reason: ReasonCrashLoop, attempt: 1, crashes: 3}},
		{"an unstamped crash is stamped first", defaultInput(crashes(1), func(f *decisionInput) { f.unstamped = true }), decision{fate: broker.FateRelease, stamped: true, attempt: 1, crashes: 1}},
		{"an unstamped crash at the bound parks", defaultInput(crashes(3), func(f *decisionInput) { f.unstamped = true }), decision{fate: broker.FatePark, reason: ReasonCrashLoop, attempt: 1, crashes: 3}},
		{"one that could not be parked there is stamped, or the broker would drop it", defaultInput(crashes(4), func(f *decisionInput) { f.unstamped = true }), decision{fate: broker.FateRelease, stamped: true, attempt: 1, crashes: 4}},
		{"and its copy parks", defaultInput(crashes(4)), decision{fate: broker.FatePark, reason: ReasonCrashLoop, attempt: 1, crashes: 4}},
		{"the last attempt that a broker counts runs", defaultInput(counted(4, 1)), decision{run: true, attempt: 4}},
		{"deliveries beyond the budget run below the crash bound", defaultInput(counted(6, 1)), decision{run: true, attempt: 6}},
		{"and park unrun at it", defaultInput(counted(7, 1)), decision{fate: broker.FatePark, reason: ReasonCrashLoop, attempt: 7}},
		{"a stamp is no delivery that was lost", defaultInput(counted(1000, 1000)), decision{run: true, attempt: 1000}},
		{"lost deliveries of a stamped copy count", defaultInput(counted(1003, 1000)), decision{fate: broker.FatePark, reason: ReasonCrashLoop, attempt: 1003}},
		{"retries of a stamped copy do not", defaultInput(counted(5, 2)), decision{run: true, attempt: 5}},
		{"back too early waits on", defaultInput(func(f *decisionInput) { f.attempt = 2; f.remainingDelay = 5 * time.Second }), decision{fate: broker.FateDelay, wait: 10 * time.Second, attempt: 2}},
		{"back too early by more than the ladder", defaultInput(func(f *decisionInput) { f.attempt = 2; f.remainingDelay = time.Hour }), decision{fate: broker.FateDelay, wait: 30 * time.Second, attempt: 2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := admit(testPolicy(), tt.facts); got != tt.want {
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
	kinds := map[string]verdictKind{"retry": kindRetry, "hold": kindHold, "park": kindPark, "discard": kindDiscard, "await": kindAwait, "suspect": kindSuspect, "done": kindDone}
	f.Fuzz(func(t *testing.T, rungs, tries, laps, crashBound int8, attempt, try, lap, crashes int, early int64, kind string, after int64, bits uint8) {
		p := Policy{Tries: 1 + abs(tries)%maxTries, Laps: 1 + abs(laps)%maxLaps, Crashes: 1 + abs(crashBound)%maxCrashes, Ladder: []time.Duration{}}
		for i := range abs(rungs) % maxDelays {
			p.Ladder = append(p.Ladder, time.Duration(i+1)*time.Second)
		}
		if bits&1 != 0 {
			p.HoldExhausted = true
		}
		p = p.withDefaults()
		fa := decisionInput{
			attempt: max(attempt, 1), try: max(try, 1), lap: max(lap, 0), crashes: max(crashes, 0),
			unstamped: bits&2 != 0, oversize: bits&4 != 0, canDelay: bits&8 != 0, canHold: bits&16 != 0, canStamp: crashes%2 == 0, lapJustSpent: attempt%2 == 0 && lap > 0,
			remainingDelay: time.Duration(early), stopping: bits&32 != 0, outOfTime: lap%3 == 1, releaseCounts: lap%2 == 0, brokerCounts: bits&128 != 0, baseAttempt: max(lap%5, 1),
		}
		r := handlerResult{kind: kinds[kind], after: min(max(time.Duration(after), 0), maxHold), malformed: bits&64 != 0, dependencyUp: kind == "again"}
		checkAdmit(t, p, fa, admit(p, fa))
		d := decide(p, fa, r)
		checkDecide(t, p, fa, r, d)
		checkRequeue(t, fa, decideRequeue(fa))
		checkRequeue(t, fa, d.withhold(fa))
		checkFallback(t, fa, d)
	})
}

func abs(n int8) int { return max(int(n), -int(n)) }

func checkAdmit(t *testing.T, p Policy, f decisionInput, d decision) {
	t.Helper()
	if d.run != (d.fate == 0) {
		t.Fatalf("admit gave neither or both of a run and a fate: %+v", d)
	}
	ended := d.reason == ReasonCrashLoop || f.unstamped && f.crashes > p.Crashes && d.stamped
	if f.crashes >= p.Crashes && !ended {
		t.Fatalf("admit let a message run beyond the crash bound: %+v", d)
	}
	if f.brokerCounts && f.attempt >= max(f.baseAttempt, len(p.Ladder)+1)+p.Crashes && !ended {
		t.Fatalf("admit let a message run beyond the attempts that the broker counts: %+v", d)
	}
	if d.attempt != f.attempt || d.lap != f.lap {
		t.Fatalf("admit spent something: %+v from %+v", d, f)
	}
	checkPossible(t, p, f, d)
}

func checkDecide(t *testing.T, p Policy, f decisionInput, r handlerResult, d decision) {
	t.Helper()
	delayed, held, parked := d.fate == broker.FateDelay, d.fate == broker.FateHold || d.stamped && !f.stopping, d.fate == broker.FatePark
	forbid(t, "neither or both of a run and a fate", d, d.run != (d.fate == 0))
	forbid(t, "a try beyond the policy's", d, d.run && f.try >= r.tries(p))
	forbid(t, "a try that is too soon", d, d.run && (f.stopping || d.wait < r.after))
	forbid(t, "a failure called done, or a success called something else", d, (d.fate == broker.FateDone) != (r.kind == kindDone))
	forbid(t, "an attempt beyond the ladder", d, delayed && f.attempt > len(p.Ladder))
	forbid(t, "an attempt that is not counted", d, delayed && d.attempt != f.attempt+1)
	forbid(t, "a lap beyond the policy's", d, held && d.lap > p.Laps)
	forbid(t, "a hold that counts something else", d, held && (d.lap != nextLap(f, d) || d.attempt != f.attempt))
	forbid(t, "a park without a reason, or a reason without a park", d, parked != d.reason.Valid())
	forbid(t, "a discard of what nobody discards", d, (d.fate == broker.FateDiscard) != (r.kind == kindDiscard))
	forbid(t, "a shutdown that is charged", d, f.stopping && (delayed || held))
	forbid(t, "a crash charged to one that returned", d, !parked && d.crashes != 0 && !slices.Contains([]verdictKind{kindSuspect, kindAwait}, r.kind))
	checkPossible(t, p, f, d)
}

// checkRequeue checks what gives a message back that has not failed.
func checkRequeue(t *testing.T, f decisionInput, d decision) {
	t.Helper()
	forbid(t, "no release", d, d.fate != broker.FateRelease || d.run || d.reason != "")
	forbid(t, "a copy where none is needed, or none where the release is charged", d, d.stamped != (f.releaseCounts && f.canStamp))
	forbid(t, "crashes that nobody had", d, d.crashes > f.crashes+1)
}

// checkFallback checks that a settlement which can never be made leads to one that is kept
// in the end: a message that is parked, or one that goes back as it is.
func checkFallback(t *testing.T, f decisionInput, d decision) {
	t.Helper()
	for _, ran := range []bool{false, true} {
		last := d
		for range 3 {
			last = last.fallback(f, ran)
		}
		forbid(t, "no end", last, last.fate != broker.FatePark && (last.fate != broker.FateRelease || last.stamped || ran))
		forbid(t, "a release that comes again for ever", last, last.fate == broker.FateRelease && f.unstamped)
		forbid(t, "a park without a reason", last, last.fate == broker.FatePark && !last.reason.Valid())
	}
}

// nextLap is the lap after an outage or a hold.
func nextLap(f decisionInput, d decision) int {
	if f.lapJustSpent && d.stamped {
		return f.lap
	}
	return f.lap + 1
}

func forbid(t *testing.T, what string, d decision, wrong bool) {
	t.Helper()
	if wrong {
		t.Fatalf("decide gave %s: %+v", what, d)
	}
}

// checkPossible checks what no fate may ask of the broker.
func checkPossible(t *testing.T, p Policy, f decisionInput, d decision) {
	t.Helper()
	switch d.fate {
	case broker.FateDelay:
		if !f.canDelay || f.oversize {
			t.Fatalf("a delay that cannot be: %+v", d)
		}
		for _, rung := range p.Ladder {
			if rung == d.wait {
				return
			}
		}
		t.Fatalf("a delay of %v is no rung of %v", d.wait, p.Ladder)
	case broker.FateHold:
		if !f.canHold || f.oversize {
			t.Fatalf("a hold that cannot be: %+v", d)
		}
	}
}
