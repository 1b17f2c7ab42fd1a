package queuestate

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

func TestStep_tells_work_from_retries_on_a_shared_consumer(t *testing.T) {
	for name, c := range map[string]struct {
		source, back             int64 // acknowledgements
		waitedBefore, waitingNow int64
		failedAgain, deadLetters int64
		done, failed             int64
	}{
		"work by name":                             {back: 60, done: 60},
		"work by name and by subject":              {source: 10, back: 60, done: 70},
		"work by name beside a large hold":         {back: 60, waitedBefore: 1000, waitingNow: 1000, done: 60},
		"work by name of which a fifth is parked":  {back: 108, waitedBefore: 105, waitingNow: 105, failedAgain: 33, deadLetters: 12, done: 40, failed: 12},
		"work by name that all fails":              {back: 300, waitedBefore: 524, waitingNow: 584, failedAgain: 224, failed: 60},
		"work by subject that all fails":           {source: 60, back: 240, waitedBefore: 524, waitingNow: 584, failedAgain: 220, failed: 60},
		"retries that end between two polls":       {source: 60, back: 240, deadLetters: 60, failed: 60},
		"held messages that fail again":            {back: 50, waitedBefore: 50, waitingNow: 50, failedAgain: 50},
		"retries that succeed":                     {back: 50, waitedBefore: 50, done: 50},
		"retries that become due with no consumer": {waitedBefore: 50},
	} {
		t.Run(name, func(t *testing.T) {
			totals := func(source, back, waiting int64) flow.Sample {
				return flow.Sample{
					Finished: optional.Counted(source), DelayedOrHeld: waiting, FirstAttempts: true,
					Back: flow.BackTotals{Finished: optional.Counted(back), FailedAfter: func(uint64) int64 { return c.failedAgain }},
				}
			}
			last := baseline{Sample: totals(0, 0, c.waitedBefore)}
			got := last.stepTo(&baseline{Sample: totals(c.source, c.back, c.waitingNow), DeadLetters: c.deadLetters})
			if got.Done != c.done || got.Failed != c.failed {
				t.Errorf("%d done and %d failed, want %d and %d", got.Done, got.Failed, c.done, c.failed)
			}
		})
	}
}
