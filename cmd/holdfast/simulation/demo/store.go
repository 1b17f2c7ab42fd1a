package demo

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

// The demo uses a failure store: a database for the parked orders, which have finally failed. The store's server moves
// them there from the broker, and carries out plans, which are jobs that replay them.

// textAmounts selects the orders whose amount is text, by the words of the decoder's error.
const textAmounts failures.Filter = `reason:malformed "unmarshal string"`

// BrokerName is the name of the broker in the failure store.
const BrokerName = "demo"

func newServer(backend Backend, store *failures.Store) (*failures.Server, error) {
	return failures.NewServer(store, failures.ServerConfig{
		Brokers: []failures.Broker{{Name: BrokerName, Driver: backend, Queues: []string{parkedQueue(backend)}}},
		Lease:   time.Second, // after a kill, the next run waits that long before it can take over a plan
		Logger:  slog.New(slog.DiscardHandler),
	})
}

// startStoreServer starts the store's server, and waits until the store has all parked orders.
//
// It first cleans up after a killed run. The server would recover by itself, but only after timeouts that are too long
// to watch.
func (d *Demo) startStoreServer(ctx context.Context) error {
	if err := d.cfg.Store.Migrate(ctx); err != nil {
		return err
	}
	if err := d.haltPlans(ctx); err != nil {
		return err
	}
	// Undrain deletes the JetStream consumer through which the server reads parked orders. So a batch that a killed run
	// has left unacknowledged is delivered again at once.
	if err := d.backend.Undrain(ctx, parkedQueue(d.backend)); err != nil {
		return err
	}
	d.tasks.start(ctx, "the store's server", d.server.Run)
	return d.awaitZero(ctx, d.countUnstored)
}

// haltPlans pauses the plans that a killed run has left running. They may be waiting for reports on replayed orders
// that were lost with the process, and a plan that is started again no longer waits for those. It cancels the plans
// that were still selecting their messages.
func (d *Demo) haltPlans(ctx context.Context) error {
	status, err := d.cfg.Store.Status(ctx)
	act := auditAct("the demo was interrupted")
	for _, plan := range status.Plans {
		switch {
		case plan.Stage.Active():
			err = errors.Join(err, d.cfg.Store.Plans.Pause(ctx, plan.ID, act))
		case plan.Stage == failures.Choosing:
			err = errors.Join(err, d.cfg.Store.Plans.Cancel(ctx, plan.ID, act))
		}
	}
	return err
}

// countUnstored counts the parked orders that the store cannot show yet: those on the broker, and those that are stored
// but not yet grouped (Unread). It counts the broker first, so that it cannot miss an order that moves meanwhile.
func (d *Demo) countUnstored(ctx context.Context) (int, error) {
	depth, err := d.backend.Depth(ctx, parkedQueue(d.backend))
	if err != nil && !errors.Is(err, broker.ErrMissing) { // the queue is missing until something is parked
		return 0, err
	}
	status, err := d.cfg.Store.Status(ctx)
	return depth.Messages + int(status.Books.Unread), err
}

// countStored counts the store's messages in this state, by the id of their order.
func (d *Demo) countStored(ctx context.Context, state failures.State) (map[string]int, error) {
	copies := map[string]int{}
	err := d.cfg.Store.Messages.Each(ctx, failures.Filter("state:"+state), func(_ int64, m *broker.Stored) error {
		if m.Capture != nil { // the service parks each order with failure headers, so anything else is no order
			copies[m.Message.ID]++
		}
		return nil
	})
	return copies, err
}

// ExampleIDs are example ids from the store, for the commands that the demo suggests. A field is zero if there
// is no example, as after a run with very few orders.
type ExampleIDs struct {
	// Order is the id of an order that met the bug. Message is the store's number for its last failure, and Plan is the
	// first plan that replayed it.
	Order         string
	Message, Plan int64

	// ReplayableGroup is the store's group of the orders whose amount is text. Their replay succeeds during
	// [Demo.KeepRunning].
	ReplayableGroup string
}

// ExampleIDs reads example ids from the store after [Demo.Run].
func (d *Demo) ExampleIDs(ctx context.Context) (ExampleIDs, error) {
	var ids ExampleIDs
	store := d.cfg.Store
	replayable, replayableErr := store.Messages.List(ctx, textAmounts, failures.Paging{Size: 1})
	for _, m := range replayable.Items { // at most one
		ids.ReplayableGroup = m.Group
	}
	order := idOf(firstWithBug)
	// Each time that the order was parked, the store got a new message. The list has the newest first.
	parkings, err := store.Messages.List(ctx, failures.Filter("state:all "+order), failures.Paging{})
	if n := len(parkings.Items); n > 0 {
		ids.Order = order
		ids.Message = parkings.Items[0].Number
		ids.Plan = parkings.Items[n-1].Plan
	}
	return ids, errors.Join(replayableErr, err)
}
