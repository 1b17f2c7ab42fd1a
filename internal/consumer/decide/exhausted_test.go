package decide

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

func TestExhausted_a_message_that_keeps_its_place(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_700_000_000, 0)
	first, last := now.Add(-2*time.Minute), now.Add(-30*time.Second)
	for name, tt := range map[string]struct {
		othersSucceeded time.Time
		lap             int
		isEarly         bool
		want            broker.Fate
		wantLap         int
	}{
		"is no sample":                          {want: broker.FateHold, wantLap: 1},
		"is held if others succeeded before it": {othersSucceeded: first.Add(-time.Second), want: broker.FateHold, wantLap: 1},
		"is judged from its first failure":      {othersSucceeded: first.Add(time.Second), want: broker.FatePark},
		"is parked after its last hold":         {lap: 2, want: broker.FatePark, wantLap: 2},
		"spends no hold in an early run":        {lap: 1, isEarly: true, want: broker.FateHold, wantLap: 1},
		"finishes its last hold":                {lap: 2, isEarly: true, want: broker.FateHold, wantLap: 2},
		"is judged in an early run too":         {othersSucceeded: last, lap: 1, isEarly: true, want: broker.FatePark, wantLap: 1},
	} {
		p := testPolicy(func(p *Policy) { p.ParkOnEvidence = true })
		service := condition.New(condition.Config{Ladder: p.Ladder, Hold: p.Hold, Laps: p.Laps, Handlers: 1})
		for range 32 {
			service.Record(condition.Call{Outcome: condition.Succeeded, First: true}, tt.othersSucceeded)
		}
		f := defaultInput(func(f *Facts) {
			f.KeepsPlace, f.Attempt, f.Lap, f.EarlyRun, f.FirstFailedAt, f.FailedAt = true, 4, tt.lap, tt.isEarly, first, last
		})
		if d := Next(p, f, &Result{Cause: Failed}, service, now); d.Fate != tt.want || d.Lap != tt.wantLap {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

func TestExhausted_a_new_process_goes_by_what_the_last_has_seen(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_700_000_000, 0)
	p := testPolicy(func(p *Policy) { p.ParkOnEvidence = true })
	fail := func(attempt int, failedAlone bool, others ...condition.Outcome) Decision {
		service := condition.New(condition.Config{Ladder: p.Ladder, Hold: p.Hold, Laps: p.Laps, Handlers: 1})
		for _, outcome := range others {
			service.Record(condition.Call{Outcome: outcome, First: true}, now)
		}
		f := defaultInput(func(f *Facts) {
			f.KeepsPlace, f.Attempt, f.FailedAlone, f.FirstFailedAt, f.FailedAt = true, attempt, failedAlone, now.Add(-time.Minute), now
		})
		return Next(p, f, &Result{Cause: Failed}, service, now)
	}
	if d := fail(2, false, slices.Repeat([]condition.Outcome{condition.Succeeded}, 32)...); !d.FailedAlone || !fail(3, true).FailedAlone {
		t.Errorf("the evidence is not passed on: %+v", d)
	}
	if d := fail(4, true, condition.Succeeded); d.Fate != broker.FatePark {
		t.Errorf("a bad message: %+v", d)
	}
	if d := fail(4, true, condition.Failed); d.Fate != broker.FateHold || d.FailedAlone {
		t.Errorf("in a bad deploy: %+v", d)
	}
}
