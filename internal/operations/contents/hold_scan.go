package contents

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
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

// Holds reads the holds of one broker, for one command or request. It may be used from several goroutines.
type Holds struct {
	Driver broker.Sifter
	Swept  bool // the broker is RabbitMQ

	busy sync.Map // by queue
}

// HoldsOf is for a caller that has only the driver, which must not be wrapped.
func HoldsOf(driver broker.Sifter) *Holds {
	sweeper, can := driver.(interface{ SweepsHolds() bool })
	return &Holds{Driver: driver, Swept: can && sweeper.SweepsHolds()}
}

// HoldScan is the result of one scan of a hold.
type HoldScan struct {
	Gone    int  // were counted, but not delivered
	Removed int  // by the scan
	Done    bool // it needs no other messages
}

// Inspect waits for the end of a sweep. busy says that somebody still has messages, which the depth leaves out.
func (h *Holds) Inspect(ctx context.Context, queue string) (q readcost.Queue, busy bool, err error) {
	waitedInVain := h.WasBusy(queue)
	for polls := 0; ; polls++ {
		q, err = readcost.Inspect(ctx, h.Driver, queue)
		busy = err == nil && q.Consumers > 0 && h.Swept
		if !busy || waitedInVain || polls == sweepPolls || !wait.Sleep(ctx, sweepPoll) {
			h.busy.Store(queue, busy)
			return q, busy, err
		}
	}
}

// WasBusy reports whether somebody had messages of a hold when it was last inspected.
func (h *Holds) WasBusy(queue string) bool {
	busy, _ := h.busy.Load(queue)
	return busy == true
}

// Scan repeats scan until no sweep has disturbed it, but only a few times.
func (h *Holds) Scan(ctx context.Context, queue string, scan func(readcost.Queue) (HoldScan, error)) (complete bool, err error) {
	before, busy, err := h.Inspect(ctx, queue)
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
