package failures

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// outcomeTracker is the part of a server that finds out what becomes of the messages that were replayed on one broker.
// This section collects receipts: the messages in which Holdfast's consumers report on each copy. The tracker also
// reads inboxes, polls the target queues, and watches for silence.
type outcomeTracker struct {
	*Broker
	store *Store
	tasks *periodicTasks

	receiptQueue string

	// The server starts no plan until signalReady is called. That happens once the receipt queue exists, or cannot be
	// made for now. Further calls do nothing.
	signalReady func()

	silences map[int64]*silenceWatch // by plan; only watchSilence uses it
}

func (o *outcomeTracker) collectTask() task {
	return task{name: "collecting receipts on " + o.Name, broker: o.Name}
}

// collectReceipts records the receipts from the broker, until ctx ends or the broker fails.
func (o *outcomeTracker) collectReceipts(ctx context.Context) error {
	// Plans must not wait for ever for a broker that fails or hangs.
	defer o.signalReady()
	timer := time.AfterFunc(periodic.MaxRetryDelay, o.signalReady)
	defer timer.Stop()
	// The server starts this task only for a driver that is a Collector.
	return o.Driver.(broker.Collector).Collect(ctx, o.receiptQueue, batchLimits, func(ctx context.Context, receipts []broker.News) error {
		o.signalReady() // the first call has no receipts, and says that the queue exists
		return o.tasks.RetryUntilDone(ctx, o.collectTask(), func() error {
			resolved, err := o.withResolvedNames(ctx, receipts)
			if err != nil {
				return err
			}
			return o.recordReceipts(ctx, resolved)
		})
	})
}

// withResolvedNames adds a second receipt for each one whose queue the driver spells in another way, as shop-orders for
// shop/orders. A receipt from another queue than the plan's target is ignored. The target usually has the driver's
// spelling, but one that the plan's author has typed may not, so both receipts are kept.
func (o *outcomeTracker) withResolvedNames(ctx context.Context, receipts []broker.News) ([]broker.News, error) {
	all := slices.Clone(receipts)
	resolved := map[string]string{}
	for _, r := range receipts {
		if _, isKnown := resolved[r.Queue]; !isKnown {
			queue, err := resolve.Queue(ctx, o.Driver, r.Queue)
			if errors.Is(err, broker.ErrUnreachable) { // any other error could last, and would block all later receipts
				return nil, err
			}
			resolved[r.Queue] = queue
		}
		if queue := resolved[r.Queue]; queue != r.Queue {
			r.Queue = queue
			all = append(all, r)
		}
	}
	return all, nil
}

func (o *outcomeTracker) recordReceipts(ctx context.Context, receipts []broker.News) error {
	if len(receipts) == 0 {
		return nil
	}
	all := make([]replayOutcome, len(receipts))
	for i, r := range receipts {
		all[i].News = r
	}
	return o.store.db.write(ctx, "recording receipts", func(t *tx) error {
		recordOutcomes(t, all)
		return nil
	})
}
