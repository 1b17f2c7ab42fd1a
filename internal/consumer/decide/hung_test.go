package decide

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestAHungCallWithAFailingCheck(t *testing.T) {
	failedAt := time.Unix(1_600_000_000, 0)
	requeued := Decision{Fate: broker.FateRelease, Stamped: true, Attempt: 4, Lap: 1}
	for name, c := range map[string]struct {
		change func(*Facts, *Result)
		want   Decision
	}{
		"it has hung before": {
			func(*Facts, *Result) {},
			Decision{Fate: broker.FatePark, Reason: broker.ReasonExhausted, Attempt: 4},
		},
		"it has attempts left": {
			func(f *Facts, _ *Result) { f.Attempt = 1 },
			Decision{Fate: broker.FateDelay, Wait: time.Second, Attempt: 2},
		},
		"it had another error":           {func(f *Facts, _ *Result) { f.NewError = true }, requeued},
		"it has no error on record":      {func(f *Facts, _ *Result) { f.HasLastError = false }, requeued},
		"it has hung in another replica": {func(_ *Facts, r *Result) { r.LastHealthy = failedAt.Add(-time.Second) }, requeued},
		"it cannot be requeued": {
			func(f *Facts, _ *Result) { f.NewError, f.CanStamp = true, false },
			Decision{Fate: broker.FateHold, Wait: defaultHold, Attempt: 4, Lap: 1},
		},
		"its laps are spent": {
			func(f *Facts, _ *Result) { f.NewError, f.Lap = true, 2 },
			Decision{Fate: broker.FatePark, Reason: broker.ReasonLapsExhausted, Attempt: 4, Lap: 2},
		},
	} {
		facts := defaultInput(func(f *Facts) { f.Attempt, f.FailedAt, f.HasLastError = 4, failedAt, true })
		result := Result{Cause: NoAnswer, Hung: true, Probe: DependencyDown, LastHealthy: failedAt.Add(time.Second)}
		c.change(facts, &result)
		if got := nextOfNewConsumer(testPolicy(), facts, result); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
