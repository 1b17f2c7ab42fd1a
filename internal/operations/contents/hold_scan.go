package contents

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// On RabbitMQ a consumer sweeps its hold: it takes a batch, and puts copies at the end. A depth leaves that batch out,
// and a scan of so many messages ends before the copies. A quorum queue counts whoever has messages as a consumer.
const (
	maxHoldScans = 3
	sweepPolls   = 40
	sweepPoll    = 50 * time.Millisecond
)

// HoldScan is the result of one scan of a hold.
type HoldScan struct {
	Gone    int  // were counted, but not delivered
	Removed int  // by the scan
	Done    bool // it needs no other messages
}

// Inspect waits for the end of a sweep, unless it did so in vain the last time. busy says that somebody still has messages,
// which the depth leaves out.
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

// WasBusy reports whether somebody had messages of a hold when it was last inspected.
func (h *Holds) WasBusy(queue string) bool { return h.recall(queue).wasBusy }

// Scan locks a hold, and repeats scan until no sweep has disturbed it, but only a few times. scan must remove no message.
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
		if err != nil || busy && stillBusy {
			return false, err
		}
		if !busy && result.Gone == 0 && !stillBusy && after.Messages <= before.Messages-result.Removed {
			return true, nil
		}
		before = after
		busy = stillBusy
	}
	return false, nil
}
