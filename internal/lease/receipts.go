package lease

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// maxPendingReceipts is how many receipts wait for the broker. Further ones are dropped.
	maxPendingReceipts = 4096

	// maxReceiptBatch is the most receipts that [Transport.SendReceipts] gets at once.
	maxReceiptBatch = 100

	// receiptFlushTimeout is how long receipts are still posted after the end of the session.
	receiptFlushTimeout = 2 * time.Second
)

type receipt struct {
	queue   string
	outcome broker.News
}

// Receipt implements [broker.Receipter].
func (s *Session[T]) Receipt(box string, n broker.News) {
	select {
	case s.receipts <- &receipt{box, n}:
	default:
	}
}

// receiptLoop sends receipts until the session has ended and none is left.
func (s *Session[T]) receiptLoop() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s.Go(func() {
		<-s.done
		select {
		case <-time.After(receiptFlushTimeout):
			cancel()
		case <-ctx.Done():
		}
	})
	for ctx.Err() == nil {
		select {
		case first := <-s.receipts:
			for box, bodies := range s.nextReceiptBatch(first) {
				s.transport.SendReceipts(ctx, box, bodies)
			}
		case <-s.done:
			if len(s.receipts) == 0 {
				return
			}
		}
	}
}

// nextReceiptBatch encodes first and the receipts queued behind it, grouped by receipt queue.
func (s *Session[T]) nextReceiptBatch(first *receipt) map[string][][]byte {
	list := []*receipt{first}
	for len(list) < maxReceiptBatch && len(s.receipts) > 0 {
		list = append(list, <-s.receipts)
	}
	boxes := map[string][][]byte{}
	for _, r := range list {
		if body, err := json.Marshal(r.outcome); err == nil {
			boxes[r.queue] = append(boxes[r.queue], body)
		}
	}
	return boxes
}
