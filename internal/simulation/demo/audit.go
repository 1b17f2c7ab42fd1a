package demo

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// Result is the outcome of the demo. The counters belong to this run's consumer. Lost and Duplicates cover
// all orders in the ledger, including those of earlier runs.
type Result struct {
	// Received counts deliveries without those that were given back to the
	// broker and came again, so that
	//
	//	received = done + delayed + held + parked + discarded
	Received  int64 `json:"received"`
	Done      int64 `json:"done"`
	Delayed   int64 `json:"delayed"`
	Held      int64 `json:"held"`
	Parked    int64 `json:"parked"`
	Discarded int64 `json:"discarded"`

	// Replayed is how many copies this run's plans have sent.
	Replayed int `json:"replayed"`

	// Lost counts orders that are neither charged, discarded nor parked. Duplicates counts deliveries that the
	// service recognised as already done, and extra copies of parked orders.
	Lost       int `json:"lost"`
	Duplicates int `json:"duplicates"`

	// Balanced says that these counters and the store's balance, and that nothing is in flight.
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

// finish computes the result. It recounts the orders from the ledger and the store alone.
func (p *Demo) finish(ctx context.Context) (Result, error) {
	f, err := p.audit(ctx)
	if err != nil {
		return Result{}, err
	}
	status, err := p.cfg.Store.Status(ctx)
	if err != nil {
		return Result{}, err
	}
	p.announce(endText(f.parked))
	b := p.consumer.Books()
	return Result{
		Received: b.Received - b.Released, Done: b.Done, Delayed: b.Delayed, Held: b.Held, Parked: b.Parked, Discarded: b.Discarded,
		Replayed: int(p.replayed.Load()), Lost: f.lost, Duplicates: f.duplicates,
		Balanced: b.Balanced() && b.InFlight == 0 && status.Books.Balanced(),
		Elapsed:  float64(time.Since(p.began).Milliseconds()) / 1000,
		outcomes: f,
	}, nil
}

// audit reads the ledger again and the parked orders, and finds the outcome of
// each order that was ever sent.
func (p *Demo) audit(ctx context.Context) (outcomeCounts, error) {
	l, err := openLedger(p.cfg.Ledger, 0)
	if err != nil {
		return outcomeCounts{}, err
	}
	defer func() { _ = l.close() }()
	waiting, err := p.countStored(ctx, failures.Waiting)
	if err != nil {
		return outcomeCounts{}, err
	}
	byHand, err := p.countStored(ctx, failures.Discarded)
	if err != nil {
		return outcomeCounts{}, err
	}
	f := outcomeCounts{orders: l.orders}
	for n := range l.orders {
		id := idOf(n + 1)
		f.add(l.times(charged, id), l.times(discarded, id)+byHand[id], waiting[id], l.times(duplicate, id))
	}
	return f, nil
}

func (f *outcomeCounts) add(charged, discarded, parked, again int) {
	switch {
	case charged > 0:
		f.charged++
	case discarded > 0:
		f.discarded++
	case parked > 0:
		f.parked++
	default:
		f.lost++
	}
	f.duplicates += again + max(charged+discarded+parked-1, 0)
}
