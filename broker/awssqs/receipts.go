package awssqs

// When a failure store replays a message, the consumer reports the outcome in a receipt ([broker.News]). Receipts
// travel through a standard queue, which the store names; the interfaces call it a box.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Collect passes the receipts in a receipt queue to keep, and implements [broker.Collector]. It creates a missing
// queue.
func (b *Broker) Collect(ctx context.Context, box string, most broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := cmp.Or(broker.CheckReceiptQueue(box), b.checkOpen()); err != nil {
		return err
	}
	queue := b.names.receiptQueue(box)
	url, err := b.client.url(ctx, queue)
	if errors.Is(err, broker.ErrMissing) {
		url, err = b.client.create(ctx, queue, nil, nil)
	}
	if err != nil {
		return err
	}
	return sift.Collect(ctx, b.newDrainReader(queue, url), most, func(ctx context.Context, receipts []broker.News) error {
		for i, r := range receipts {
			// Turn shop/orders into shop-orders without checking the queue's name tag. The consumer has done that, and the
			// store may have no right to read it.
			if hasSlash(r.Queue) {
				receipts[i].Queue = nameOf(r.Queue)
			}
		}
		return keep(ctx, receipts)
	})
}

// SendReceipts implements [lease.Transport]. It ignores failures.
func (t *transport) SendReceipts(ctx context.Context, box string, bodies [][]byte) {
	url, err := t.broker.urlOf(ctx, t.broker.names.receiptQueue(box))
	if err != nil {
		return
	}
	list := make([]*outgoing, len(bodies))
	for i, body := range bodies {
		a := attributes{}
		list[i] = &outgoing{body: encodeBody(body, a), attributes: a}
	}
	var all sync.WaitGroup
	for batch := range slices.Chunk(list, maxBatch) {
		all.Go(func() { t.client.sendBatch(ctx, url, batch) })
	}
	all.Wait()
}
