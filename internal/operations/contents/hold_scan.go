package contents

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// Messages wait in a hold queue until their consumer tries them again. On RabbitMQ, the consumer "sweeps" that queue:
// it takes a batch, returns the messages that are due, and puts copies of the others at the end.
//
// A sweep disturbs a scan. The depth leaves the batch out, and the scan stops after that many messages, before it
// reaches the copies. So a scan first waits for a sweep to end, and is repeated if one came between. A quorum queue
// shows a sweep, because it counts any client that has messages as a consumer.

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
		return h.inspectWhenIdle(ctx, queue, 0) // ask once, without waiting
	}
	return h.inspectWhenIdle(ctx, queue, sweepPolls)
}

// inspectWhenIdle polls the depth until no other client has messages, but repeats the request at most maxPolls times.
// It records for [Holds.WasBusy] whether the queue has stayed busy.
func (h *Holds) inspectWhenIdle(ctx context.Context, queue string, maxPolls int) (q readcost.Queue, busy bool, err error) {
	for polls := 0; ; polls++ {
		q, err = readcost.Inspect(ctx, h.Driver, queue)
		busy = err == nil && q.Consumers > 0 && h.Swept
		if !busy || polls == maxPolls || !wait.Sleep(ctx, sweepPoll) {
			h.updateMemory(queue, func(m *holdMemory) { m.wasBusy = busy })
			return q, busy, err
		}
	}
}

// WasBusy reports whether another client had messages of a hold queue when it was last inspected.
func (h *Holds) WasBusy(queue string) bool { return h.memoryOf(queue).wasBusy }

// Scan locks a hold queue, and calls scan with its depth. If a sweep has disturbed the scan, it calls scan again, up to
// maxHoldScans times in all. complete is false if the last scan may still have missed messages. scan must remove no
// message.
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
	before, busy, err := h.inspectWhenIdle(ctx, queue, sweepPolls)
	if err != nil {
		return false, err
	}
	for range maxHoldScans {
		result, err := scan(before)
		if err != nil || result.Done || !h.Swept { // Swept is false on a broker without sweeps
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
		// The scan has not seen the additional messages. They may be new, or copies from a sweep that did not show.
		hasGrown := after.Messages > before.Messages-result.Removed
		if !sawSweep && !hasGrown {
			return true, nil
		}
		before = after
		busy = stillBusy
	}
	return false, nil
}
