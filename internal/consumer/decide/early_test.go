package decide

import (
	"testing"
	"time"
)

func TestEarlyRuns(t *testing.T) {
	began := time.Now()
	at := func(seconds int) time.Time { return began.Add(time.Duration(seconds) * time.Second) }
	for name, c := range map[string]struct {
		before         func(*EarlyRuns)
		lastCall, now  int // in seconds since the message was first held
		isOutage, want bool
	}{
		"within ten seconds":                 {now: 9},
		"after ten seconds":                  {now: 10, want: true},
		"long held, and lately tried":        {lastCall: 600, now: 999},
		"long held, and long ago tried":      {lastCall: 600, now: 1000, want: true},
		"a short outage":                     {isOutage: true, lastCall: 1, now: 2, want: true},
		"a long outage, and lately tried":    {isOutage: true, lastCall: 600, now: 609},
		"a long outage":                      {isOutage: true, lastCall: 600, now: 610, want: true},
		"after another's early try":          {before: func(e *EarlyRuns) { e.Ran(e.Next(at(995))) }, lastCall: 600, now: 1000},
		"after a recovery":                   {before: func(e *EarlyRuns) { e.Ran(e.Next(at(600))); e.Recover(at(601)) }, lastCall: 600, now: 601, want: true},
		"it has failed since a recovery":     {before: func(e *EarlyRuns) { e.Recover(at(599)) }, lastCall: 600, now: 610, want: true},
		"after another's success":            {before: func(e *EarlyRuns) { e.Succeed(at(601)) }, lastCall: 600, now: 601, want: true},
		"it has failed in this wave":         {before: func(e *EarlyRuns) { e.Succeed(at(599)); e.Succeed(at(601)) }, lastCall: 600, now: 601},
		"it has failed before the wave ends": {before: func(e *EarlyRuns) { e.Succeed(at(599)); e.Succeed(at(601)); e.Next(at(601)) }, lastCall: 600, now: 610, want: true},
		"it has failed since the wave":       {before: func(e *EarlyRuns) { e.Succeed(at(599)); e.Next(at(599)) }, lastCall: 600, now: 900},
	} {
		var e EarlyRuns
		if c.before != nil {
			c.before(&e)
		}
		if turn := e.Next(at(c.now)); turn.IsDue(began, at(c.lastCall), c.isOutage) != c.want {
			t.Errorf("%s: want %v of %+v", name, c.want, turn)
		}
	}
}

func TestEarlyRuns_wake_more_only_while_the_woken_succeed(t *testing.T) {
	var e EarlyRuns
	now := time.Now()
	for successes, want := 1, firstWave; want < 100_000; successes, want = want, want*waveGrowth {
		for range successes {
			e.Succeed(now)
		}
		if turn := e.Next(now); turn.Count != want {
			t.Fatalf("%d successes wake %d, want %d", successes, turn.Count, want)
		}
	}
	if turn := e.Next(now); turn.IsWave {
		t.Errorf("without a success it wakes %d", turn.Count)
	}
}
