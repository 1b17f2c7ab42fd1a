package failures

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// sender publishes parcels in a goroutine of its own, so that a broker that blocks does not
// cost the lease.
type sender struct {
	*recipe
	db      database
	brokers map[string]*Broker
	box     string

	parcels  chan *parcel
	halt     atomic.Bool
	couriers map[string]broker.Courier
}

func (s *sender) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	s.parcels, s.couriers = make(chan *parcel, parcelsAtOnce), map[string]broker.Courier{}
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			select {
			case next := <-s.parcels:
				s.send(ctx, next)
			case <-ctx.Done():
			}
		}
		for _, courier := range s.couriers {
			courier.Close()
		}
		for next := range s.parcels {
			s.send(ctx, next) // reports that nothing was sent
		}
	})
	return func() {
		cancel()
		close(s.parcels)
		running.Wait()
	}
}

func (s *sender) send(ctx context.Context, next *parcel) {
	if next == nil {
		return
	}
	seqs := make([]int64, len(next.items))
	for i, it := range next.items {
		seqs[i] = it.seq
	}
	messages := make(map[int64]stored, len(seqs))
	err := s.db.read(ctx, "reading messages", func(t *tx) error {
		s.secrets = secretRule(t)
		for _, m := range load(t, seqs) {
			messages[m.seq] = m
		}
		return nil
	})
	var open atomic.Int64
	open.Store(int64(len(seqs)) + 1)
	known := func() {
		if open.Add(-1) == 0 {
			close(next.known)
		}
	}
	defer known()
	for i, it := range next.items {
		done := func(err error) {
			next.outcomes[i] = err
			known()
		}
		switch m, there := messages[it.seq]; {
		case s.halt.Load() || ctx.Err() != nil:
			done(errUnsent)
		case err != nil || !there:
			done(cmp.Or[error](err, refusal("it is no longer in the store")))
		default:
			err = s.sendOne(ctx, it, m, done)
		}
	}
}

// sendOne calls done, and also returns its error if the broker cannot be reached.
func (s *sender) sendOne(ctx context.Context, it item, m stored, done func(error)) error {
	name := s.Targets[it.target].Broker
	if s.couriers[name] == nil {
		courier, err := s.brokers[name].Driver.OpenCourier(ctx)
		if err != nil {
			done(err)
			return err
		}
		s.couriers[name] = courier
	}
	switch a, why := s.action(m); {
	case why != "":
		done(refusal(why))
	case s.Kind == GiveBack:
		s.couriers[name].Return(m.Stored, s.returnMark(m), done)
	default:
		if s.Kind == Replay {
			if a.Stamp[broker.HeaderReceipt] = s.box; it.mark == InDoubt || it.note == sentBefore {
				a.Stamp[broker.HeaderRepeat] = "1"
			}
		}
		s.couriers[name].Send(m.Stored, a, done)
	}
	return nil
}
