package demo

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
)

// The settings of the demo's consumer, which is the production code with short waits.
const (
	concurrency = 8
	prefetch    = 64
	holdTime    = time.Second // how long an order is put aside when a dependency is busy or down
)

// confirmTimeout bounds the wait for the broker's confirmation of an order.
const confirmTimeout = 10 * time.Second

// backoffSchedule allows four attempts. An order whose stock is locked needs three. The fourth is for such an order
// that also meets the last moment of billing's outage.
func backoffSchedule() []time.Duration {
	return []time.Duration{200 * time.Millisecond, 300 * time.Millisecond, 500 * time.Millisecond}
}

// Demo is one run of the demo. [Demo.Run] runs it, and [Demo.Close] stops it.
type Demo struct {
	backend  Backend
	cfg      Config
	ledger   *ledger
	events   *eventPrinter
	service  *service
	consumer *holdfast.Consumer
	server   *failures.Server // moves parked (finally failed) orders into the store, and replays them
	tasks    taskGroup
	began    time.Time
	replayed atomic.Int64 // how many orders this run has replayed

	closeOnce sync.Once
	closeErr  error
}

// New opens the ledger and prepares everything. It starts nothing.
func New(backend Backend, cfg Config) (*Demo, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	server, err := newServer(backend, cfg.Store)
	if err != nil {
		return nil, err
	}
	if cfg.ConsoleURL != "" {
		watchQueue(server, backend)
	}
	ledger, err := openLedger(cfg.Ledger, cfg.Orders)
	if err != nil {
		return nil, err
	}
	d := &Demo{backend: backend, cfg: cfg, ledger: ledger, server: server, tasks: taskGroup{ended: make(chan error, 1)}, began: time.Now()}
	d.events = newEventPrinter(cfg.OnExample)
	// Billing's outage begins after a quarter of the orders.
	d.service = &service{
		ledger:  ledger,
		work:    cfg.Pace.chargeTime(ledger.orders),
		billing: &billing{failAfter: ledger.orders / 4, downFor: cfg.Pace.Outage, onChange: d.billingChanged},
	}
	d.consumer, err = holdfast.NewConsumer(backend, holdfast.ConsumerConfig{
		Queue: backend.Queue(), Handler: d.service.handler(), Observer: d.events, Name: "holdfast demo", Release: "v1.4",
		Policy: holdfast.Policy{Ladder: backoffSchedule(), Hold: holdTime}, HealthCheck: d.service.billing.ping,
		Prefetch: prefetch, Concurrency: concurrency, Grace: time.Second, Serve: holdfast.ServeConfig{URL: cfg.ConsoleURL},
	})
	if err != nil {
		return nil, errors.Join(err, ledger.close())
	}
	return d, nil
}

// ConsoleBroker describes the demo's broker to a console.
func ConsoleBroker(backend Backend) console.Broker {
	return console.Broker{Name: BrokerName, Driver: backend, Queues: []string{backend.Queue()}}
}

// Close stops the consumer and the server, and waits for them. It may be called
// at any time after Run, and more than once.
func (d *Demo) Close() error {
	d.closeOnce.Do(func() { d.closeErr = errors.Join(d.tasks.stop(), d.ledger.close()) })
	return d.closeErr
}

// announce prints the sentence that opens a step.
func (d *Demo) announce(sentence string) {
	if d.cfg.OnStep != nil {
		d.cfg.OnStep(sentence)
	}
}

// announceAndWait prints the sentence, and leaves time to read it.
func (d *Demo) announceAndWait(ctx context.Context, sentence string) error {
	d.announce(sentence)
	return sleep(ctx, d.cfg.Pace.Pause)
}

func (d *Demo) billingChanged(down bool) {
	if down {
		d.announce(outageText)
	} else {
		d.announce(recoveryText)
	}
}

// loadEarlierRun continues from an earlier run on the same ledger. It returns how many orders that run has sent, and
// tells the event printer which of them are parked.
func (d *Demo) loadEarlierRun(ctx context.Context) (sentBefore int, err error) {
	for n := range d.ledger.orders {
		sentBefore += d.ledger.timesRecorded(effectSent, idOf(n+1))
	}
	parkedByID, err := d.countStored(ctx, failures.Waiting) // Waiting is the store's state for a parked message
	for id := range parkedByID {
		d.events.noteParkedEarlier(id)
	}
	return sentBefore, err
}

// send publishes the orders that the ledger does not know as sent.
func (d *Demo) send(ctx context.Context) error {
	interval := d.cfg.Pace.Arrivals / time.Duration(d.ledger.orders)
	for n := range d.ledger.orders {
		id := idOf(n + 1)
		if d.ledger.timesRecorded(effectSent, id) > 0 {
			continue
		}
		if err := sleep(ctx, interval); err != nil {
			return err
		}
		if err := d.sendOne(ctx, id, bodyOf(n+1)); err != nil {
			return err
		}
	}
	return nil
}

// sendOne publishes an order and records it as sent. It waits for the broker's confirmation even if ctx ends. Otherwise
// the next run would send the order again, and the broker might not drop that duplicate: after a restart, it no longer
// knows the ids of consumed messages.
func (d *Demo) sendOne(ctx context.Context, id string, body []byte) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmTimeout)
	defer cancel()
	if err := d.backend.Send(ctx, id, body); err != nil {
		return fmt.Errorf("demo: sending %s: %w", id, err)
	}
	return d.ledger.record(effectSent, id)
}
