package condition

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var (
	start    = time.Unix(1_700_000_000, 0)
	defaults = Config{Ladder: []time.Duration{time.Second, 10 * time.Second, 30 * time.Second, 90 * time.Second}, Hold: 10 * time.Minute, Laps: 12, Handlers: 1}
)

func TestHalts_end_one_by_one(t *testing.T) {
	m := New(defaults)
	m.TripBrake("abc", start)
	m.Pause(start)
	m.ProbeFailed("refused", start)
	states := []State{m.State()}
	for _, end := range []func(){func() { m.ProbeSucceeded(start) }, func() { m.Resume() }, func() { m.ReleaseBrake() }} {
		end()
		states = append(states, m.State())
	}
	if !slices.Equal(states, []State{Outage, Paused, Braked, Well}) || m.Halts().Any() {
		t.Errorf("%v, and then %+v", states, m.Halts())
	}
}

func TestFailing_needs_several_keys_and_no_sign_of_life(t *testing.T) {
	for name, c := range map[string]struct {
		calls []Call
		want  State
	}{
		"one key":      {[]Call{{Outcome: Failed, Key: "a"}, {Outcome: Failed, Key: "a"}, {Outcome: TimedOut, Key: "a"}}, Well},
		"three keys":   {[]Call{{Outcome: Failed, Key: "a"}, {Outcome: Unavailable, Key: "b"}, {Outcome: Failed, Key: "c"}}, Failing},
		"two timeouts": {[]Call{{Outcome: TimedOut, Key: "a"}, {Outcome: TimedOut, Key: "b"}}, Failing},
		"a success":    {[]Call{{Outcome: Failed}, {Outcome: Failed}, {Outcome: Succeeded}, {Outcome: Failed}}, Well},
		"throttled":    {slices.Repeat([]Call{{Outcome: Throttled}}, 10), Busy},
	} {
		m := New(defaults)
		for _, call := range c.calls {
			m.Record(call, start)
		}
		m.Tick(Observation{}, start.Add(10*time.Second))
		if m.State() != c.want {
			t.Errorf("%s: %s", name, m.State())
		}
		later := start.Add(time.Hour)
		m.Tick(Observation{}, later)
		if m.State() != c.want {
			t.Errorf("%s: %s without a success", name, m.State())
		}
		m.Record(Call{Outcome: Succeeded}, later)
		m.Tick(Observation{}, later)
		if m.State() != Well {
			t.Errorf("%s: still %s", name, m.State())
		}
	}
}

func TestALongJobAfterATimeoutIsNoHang(t *testing.T) {
	m := New(defaults)
	m.Record(Call{Outcome: Succeeded, Took: 10 * time.Minute}, start)
	m.Record(Call{Outcome: TimedOut, Key: "a"}, start)
	m.Tick(Observation{RunningKey: "b", RunningFor: 12 * time.Minute}, start.Add(12*time.Minute))
	if m.State() != Well {
		t.Error(m.State())
	}
}

func TestTurns_leave_time_for_new_messages(t *testing.T) {
	m := New(defaults)
	bySecond := map[time.Duration]int{}
	for range 50 {
		m.Record(Call{Outcome: Throttled, Took: 200 * time.Millisecond}, start)
	}
	for range 2000 {
		wait, _ := m.Turn(Refusal{}, start)
		bySecond[wait]++
	}
	if most := slices.Max(slices.Collect(maps.Values(bySecond))); most > 4 {
		t.Errorf("%d turns in a second that has time for five calls", most)
	}
}

func TestTurns_follow_a_limit_from_its_first_second(t *testing.T) {
	const limit, backlog = 100, 3000
	m := New(defaults)
	for range limit {
		m.Record(Call{Outcome: Succeeded}, start)
	}
	var last time.Duration
	for range backlog {
		m.Record(Call{Outcome: Throttled}, start)
		wait, _ := m.Turn(Refusal{}, start)
		last = max(last, wait)
	}
	if last > backlog/limit*time.Second {
		t.Errorf("the last turn is after %v, when the service has long been idle", last)
	}
}

func TestGuesses_never_halt_and_turns_keep_their_bounds(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		upTo := func(d time.Duration) time.Duration { return 1 + time.Duration(random.Int64N(int64(d))) }
		cfg := Config{Ladder: []time.Duration{upTo(5 * time.Second), upTo(3 * time.Minute)}, Hold: upTo(time.Hour), Laps: 2, Handlers: 1}
		m := New(cfg)
		now := start
		for range 300 {
			now = now.Add(upTo(3 * time.Second))
			m.Record(Call{Outcome: Outcome(random.IntN(5)), Took: upTo(time.Second)}, now)
			m.Tick(Observation{}, now)
			r := Refusal{Age: upTo(3 * cfg.Hold), AtLeast: upTo(upTo(15 * time.Minute)), Exact: random.IntN(2) == 0}
			wait, ok := m.Turn(r, now)
			if m.Halts().Any() || ok && (wait < r.AtLeast || wait > max(cfg.Hold, r.AtLeast) || r.Age >= 2*cfg.Hold) {
				t.Fatalf("seed %d: %+v waits for %v in the state %s", seed, r, wait, m.State())
			}
		}
	}
}

func TestAServiceThatFailsOnMostMessagesIsNeverWell(t *testing.T) {
	m := New(defaults)
	for i := range 200 {
		now := start.Add(time.Duration(i) * time.Second)
		m.Record(Call{Outcome: []Outcome{Failed, Failed, Succeeded}[i%3], First: true}, now)
		m.Tick(Observation{}, now)
		if i > 30 && (m.State() != Failing || !m.HandoverDue(true, 0, now).IsZero()) {
			t.Fatalf("after %d calls it is %s; it should be failing, and keep its partitions", i, m.State())
		}
	}
}

// Replicas get deliveries in turn, so a wait of two delays would bring a lone message back to the one that refuses it.
func TestTurns_of_a_failing_replica_take_one_delay(t *testing.T) {
	m := New(defaults)
	m.failures.failing = true
	for age := time.Duration(0); age < 10*time.Minute; age += 10 * time.Second {
		if wait, _ := m.Turn(Refusal{Age: age}, start); !slices.Contains(defaults.Ladder, wait) {
			t.Errorf("after %v, it waits for %v", age, wait)
		}
	}
}
