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

// The consumer of the demo: the production code with short waits.
const (
	concurrency = 8
	prefetch    = 64
	hold        = time.Second // the shortest that a policy may ask for
)

// confirmTimeout bounds the wait for the broker's confirmation of an order.
const confirmTimeout = 10 * time.Second

// backoffSchedule has an attempt to spare, for an order that meets both a locked stock and the last moment of the outage.
func backoffSchedule() []time.Duration {
	return []time.Duration{200 * time.Millisecond, 300 * time.Millisecond, 500 * time.Millisecond}
}

// Demo is one run of the demo. [Demo.Run] runs it; [Demo.Close] stops its consumer and the store's server.
type Demo struct {
	backend  Backend
	cfg      Config
	ledger   *ledger
	events   *eventPrinter
	service  *service
	consumer *holdfast.Consumer
	server   *failures.Server
	tasks    taskGroup
	began    time.Time
	replayed atomic.Int64

	closed sync.Once
	err    error // of Close
}

// New opens the ledger and prepares everything. It starts nothing.
func New(stage Backend, cfg Config) (*Demo, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	server, err := newServer(stage, cfg.Store)
	if err != nil {
		return nil, err
	}
	if cfg.ConsoleURL != "" {
		watchQueue(server, stage)
	}
	l, err := openLedger(cfg.Ledger, cfg.Orders)
	if err != nil {
		return nil, err
	}
	p := &Demo{backend: stage, cfg: cfg, ledger: l, server: server, tasks: taskGroup{ended: make(chan error, 1)}, began: time.Now()}
	p.events = newEventPrinter(cfg.OnExample)
	p.service = &service{
		ledger: l, work: cfg.Pace.work(l.orders),
		billing: &billing{failAfter: l.orders / 4, downFor: cfg.Pace.Outage, onChange: p.billingChanged},
	}
	p.consumer, err = holdfast.NewConsumer(stage, holdfast.ConsumerConfig{
		Queue: stage.Queue(), Handler: p.service.handler(), Observer: p.events, Name: "holdfast demo", Release: "v1.4",
		Policy: holdfast.Policy{Ladder: backoffSchedule(), Hold: hold}, HealthCheck: p.service.billing.ping,
		Prefetch: prefetch, Concurrency: concurrency, Grace: time.Second, Serve: holdfast.ServeConfig{URL: cfg.ConsoleURL},
	})
	if err != nil {
		return nil, errors.Join(err, l.close())
	}
	return p, nil
}

// ConsoleBroker describes the demo's broker to a console.
func ConsoleBroker(stage Backend) console.Broker {
	return console.Broker{Name: BrokerName, Driver: stage, Queues: []string{stage.Queue()}}
}

// Close stops the consumer and the server, and waits for them. It may be called
// at any time after Run, and more than once.
func (p *Demo) Close() error {
	p.closed.Do(func() { p.err = errors.Join(p.tasks.stop(), p.ledger.close()) })
	return p.err
}

// announce prints the sentence that opens a step.
func (p *Demo) announce(sentence string) {
	if p.cfg.OnStep != nil {
		p.cfg.OnStep(sentence)
	}
}

// announceAndWait also leaves time to read the sentence.
func (p *Demo) announceAndWait(ctx context.Context, sentence string) error {
	p.announce(sentence)
	return sleep(ctx, p.cfg.Pace.Pause)
}

func (p *Demo) billingChanged(down bool) {
	if down {
		p.announce(outageText)
	} else {
		p.announce(recoveryText)
	}
}

// loadEarlierRun reads which orders an earlier run has sent and parked.
func (p *Demo) loadEarlierRun(ctx context.Context) (sentBefore int, err error) {
	for n := range p.ledger.orders {
		sentBefore += p.ledger.times(sent, idOf(n+1))
	}
	waiting, err := p.countStored(ctx, failures.Waiting)
	for id := range waiting {
		p.events.parkedBefore(id)
	}
	return sentBefore, err
}

// send publishes the orders that the ledger does not know as sent.
func (p *Demo) send(ctx context.Context) error {
	every := p.cfg.Pace.Arrivals / time.Duration(p.ledger.orders)
	for n := range p.ledger.orders {
		id := idOf(n + 1)
		if p.ledger.times(sent, id) > 0 {
			continue
		}
		if err := sleep(ctx, every); err != nil {
			return err
		}
		if err := p.sendOne(ctx, id, bodyOf(n+1)); err != nil {
			return err
		}
	}
	return nil
}

// sendOne waits for the broker's confirmation even if ctx ends. The next run sends an order again that the ledger lacks, and
// a broker that has restarted no longer knows the ids of consumed messages.
func (p *Demo) sendOne(ctx context.Context, id string, body []byte) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmTimeout)
	defer cancel()
	if err := p.backend.Send(ctx, id, body); err != nil {
		return fmt.Errorf("demo: sending %s: %w", id, err)
	}
	return p.ledger.record(sent, id)
}
