package lease

// When an operator replays a failed message, the copy can ask the consumer to report what became of it. That report is
// a receipt (broker.News). It goes to a receipt queue, also called a box. Receipts are best effort, and are sent in the
// background.

import (
	"context"
	"encoding/json"
	"sync"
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

// Receipts queues a session's receipts, so that they hold up no settlement.
type Receipts struct{ pending chan *receipt }

// NewReceipts returns an empty queue.
func NewReceipts() *Receipts { return &Receipts{make(chan *receipt, maxPendingReceipts)} }

// SendReceipt implements [broker.ReceiptSender]. It drops the receipt if too many are pending.
func (q *Receipts) SendReceipt(box string, n broker.News) {
	select {
	case q.pending <- &receipt{box, n}:
	default:
	}
}

// SendUntil sends receipts until ended is closed, and then until none is left or receiptFlushTimeout is over.
func (q *Receipts) SendUntil(ended <-chan struct{}, send func(ctx context.Context, box string, bodies [][]byte)) {
	var timer sync.WaitGroup
	defer timer.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timer.Go(func() {
		<-ended
		select {
		case <-time.After(receiptFlushTimeout):
			cancel()
		case <-ctx.Done():
		}
	})
	for ctx.Err() == nil {
		select {
		case first := <-q.pending:
			for box, bodies := range q.nextReceiptBatch(first) {
				send(ctx, box, bodies)
			}
		case <-ended:
			if len(q.pending) == 0 {
				return
			}
		}
	}
}

// nextReceiptBatch encodes first and the receipts queued behind it, grouped by receipt queue.
func (q *Receipts) nextReceiptBatch(first *receipt) map[string][][]byte {
	list := []*receipt{first}
	for len(list) < maxReceiptBatch && len(q.pending) > 0 {
		list = append(list, <-q.pending)
	}
	boxes := map[string][][]byte{}
	for _, r := range list {
		if body, err := json.Marshal(r.outcome); err == nil {
			boxes[r.queue] = append(boxes[r.queue], body)
		}
	}
	return boxes
}
