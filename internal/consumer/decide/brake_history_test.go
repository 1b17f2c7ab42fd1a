package decide

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

func TestTheBrakeRemembersADayWithoutAllocating(t *testing.T) {
	b, now := NewBrake(brake.Config{Share: 0.5}.WithDefaults(), condition.New(condition.Config{})), time.Unix(1_700_000_000, 0)
	pass := func(d time.Duration, fate broker.Fate) {
		for end := now.Add(d); now.Before(end); now = now.Add(5 * time.Second) {
			b.count(&Policy{}, &Facts{}, Decision{Fate: fate}, "", now)
			b.count(&Policy{}, &Facts{}, Decision{Fate: fate}, "", now)
		}
	}
	if n := testing.AllocsPerRun(12, func() { pass(2*time.Hour, broker.FateDone) }); n != 0 || cap(b.history.buckets) != maxHistoryBuckets {
		t.Errorf("%v allocations, room for %d periods", n, cap(b.history.buckets))
	}
	deploy := now
	pass(3*time.Hour, broker.FateDelay)
	if b.history.healthySince(deploy, 0.9) || !b.history.healthySince(deploy.Add(-4*time.Hour), 0.5) {
		t.Error("the times before and after the deploy are mixed up")
	}
}
