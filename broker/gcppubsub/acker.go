package gcppubsub

import (
	"sync"

	"github.com/holdfast-mq/holdfast/internal/driver/lease"
)

// acker acknowledges the messages of one subscription. The first goes at once, and the next batch collects until it is
// answered.
type acker struct {
	transport    *transport
	subscription string

	mu      sync.Mutex
	waiting []pendingSettlement
	sending bool
}

// pendingSettlement is a delivery whose acknowledgement waits to be sent.
type pendingSettlement struct {
	delivery *delivery
	done     func(error)
}

func (a *acker) add(e pendingSettlement) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting = append(a.waiting, e)
	if !a.sending {
		a.sending = true
		a.transport.session.Go(a.run)
	}
}

// next takes the batch that may go now.
func (a *acker) next() []pendingSettlement {
	a.mu.Lock()
	defer a.mu.Unlock()
	batch := a.waiting[:min(len(a.waiting), idsPerCall)]
	a.waiting = a.waiting[len(batch):]
	a.sending = len(batch) > 0
	return batch
}

// run acknowledges until nothing waits. The end of the session does not interrupt it, but each call has a timeout.
func (a *acker) run() {
	for batch := a.next(); len(batch) > 0; batch = a.next() {
		var ids []string
		var told []pendingSettlement
		for _, e := range batch {
			if e.delivery.TooLateToSettle() { // it expired meanwhile: Pub/Sub may accept an ack for a message that another consumer holds
				e.done(lease.ErrLeaseLost)
				continue
			}
			ids = append(ids, e.delivery.Raw.ackID)
			told = append(told, e)
		}
		failed := a.transport.conn.acknowledge(a.subscription, ids)
		for _, e := range told {
			e.done(classifySettlement(failed[e.delivery.Raw.ackID]))
		}
	}
}
