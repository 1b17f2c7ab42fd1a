package gcppubsub

// When a failure store replays a message, the consumer reports the outcome in a receipt ([broker.News]). Receipts
// travel through a topic with one subscription, which the store names; the interfaces call it a box.

import (
	"context"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Collect passes the receipts in a receipt queue to keep, and implements [broker.Collector]. It creates a missing
// queue.
func (b *Broker) Collect(ctx context.Context, box string, most broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := broker.CheckReceiptQueue(box); err != nil {
		return err
	}
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	at := b.names.receiptQueue(box)
	if _, _, err := c.ensureQueue(ctx, desiredSubscription(at, kindReceipts, sourceInfo{}, b.conf.Retention), noModel); err != nil {
		return err
	}
	return sift.Collect(ctx, b.newDrainReader(c, at.id), most, keep)
}

// SendReceipts implements [lease.Transport].
func (t *transport) SendReceipts(ctx context.Context, box string, bodies [][]byte) {
	request := &pubsubpb.PublishRequest{Topic: t.names().receiptQueue(box).topic()}
	for _, body := range bodies {
		request.Messages = append(request.Messages, &pubsubpb.PubsubMessage{Data: body})
	}
	ctx, cancel := t.conn.withTimeout(ctx)
	defer cancel()
	_, _ = t.conn.topics.Publish(ctx, request, noRetry) // best effort
}
