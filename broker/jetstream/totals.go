package jetstream

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// This file counts a queue's messages and failures, for the monitoring in holdfast serve.

// Totals returns a consumer's counters, from which the command holdfast serve infers whether its messages fail.
func (b *Broker) Totals(ctx context.Context, queue string) (totals optional.Totals, err error) {
	ref, ok := parseQueueRef(queue)
	if !ok || ref.kind != kindSource {
		return totals, missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return totals, err
	}
	info, err := c.consumerInfo(ctx, ref.source)
	if err != nil {
		return totals, err
	}
	// The server counts no acks, so a delivery that is not pending counts as finished. A redelivery raises the
	// consumer's sequence and not the stream's, so their difference counts the repeats. FirstAttempts says that
	// Finished leaves out Holdfast's retries, which are copies in another stream.
	deliveries := int64(info.Delivered.Consumer)
	totals = optional.Totals{
		Finished: optional.Counted(deliveries - int64(info.NumAckPending)), Repeats: deliveries - int64(info.Delivered.Stream),
		Unsettled: int64(info.NumAckPending), FirstAttempts: true,
	}
	// back is Holdfast's own consumer for those copies. It is nil if Holdfast has never used this queue.
	client, back, err := b.recordedClient(ctx, c, info)
	if err != nil {
		return totals, err
	}
	ready, consumers := countSource(info, back) // cheaper than Depth, which also lists all consumers of the stream
	totals.Ready = optional.Counted(int64(ready))
	totals.Consumers = optional.Counted(int64(consumers))
	if back == nil || client == clientOther { // the server's advisories show another client's failures
		err = c.addAdvisories(ctx, &totals, ref.advisorySubject(anyAdvisoryPrefix), info)
		return totals, err
	}
	totals.Unsettled += int64(back.NumAckPending)
	totals.DelayedOrHeld = int64(back.NumPending) + int64(back.NumAckPending)
	// Add the copies that are not due yet: retries, and held ones.
	for _, waitQueue := range []string{b.RetryPlace(queue, 0), b.HoldPlace(queue)} {
		depth, err := b.Depth(ctx, waitQueue)
		if err != nil {
			return totals, err
		}
		totals.DelayedOrHeld += int64(depth.Messages)
	}
	return totals, nil
}
