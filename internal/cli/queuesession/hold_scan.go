package queuesession

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/queues"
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

func (f *Location) holdsAreSwept() bool { return f.Catalog != nil && f.Catalog.Topology != nil }

// inspectHold waits for the end of a sweep. busy says that somebody still has messages, which the depth leaves out.
func (f *Location) inspectHold(ctx context.Context, queue string) (q readcost.Queue, busy bool, err error) {
	read := f.readOf(queue)
	for polls := 0; ; polls++ {
		q, err = readcost.Inspect(ctx, f.Broker.Broker, queue)
		busy = err == nil && q.Consumers > 0 && f.holdsAreSwept()
		if !busy || read.busy || polls == sweepPolls || !wait.Sleep(ctx, sweepPoll) { // one wait in vain is enough
			read.busy = busy
			return q, busy, err
		}
	}
}

// ScanHold repeats scan until no sweep has disturbed it, but only a few times.
func (f *Location) ScanHold(ctx context.Context, queue string, scan func(readcost.Queue) (HoldScan, error)) (complete bool, err error) {
	before, busy, err := f.inspectHold(ctx, queue)
	if err != nil {
		return false, err
	}
	for range maxHoldScans {
		result, err := scan(before)
		if err != nil || result.Done || !f.holdsAreSwept() {
			return err == nil, err
		}
		after, stillBusy, err := f.inspectHold(ctx, queue)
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

// inspectFound is [readcost.Inspect], but for a hold it waits for the end of a sweep, or else reports a gap.
func (f *Location) inspectFound(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, found queues.FailureQueue) (readcost.Queue, error) {
	if found.Role != queues.RoleHold || !f.holdsAreSwept() {
		return readcost.Inspect(ctx, s, found.Name)
	}
	q, busy, err := f.inspectHold(ctx, found.Name)
	if busy {
		gap := queues.Gap{Queue: found.Name, Why: "its consumer or another look has some of its messages at the moment; look again"}
		r.Warnf("%s", gap)
		f.Gaps = append(f.Gaps, gap)
	}
	return q, err
}

// isOccupiedHold also counts the messages that a sweep has taken.
func (f *Location) isOccupiedHold(ctx context.Context, q queues.FailureQueue) bool {
	if q.Role != queues.RoleHold || !f.holdsAreSwept() {
		return false
	}
	depth, busy, _ := f.inspectHold(ctx, q.Name) // whoever reads it reports an error
	return busy || depth.Messages > 0
}
