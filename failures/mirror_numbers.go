package failures

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/base/statedir"
)

// A person or a script may give a number that an earlier temporary copy has shown, and a discard on a copy cannot be
// undone. So a [Mirror] takes its numbers from a counter that outlasts it. Other mirrors may use that counter at the
// same time, as during a reload of serve, so the numbers of one mirror can have gaps.

const (
	// In the lasting store of a server, the last numbers that its mirrors have taken.
	counterCopiedMessages = "copied_messages"
	counterCopiedPlans    = "copied_plans"

	// In the store of a mirror, how many numbers below counterArrived belong to other mirrors.
	counterSkipped = "skipped"

	// numbersCounter is the counter in [MirrorConfig].Folder, for a temporary mirror.
	numbersCounter = "last-message-number"
)

// reserveNumbers returns the first of n message numbers that no other mirror gets.
func (m *Mirror) reserveNumbers(ctx context.Context, n int) (first int64, err error) {
	var last int64
	switch {
	case n == 0:
		return 0, nil
	case m.Temporary():
		last, err = statedir.Add(m.folder, numbersCounter, int64(n))
	default:
		last, err = addToCounter(ctx, m.store.db.lasting(), counterCopiedMessages, int64(n))
	}
	return last - int64(n) + 1, err
}

func addToCounter(ctx context.Context, db database, counter string, n int64) (sum int64, err error) {
	err = db.write(ctx, "numbering copies", func(t *tx) error {
		sum = t.Counters[counter] + n
		t.SetCounter(counter, sum)
		return nil
	})
	return sum, err
}

// skipNumbersBelow makes first the number of the next message, unless the store has passed it.
func skipNumbersBelow(t *tx, first int64) {
	arrived := t.Counters[counterArrived]
	gap := first - 1 - arrived
	if gap <= 0 {
		return
	}
	if t.Counters[counterGrouped] == arrived { // spares grouping the walk through the gap
		t.SetCounter(counterGrouped, arrived+gap)
	}
	t.SetCounter(counterArrived, arrived+gap)
	t.SetCounter(counterSkipped, t.Counters[counterSkipped]+gap)
}

// reservePlanID returns the id for a new plan in the mirror of a server, and 0 in any other store.
func reservePlanID(ctx context.Context, db database) (int64, error) {
	if db.serverDB == nil {
		return 0, nil
	}
	return addToCounter(ctx, db.lasting(), counterCopiedPlans, 1)
}
