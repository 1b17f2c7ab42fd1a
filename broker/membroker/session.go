package membroker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// session is one consumer's attachment to a queue, and implements [broker.Session]. The server's lock guards it.
//
// A delivery is settled when the consumer has said what becomes of its message. One that ends without that usually
// counts as a "crash", because the message may have killed its consumer. The session imitates the broker that caps
// describes.
type session struct {
	server *server // the queues, which several Brokers may share
	broker *Broker // the connection that has opened it
	queue  *queue
	sub    broker.Subscription
	caps   broker.Capabilities

	prefetch   int                    // 0 while paused
	generation int                    // how often Consume was called; each call starts sent at 0
	sent       int                    // unsettled deliveries of this generation, which count against prefetch
	buffer     []*delivery            // sent, and not yet returned by Receive
	unsettled  map[*delivery]struct{} // of all generations
	waiting    int                    // settlements that wait for [Broker.Unblock]

	changed chan struct{} // see wake
	done    chan struct{}
	err     error // why the session has ended
}

func newSession(b *Broker, q *queue, sub broker.Subscription) *session {
	s := &session{
		server: b.server, broker: b, queue: q, sub: sub, caps: b.server.caps,
		unsettled: map[*delivery]struct{}{}, changed: make(chan struct{}), done: make(chan struct{}),
	}
	// A held message waits long in another queue, and a transient queue may be gone before it returns.
	s.caps.Hold = s.caps.Hold && !q.transient
	s.caps.SingleActive = q.singleActive
	s.caps.NativeLimit = q.nativeLimit // the queue drops a message after this many crashes
	// A redelivered message comes in its old place. So if the broker counts crashes itself (Counts), the queue keeps
	// its order. Otherwise the consumer records a crash by publishing a copy, which goes to the end of the queue.
	if s.caps.Counts {
		s.caps.Order = broker.OrderQueue
	}
	return s
}

// declareFailureQueues declares the queues in which failed messages wait: for a person (parked), for a long time
// (hold), and for each retry delay of the subscription (its Rungs).
func (s *session) declareFailureQueues() {
	s.server.declare(ParkedQueue(s.queue.name))
	if s.caps.Hold {
		s.server.declare(HoldQueue(s.queue.name))
	}
	if s.caps.Delay {
		for _, delay := range s.sub.Rungs {
			s.server.declare(rungQueue(delay))
		}
	}
}

func (s *session) Capabilities() broker.Capabilities { return s.caps }

func (s *session) Consume(_ context.Context, prefetch int) error {
	s.server.lock()
	defer s.server.unlock()
	switch {
	case s.err != nil:
		return s.err
	case prefetch < 1:
		return fmt.Errorf("membroker: prefetch %d: %w", prefetch, broker.ErrConfig)
	case s.prefetch > 0:
		return fmt.Errorf("membroker: consuming already: %w", broker.ErrConfig)
	}
	s.prefetch = prefetch
	s.sent = 0
	s.generation++
	s.queue.consumers = append(s.queue.consumers, s)
	s.queue.dispatch() // calls send for each message that a consumer has room for
	return nil
}

func (s *session) Pause(context.Context) error {
	s.server.lock()
	defer s.server.unlock()
	if s.err != nil {
		return s.err
	}
	s.pause()
	s.queue.dispatch() // if only one consumer is active at a time, the next one takes over
	return nil
}

func (s *session) pause() {
	s.prefetch = 0
	s.queue.dropConsumer(s)
	s.wake()
}

// wake tells whoever waits in Receive or Close to check again.
func (s *session) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *session) Receive(ctx context.Context) (broker.Delivery, error) {
	for {
		d, changed, err := s.next()
		if d != nil || err != nil {
			return d, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// next returns a delivery, an error, or else a channel to wait for. It returns the interface and not *delivery, so that
// Receive never returns an interface that holds a nil pointer.
func (s *session) next() (broker.Delivery, <-chan struct{}, error) {
	s.server.lock()
	defer s.server.unlock()
	switch {
	case s.err != nil:
		return nil, nil, s.err
	case len(s.buffer) > 0:
		d := s.buffer[0]
		s.buffer = s.buffer[1:]
		return d, nil, nil
	case s.prefetch == 0:
		return nil, nil, broker.ErrPaused
	}
	return nil, s.changed, nil
}

// send buffers a delivery of e for Receive. If the queue has a consumer timeout, the session ends unless the delivery
// is settled within that time.
func (s *session) send(e *entry) {
	d := newDelivery(s, e)
	s.sent++
	s.unsettled[d] = struct{}{}
	s.buffer = append(s.buffer, d)
	if limit := s.queue.consumerTimeout; limit > 0 {
		time.AfterFunc(limit, d.onConsumerTimeout)
	}
	s.wake()
}

// Probe fails if the broker has forgotten this consumer, as after [Broker.DropConsumers].
func (s *session) Probe(context.Context) error {
	s.server.lock()
	defer s.server.unlock()
	switch {
	case s.err != nil:
		return s.err
	case s.prefetch > 0 && !slices.Contains(s.queue.consumers, s):
		return fmt.Errorf("membroker: check %q: %w", s.queue.name, broker.ErrDetached)
	}
	return nil
}

// UpdateCrashRecord changes a small record that the broker keeps for the queue, and that outlasts the session. A
// consumer with strict order notes in it what its successor needs to tell a crash from a graceful stop. It implements
// the CrashRecorder of internal/driver/optional.
func (s *session) UpdateCrashRecord(_ context.Context, change func([]byte) []byte) error {
	s.server.lock()
	defer s.server.unlock()
	if s.err == nil {
		s.queue.crashRecord = change(s.queue.crashRecord)
	}
	return s.err
}

func (s *session) Done() <-chan struct{} { return s.done }

func (s *session) Err() error {
	s.server.lock()
	defer s.server.unlock()
	return s.err
}

// Close waits for pending settlements, and then ends the session. Its unsettled deliveries go back to the queue, and
// count as crashes unless the broker takes messages back without counting (FreeRelease).
func (s *session) Close(ctx context.Context) error {
	abandoned := s.awaitSettlements(ctx)
	s.server.lock()
	defer s.server.unlock()
	if s.err != nil {
		return nil
	}
	counted := !s.caps.FreeRelease
	s.end(broker.ErrClosed, counted)
	if abandoned > 0 {
		return fmt.Errorf("membroker: %d settlements were cut off: %w", abandoned, context.Cause(ctx))
	}
	return nil
}

// awaitSettlements pauses the session, and waits until no settlement is held up by [Broker.Block]. It returns how many
// were left when ctx ended.
func (s *session) awaitSettlements(ctx context.Context) int {
	for {
		n, changed := s.pauseAndCountWaiting()
		if n == 0 {
			return 0
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return n
		}
	}
}

// pauseAndCountWaiting returns how many settlements wait for [Broker.Unblock], and a channel that the next change
// closes. An ended session has none, because end fails them.
func (s *session) pauseAndCountWaiting() (int, <-chan struct{}) {
	s.server.lock()
	defer s.server.unlock()
	if s.err != nil {
		return 0, nil
	}
	if s.prefetch > 0 { // not again in later rounds of awaitSettlements, as each pause wakes all waiters
		s.pause()
	}
	return s.waiting, s.changed
}

// notify sends a notice to the consumer once the lock is free, because its callback may call the broker.
func (s *session) notify(kind broker.NoticeKind, text string) {
	if s.sub.Notify != nil {
		s.server.afterUnlock(func() { s.sub.Notify(broker.Notice{Kind: kind, Text: text}) })
	}
}

// end ends the session, fails its waiting settlements, and requeues its unsettled deliveries. counted says whether each
// of those counts as a crash.
func (s *session) end(reason error, counted bool) {
	if s.err != nil {
		return
	}
	s.err = reason
	s.pause()
	close(s.done)
	s.server.sessions = slices.DeleteFunc(s.server.sessions, func(o *session) bool { return o == s })
	s.server.failWaiting(s)
	for d := range s.unsettled { // in any order, as each returns to its old place
		s.queue.requeue(d.entry, counted)
	}
	clear(s.unsettled)
	s.buffer = nil
	s.queue.dispatch()
}

// sessionsOf returns the matching sessions in a new slice, so that the caller may end them while it iterates.
func (s *server) sessionsOf(which func(*session) bool) []*session {
	var found []*session
	for _, session := range s.sessions {
		if which(session) {
			found = append(found, session)
		}
	}
	return found
}
