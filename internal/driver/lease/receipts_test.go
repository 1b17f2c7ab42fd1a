package lease

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// blockingReceiptSender blocks receipts until it is opened.
type blockingReceiptSender struct {
	Transport[string]
	open   chan struct{}
	posted int
}

func (o *blockingReceiptSender) SendReceipts(ctx context.Context, _ string, bodies [][]byte) {
	select {
	case <-o.open:
		o.posted += len(bodies)
	case <-ctx.Done():
	}
}

func TestReceipts_are_bounded_and_hold_up_nobody(t *testing.T) {
	for _, answers := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			o := &blockingReceiptSender{open: make(chan struct{})}
			s := Open(o, broker.Subscription{}, Config{Lease: time.Minute}, func() {})
			s.Start()
			for range 2 * maxPendingReceipts {
				s.SendReceipt("box", broker.News{})
			}
			if s.End(broker.ErrClosed); answers {
				close(o.open)
			}
			if s.Wait(t.Context()); answers && (o.posted < maxPendingReceipts || o.posted > maxPendingReceipts+maxReceiptBatch) {
				t.Errorf("%d were posted", o.posted)
			}
		})
	}
}
