package demo

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// Result is the outcome of the demo. Lost and Duplicates cover all orders in the ledger, including those of earlier
// runs. The other counts cover only this run.
type Result struct {
	// These count the consumer's deliveries by outcome. Delayed ones wait for a retry, held ones are put aside while a
	// dependency is busy or down, and parked ones have finally failed. Received leaves out the deliveries that were
	// given back to the broker, so that
	//
	//	received = done + delayed + held + parked + discarded
	Received  int64 `json:"received"`
	Done      int64 `json:"done"`
	Delayed   int64 `json:"delayed"`
	Held      int64 `json:"held"`
	Parked    int64 `json:"parked"`
	Discarded int64 `json:"discarded"`

	// Replayed is how many parked orders this run has sent back to the queue. An order that was replayed twice counts
	// twice.
	Replayed int `json:"replayed"`

	// Lost counts orders that are neither charged, discarded nor parked. Duplicates counts deliveries that the
	// service recognised as already done, and extra copies of parked orders.
	Lost       int `json:"lost"`
	Duplicates int `json:"duplicates"`

	// Balanced says that the consumer's counters add up, that the failure store's do too, and that nothing is in
	// flight.
	Balanced bool `json:"balanced"`

	// Elapsed is in seconds.
	Elapsed float64 `json:"elapsed_seconds"`

	outcomes outcomeCounts
}

// OK reports whether the counters balance and nothing was lost.
func (r Result) OK() bool { return r.Balanced && r.Lost == 0 }

// outcomeCounts counts orders by what became of them.
type outcomeCounts struct {
	orders, charged, discarded, parked, lost, duplicates int
}

// finish announces the end, and computes the result.
func (d *Demo) finish(ctx context.Context) (Result, error) {
	outcomes, err := d.audit(ctx)
	if err != nil {
		return Result{}, err
	}
	status, err := d.cfg.Store.Status(ctx)
	if err != nil {
		return Result{}, err
	}
	d.announce(endText(outcomes.parked))
	counters := d.consumer.Books()
	return Result{
		Received: counters.Received - counters.Released, Done: counters.Done, Delayed: counters.Delayed, Held: counters.Held, Parked: counters.Parked, Discarded: counters.Discarded,
		Replayed: int(d.replayed.Load()), Lost: outcomes.lost, Duplicates: outcomes.duplicates,
		Balanced: counters.Balanced() && counters.InFlight == 0 && status.Books.Balanced(),
		Elapsed:  float64(time.Since(d.began).Milliseconds()) / 1000,
		outcomes: outcomes,
	}, nil
}

// audit finds the outcome of each order. It uses only what is stored: the ledger's file, which it reads again, and the
// failure store.
func (d *Demo) audit(ctx context.Context) (outcomeCounts, error) {
	ledger, err := openLedger(d.cfg.Ledger, 0) // 0 keeps the ledger's own number of orders
	if err != nil {
		return outcomeCounts{}, err
	}
	defer func() { _ = ledger.close() }()
	parked, err := d.countStored(ctx, failures.Waiting)
	if err != nil {
		return outcomeCounts{}, err
	}
	discardedByPerson, err := d.countStored(ctx, failures.Discarded)
	if err != nil {
		return outcomeCounts{}, err
	}
	outcomes := outcomeCounts{orders: ledger.orders}
	for n := range ledger.orders {
		id := idOf(n + 1)
		discards := ledger.timesRecorded(effectDiscarded, id) + discardedByPerson[id]
		outcomes.add(ledger.timesRecorded(effectCharged, id), discards, parked[id], ledger.timesRecorded(effectDuplicate, id))
	}
	return outcomes, nil
}

// add counts one order, given how often it has each outcome. It should have exactly one. recognisedRepeats is how often
// the service has recognised the order as already done.
func (c *outcomeCounts) add(charged, discarded, parked, recognisedRepeats int) {
	switch {
	case charged > 0:
		c.charged++
	case discarded > 0:
		c.discarded++
	case parked > 0:
		c.parked++
	default:
		c.lost++
	}
	extraOutcomes := max(charged+discarded+parked-1, 0)
	c.duplicates += recognisedRepeats + extraOutcomes
}
