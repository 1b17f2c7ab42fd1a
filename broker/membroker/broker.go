package membroker

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Broker is one client of a broker in memory. It is safe for concurrent use.
//
// It has every role of package broker. Its traits are the zero value.
type Broker struct {
	server *server
	closed bool // guarded by the server's lock

	formats sift.Formats
}

// UseFormats is for the holdfast command. It sets [broker.Message].Formats of the stored messages that b reads.
func (b *Broker) UseFormats(f *formats.Formats) { b.formats.Store(f) }

// New makes an empty broker.
func New(opts ...Option) *Broker {
	return &Broker{server: newServer(capabilities(opts))}
}

// Peer returns another client of the same broker, as another process would be. Both see the same queues, and closing
// one does not close the other.
func (b *Broker) Peer() *Broker { return &Broker{server: b.server} }

// DeclareQueue creates a queue. An existing queue stays as it is.
func (b *Broker) DeclareQueue(name string, opts ...QueueOption) {
	b.server.lock()
	defer b.server.unlock()
	if b.server.queues[name] == nil {
		b.server.declare(name).applyOptions(opts)
	}
}

// Bind routes messages with this exchange and key to queue, and creates the exchange.
// Several queues may have the same binding.
func (b *Broker) Bind(exchange, key, queue string) {
	b.server.lock()
	defer b.server.unlock()
	r := route{exchange, key}
	if !slices.Contains(b.server.bindings[r], queue) {
		b.server.bindings[r] = append(b.server.bindings[r], queue)
	}
}

// Open starts a consumer's session on sub.Queue, and implements [broker.Broker]. It declares the queues in which failed
// messages wait.
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	b.server.lock()
	defer b.server.unlock()
	if err := b.checkUsable(ctx); err != nil {
		return nil, err
	}
	q := b.server.queues[sub.Queue]
	if q == nil {
		return nil, fmt.Errorf("membroker: open %q: %w", sub.Queue, broker.ErrMissing)
	}
	s := newSession(b, q, sub)
	s.declareFailureQueues()
	b.server.sessions = append(b.server.sessions, s)
	if reason := b.server.faults.blocked; reason != "" {
		s.notify(broker.NoticeBlocked, reason)
	}
	return s, nil
}

// checkUsable returns why this client cannot make a call, or nil. The caller holds the server's lock.
func (b *Broker) checkUsable(ctx context.Context) error {
	switch {
	case b.closed:
		return fmt.Errorf("membroker: %w", broker.ErrClosed)
	case ctx.Err() != nil:
		return fmt.Errorf("membroker: %w", ctx.Err())
	case b.server.faults.stopped:
		return fmt.Errorf("membroker: stopped: %w", broker.ErrUnreachable)
	case b.server.faults.refusal != nil:
		return fmt.Errorf("membroker: told to refuse: %w", b.server.faults.refusal)
	}
	return nil
}

// Close ends this client, and implements [broker.Broker]. The queues remain for its peers. Unsettled deliveries go back
// to their queues. With [WithoutFreeRelease], each counts as a crash, as if its consumer had died.
func (b *Broker) Close() error {
	b.server.lock()
	defer b.server.unlock()
	b.closed = true
	b.endAll(broker.ErrClosed, !b.server.caps.FreeRelease)
	return nil
}

// endAll ends this client's sessions, scans and asynchronous publishers (outlets). counted says whether each unsettled
// delivery counts as a crash.
func (b *Broker) endAll(reason error, counted bool) {
	for _, s := range b.server.sessionsOf(func(s *session) bool { return s.broker == b }) {
		s.end(reason, counted)
	}
	b.server.endScans(b, reason)
	for _, o := range b.server.outletsOf(func(o *outlet) bool { return o.broker == b }) {
		o.end(reason)
	}
}
