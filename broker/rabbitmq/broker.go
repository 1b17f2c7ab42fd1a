package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

// Broker is one RabbitMQ. Its connections are made when the first session
// needs them. It may be used from many goroutines at once.
type Broker struct {
	conf   *Config   // a pointer, because fmt may print the fields of a Broker without asking String
	at     *endpoint // the same
	pool   *pool
	links        // the shared ones of the pool
	prove  *link // see [Broker.commits]
	ctx    context.Context
	cancel context.CancelFunc

	mu       sync.Mutex
	closed   bool
	sessions map[*session]bool
	outlets  map[*outlet]bool
	doubts   map[string]doubt // see [Broker.doubt]
	kinds    kinds
	declares turns
	clock    *clock
	routes   atomic.Pointer[DeadLetterRoutes]
	work     sync.WaitGroup // the users of the links
}

var (
	_ broker.Broker    = (*Broker)(nil)
	_ broker.Sifter    = (*Broker)(nil)
	_ broker.Publisher = (*Broker)(nil)
	_ broker.Places    = (*Broker)(nil)
	_ broker.Drainer   = (*Broker)(nil)
	_ broker.Collector = (*Broker)(nil)
	_ broker.Receipter = (*session)(nil)
	_ broker.Outlets   = (*Broker)(nil)
)

// Open checks conf but does not connect. If the broker is down, opening the first session fails, and nothing else is held
// up. An error is of class [broker.ErrConfig] and has one line for each fault. Cancelling ctx does not close the Broker;
// [Broker.Close] does.
func Open(ctx context.Context, conf Config) (*Broker, error) {
	conf = conf.withDefaults()
	conf.TLS = conf.TLS.Clone()
	at, err := conf.check()
	if err != nil {
		return nil, err
	}
	b := &Broker{
		conf: &conf, at: &at, sessions: map[*session]bool{}, outlets: map[*outlet]bool{},
		doubts: map[string]doubt{}, declares: make(turns, declaresAtOnce), clock: newClock(conf.Clock),
	}
	b.ctx, b.cancel = context.WithCancel(context.WithoutCancel(ctx))
	b.pool = newPool(b.ctx, at, conf)
	b.links = b.pool.shared
	b.prove = &link{at: at, conf: conf, role: "prove", ctx: b.ctx, crowded: func() {}} // optional: see [Broker.commits]
	return b, nil
}

// connect opens both connections of l, because a consumer that cannot publish must not start. If the broker grants only
// the first, connect closes it unless it is in use. Otherwise several processes could hold one each, and none could
// start.
func (b *Broker) connect(ctx context.Context, l links) (consume, publish *conn, err error) {
	if consume, err = l.consume.get(ctx); err != nil {
		return nil, nil, err
	}
	if publish, err = l.publish.get(ctx); errors.Is(err, errCrowded) && b.idle() {
		l.consume.drop(err)
	}
	return consume, publish, err
}

// idle reports whether nothing is open that uses the connections.
func (b *Broker) idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.sessions) == 0 && len(b.outlets) == 0
}

// String is the broker's URL without the password.
func (b *Broker) String() string { return b.at.String() }

// GoString is String, so that %#v does not show the password either.
func (b *Broker) GoString() string { return b.String() }

// Open implements [broker.Broker].
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	if err := checkSubscription(sub); err != nil {
		return nil, err
	}
	if err := b.begin(); err != nil {
		return nil, err
	}
	defer b.work.Done()
	s, err := b.open(ctx, sub)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (b *Broker) open(ctx context.Context, sub broker.Subscription) (*session, error) {
	first := b.pool.enter(sub.Queue)
	defer b.pool.leave(first)
	c, _, err := b.connect(ctx, first)
	if err != nil {
		return nil, err
	}
	l := b.layout(c, sub)
	if err := find(ctx, c, l); err != nil {
		return nil, err
	}
	if l.source, err = b.kinds.askToConsume(ctx, c, sub.Queue); err != nil {
		return nil, err
	}
	if err := l.source.check(sub.Queue); err != nil {
		return nil, err
	}
	var found declared
	err = b.declares.take(ctx, func() (err error) {
		found, err = declare(ctx, c, l)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := b.settleDoubt(ctx, l, &found); err != nil {
		return nil, err
	}
	over := b.pool.enter(sub.Queue) // the queue may have moved to spare links by now
	s, err := newSession(ctx, b, over, sub, l, found.holdLimited)
	if err != nil {
		b.pool.leave(over)
		return nil, err
	}
	if !b.add(s) {
		s.end(broker.ErrClosed)
		return nil, broker.ErrClosed
	}
	if s.hold != nil {
		b.clock.ask(ctx, s)
	}
	if sub.Replies {
		if err := s.checkReplies(ctx); err != nil {
			return nil, err
		}
	}
	for _, text := range found.warnings {
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: text})
	}
	return s, nil
}

func (b *Broker) layout(c *conn, sub broker.Subscription) layout {
	n := namesOf(b.conf.Namespace)
	return layout{
		names: n, queue: sub.Queue, rungs: sub.Rungs, kind: b.conf.Rungs,
		shared: b.conf.SharedParked, parked: n.Parked(sub.Queue, b.conf.SharedParked), server: c.server,
	}
}

// ParkedPlace returns the queue where messages from queue are parked, and whether other sources park there, too. It only
// computes the name: it does not ask the broker, and neither queue has to exist.
func (b *Broker) ParkedPlace(queue string) (name string, shared bool) {
	shared = b.conf.SharedParked || topology.ServerNamed(queue)
	return namesOf(b.conf.Namespace).Parked(queue, shared), shared
}

// HoldPlace returns the queue where held messages from queue wait. Like [Broker.ParkedPlace], it does not ask the broker.
// The queue does not exist for a source without a hold ([broker.Capabilities]).
func (b *Broker) HoldPlace(queue string) string { return topology.Hold(queue) }

// Close implements [broker.Broker]. It takes [broker.Parting] at most, whatever the broker does. Publishes that are not
// confirmed by then are reported as unknown.
func (b *Broker) Close() error {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return nil
	}
	b.closed = true
	sessions, outlets := b.sessions, b.outlets
	b.sessions, b.outlets = nil, nil
	all := append(b.pool.all(), b.prove)
	b.mu.Unlock()
	late := time.AfterFunc(broker.Parting, func() {
		b.cancel()
		for _, l := range all {
			l.drop(broker.ErrClosed)
		}
	})
	defer late.Stop()
	for s := range sessions {
		s.end(broker.ErrClosed)
	}
	for o := range outlets {
		o.copies.cancel(nil)
	}
	for s := range sessions {
		<-s.over
	}
	for o := range outlets {
		o.copies.stop()
		<-o.over
	}
	b.cancel()
	b.work.Wait()
	for _, l := range all {
		l.end()
	}
	return nil
}

// begin registers a user of the links. The user must call b.work.Done when it has finished.
func (b *Broker) begin() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return broker.ErrClosed
	}
	b.work.Add(1)
	return nil
}

func (b *Broker) add(s *session) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.sessions[s] = true
	return true
}

func (b *Broker) remove(s *session) {
	b.mu.Lock()
	delete(b.sessions, s)
	b.mu.Unlock()
	b.pool.leave(s.links)
}

const (
	// maxQueue leaves room for the longest suffix of a name.
	maxQueue = maxShort - len(topology.ParkedSuffix)

	// maxRung is the longest TTL that RabbitMQ accepts.
	maxRung = (1<<32 - 1) * time.Millisecond
)

func checkSubscription(sub broker.Subscription) error {
	var errs []error
	if sub.Queue == "" || len(sub.Queue) > maxQueue {
		errs = append(errs, fmt.Errorf("rabbitmq: Subscription.Queue must have 1 to %d bytes, not %d", maxQueue, len(sub.Queue)))
	}
	for _, rung := range sub.Rungs {
		if rung < time.Millisecond || rung > maxRung || rung%time.Millisecond != 0 {
			errs = append(errs, fmt.Errorf("rabbitmq: Subscription.Rungs must be whole milliseconds from 1ms to %v, not %v", maxRung, rung))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w\n%w", broker.ErrConfig, err)
	}
	return nil
}
