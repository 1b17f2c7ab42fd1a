package decide

import (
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
