package contents

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// On RabbitMQ, a consumer "sweeps" its hold queue for messages that are due: it takes a batch, and puts copies of the
// others at the end. That disturbs a scan. The depth leaves the batch out, and a scan of as many messages as the depth
// had ends before it reaches the copies. So a scan first waits for the sweep to end, and is repeated if one came
// between. A sweep of a quorum queue can be seen, because that counts whoever has messages as a consumer.

const (
	maxHoldScans = 3

	// To wait for the end of a sweep, the depth is polled sweepPolls times, at intervals of sweepPoll.
	sweepPolls = 40
	sweepPoll  = 50 * time.Millisecond
)

// HoldScan is the result of one scan of a hold queue.
type HoldScan struct {
	Gone    int  // how many messages the depth had, but the scan did not get
	Removed int  // how many the scan has removed
	Done    bool // the caller needs no more messages, so the scan is not repeated
}

// Inspect returns the depth of a hold queue. It first waits for a sweep to end, unless the queue was still busy at the
// last inspection. busy says that another client has messages, which the depth leaves out.
func (h *Holds) Inspect(ctx context.Context, queue string) (q readcost.Queue, busy bool, err error) {
	if h.WasBusy(queue) {
		return h.inspect(ctx, queue, 0)
	}
	return h.inspect(ctx, queue, sweepPolls)
}

func (h *Holds) inspect(ctx context.Context, queue string, maxPolls int) (q readcost.Queue, busy bool, err error) {
	for polls := 0; ; polls++ {
		q, err = readcost.Inspect(ctx, h.Driver, queue)
		busy = err == nil && q.Consumers > 0 && h.Swept
		if !busy || polls == maxPolls || !wait.Sleep(ctx, sweepPoll) {
			h.remember(queue, func(m *holdMemory) { m.wasBusy = busy })
			return q, busy, err
		}
	}
}

// WasBusy reports whether another client had messages of a hold queue when it was last inspected.
func (h *Holds) WasBusy(queue string) bool { return h.recall(queue).wasBusy }

// Scan locks a hold queue, and calls scan with its depth. It repeats that, up to maxHoldScans calls, until no sweep has
// disturbed the scan. complete is false if none was undisturbed. scan must remove no message.
func (h *Holds) Scan(ctx context.Context, queue string, scan func(readcost.Queue) (HoldScan, error)) (complete bool, err error) {
	unlock, err := h.Lock(ctx, queue)
	if err != nil {
		return false, err
	}
	defer unlock()
	return h.scanUndisturbed(ctx, queue, scan)
}

// Move is [Holds.Scan] for a scan that removes messages.
func (h *Holds) Move(ctx context.Context, queue string, scan func(readcost.Queue) (HoldScan, error)) (complete bool, err error) {
	unlock, err := h.LockToMove(ctx, queue)
	if err != nil {
		return false, err
	}
	defer unlock()
	return h.scanUndisturbed(ctx, queue, scan)
}

func (h *Holds) scanUndisturbed(ctx context.Context, queue string, scan func(readcost.Queue) (HoldScan, error)) (complete bool, err error) {
	before, busy, err := h.inspect(ctx, queue, sweepPolls)
	if err != nil {
		return false, err
	}
	for range maxHoldScans {
		result, err := scan(before)
		if err != nil || result.Done || !h.Swept {
			return err == nil, err
		}
		after, stillBusy, err := h.Inspect(ctx, queue)
		if err != nil {
			return false, err
		}
		if busy && stillBusy { // another client keeps its messages, so a further scan would miss them too
			return false, nil
		}
		sawSweep := busy || stillBusy || result.Gone != 0
		hasGrown := after.Messages > before.Messages-result.Removed // a sweep may have put back what it had taken
		if !sawSweep && !hasGrown {
			return true, nil
		}
		before = after
		busy = stillBusy
	}
	return false, nil
}
