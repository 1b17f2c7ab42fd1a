package demo

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

// textAmounts selects the orders whose amount is text, by the words of the decoder's error.
const textAmounts failures.Filter = `reason:malformed "unmarshal string"`

// BrokerName is the name of the broker in the failure store.
const BrokerName = "demo"

func newServer(stage Backend, store *failures.Store) (*failures.Server, error) {
	return failures.NewServer(store, failures.ServerConfig{
		Brokers: []failures.Broker{{Name: BrokerName, Driver: stage, Queues: []string{parkedQueue(stage)}}},
		Lease:   time.Second, // the next run waits that long for the plan of a killed one
		Logger:  slog.New(slog.DiscardHandler),
	})
}

// serve starts the store's server, and waits until the store has all parked orders.
//
// It first clears up after a killed run. A server would get over that by itself, but only after
// timeouts that are too long to watch.
func (p *Demo) serve(ctx context.Context) error {
	if err := p.cfg.Store.Migrate(ctx); err != nil {
		return err
	}
	if err := p.haltPlans(ctx); err != nil {
		return err
	}
	// This makes JetStream redeliver the killed run's unacknowledged batch at once.
	if err := p.backend.Undrain(ctx, parkedQueue(p.backend)); err != nil {
		return err
	}
	p.tasks.start(ctx, "the store's server", p.server.Run)
	return p.awaitZero(ctx, p.countUnstored)
}

// haltPlans pauses the plans that were at work: their trials may wait for receipts that died
// with the process, and a new start begins a new trial. It cancels those that were half made.
func (p *Demo) haltPlans(ctx context.Context) error {
	status, err := p.cfg.Store.Status(ctx)
	by := auditAct("the demo was interrupted")
	for _, plan := range status.Plans {
		switch {
		case plan.Stage.Active():
			err = errors.Join(err, p.cfg.Store.Plans.Pause(ctx, plan.ID, by))
		case plan.Stage == failures.Choosing:
			err = errors.Join(err, p.cfg.Store.Plans.Cancel(ctx, plan.ID, by))
		}
	}
	return err
}

// countUnstored counts the parked orders that the store cannot show yet. It counts in the direction in
// which they move, so that it misses none.
func (p *Demo) countUnstored(ctx context.Context) (int, error) {
	depth, err := p.backend.Depth(ctx, parkedQueue(p.backend))
	if err != nil && !errors.Is(err, broker.ErrMissing) { // missing until something is parked
		return 0, err
	}
	status, err := p.cfg.Store.Status(ctx)
	return depth.Messages + int(status.Books.Unread), err
}

// countStored counts the copies in this state, by the id of their order.
func (p *Demo) countStored(ctx context.Context, state failures.State) (map[string]int, error) {
	copies := map[string]int{}
	err := p.cfg.Store.Messages.Each(ctx, failures.Filter("state:"+state), func(_ int64, m *broker.Stored) error {
		if m.Capture != nil { // the service has parked all orders, so anything else is not an order
			copies[m.Message.ID]++
		}
		return nil
	})
	return copies, err
}

// ExampleIDs are example ids from the store, for the commands that the demo suggests. A field is zero if there
// is no example, as after a run with very few orders.
type ExampleIDs struct {
	// Order has met the bug. Message is the number of its last failure, and Plan has replayed it first.
	Order         string
	Message, Plan int64

	// ReplayableGroup is the group of waiting orders that work during [Demo.KeepRunning].
	ReplayableGroup string
}

// ExampleIDs reads example ids from the store after [Demo.Run].
func (p *Demo) ExampleIDs(ctx context.Context) (ExampleIDs, error) {
	s, store := ExampleIDs{}, p.cfg.Store
	mendable, mendableErr := store.Messages.List(ctx, textAmounts, failures.Paging{Size: 1})
	for _, m := range mendable.Items {
		s.ReplayableGroup = m.Group
	}
	order := idOf(firstWithBug)
	lives, err := store.Messages.List(ctx, failures.Filter("state:all "+order), failures.Paging{})
	if n := len(lives.Items); n > 0 {
		s.Order = order
		s.Message = lives.Items[0].Number
		s.Plan = lives.Items[n-1].Plan
	}
	return s, errors.Join(mendableErr, err)
}
