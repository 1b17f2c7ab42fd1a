package gcppubsub

import (
	"sync"

	"github.com/holdfast-mq/holdfast/internal/lease"
)

// acker acknowledges the messages of one subscription. The first goes at
// once, and the next batch is what gathers until it is answered.
type acker struct {
	lender       *lender
	subscription string

	mu      sync.Mutex
	waiting []ended
	asking  bool
}

// ended is a loan whose acknowledgement waits to be sent.
type ended struct {
	loan *loan
	done func(error)
}

func (a *acker) add(e ended) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting = append(a.waiting, e)
	if !a.asking {
		a.asking = true
		a.lender.loans.Go(a.run)
	}
}

// next takes the batch that may go now.
func (a *acker) next() []ended {
	a.mu.Lock()
	defer a.mu.Unlock()
	batch := a.waiting[:min(len(a.waiting), idsPerCall)]
	a.waiting = a.waiting[len(batch):]
	a.asking = len(batch) > 0
	return batch
}

// run acknowledges until nothing waits. The end of the session does not interrupt it, but each call has a timeout.
func (a *acker) run() {
	for batch := a.next(); len(batch) > 0; batch = a.next() {
		var ids []string
		var told []ended
		for _, e := range batch {
			if e.loan.TooLate() { // it expired meanwhile: Pub/Sub may accept an ack for a message that another consumer holds
				e.done(lease.ErrGone)
				continue
			}
			ids, told = append(ids, e.loan.Raw.ackID), append(told, e)
		}
		failed := a.lender.conn.acknowledge(a.subscription, ids)
		for _, e := range told {
			e.done(outcome(failed[e.loan.Raw.ackID]))
		}
	}
}
