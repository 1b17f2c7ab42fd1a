package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
)

// session is one attachment to one source queue: a channel that consumes, and
// a publisher for the copies.
type session struct {
	broker             *Broker
	conns              connPair
	conn               *conn
	ch                 *amqp.Channel
	channelNumber      uint16
	sub                broker.Subscription
	queueType          queueType
	names              names
	parked             string
	capabilities       broker.Capabilities
	acks               *acker
	copies             *publisher
	urgentCopies       *publisher    // for stamps near the delivery limit: a queue without a majority stalls the channel of copies
	hold               *holdReturner // nil where there is none
	settling           inflightCounter
	receipts           receiptPublisher
	replayOutcomeBytes atomic.Int64 // of the replay outcomes that wait among the copies
	returnPath         returnPath
	returnRoute        returnRoute

	clockSync inflightCounter // see [brokerClock.startSync]

	ctx     context.Context // ends with the session
	cancel  context.CancelFunc
	stopped chan struct{} // closed when nothing of the session runs any more

	rpc        chan struct{} // has room for one request at a time on ch
	standby    *standby      // while the session waits for its turn; guarded by rpc
	lock       consumerLock  // guarded by rpc
	idleProbes atomic.Int64  // in a row, between which nothing came
	latestTag  atomic.Uint64 // the tag of the last delivery
	awaitedTag atomic.Uint64 // the tag that Receive waits for

	roundTrip atomic.Int64 // in nanoseconds, as measured by the last subscribe

	doubtfulUpTo atomic.Uint64 // the broker may have taken back the deliveries up to this tag

	mu             sync.Mutex
	err            error
	closing        bool
	tag            string // of the running consumer, or empty
	confirmedTag   string // the same, but only from the broker's answer until we ask to end it
	consumerSeq    int
	prefetch       int
	tagAtLastProbe uint64                 // latestTag at the last probe
	starved        bool                   // messages waited then that did not come
	feeds          []<-chan amqp.Delivery // the oldest first
	paused         bool
	changed        chan struct{} // closed when feeds or paused change
	syncWaiters    []func(error) // see afterBrokerRead
	syncRequests   sync.WaitGroup
}

var (
	_ prefetch.Adaptive       = (*session)(nil)
	_ prefetch.ArrivalCounter = (*session)(nil)
	_ optional.AckBatcher     = (*session)(nil)
)

func newSession(ctx context.Context, b *Broker, over connPair, sub broker.Subscription, l layout, holdLimited bool) (*session, error) {
	c, err := over.consume.get(ctx)
	if err != nil {
		return nil, err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return nil, err
	}
	source, holds := l.source.queueType, l.source.supportsHold(sub.Queue)
	s := &session{
		broker: b, conns: over, conn: c, ch: ch, sub: sub, queueType: source, names: l.names, parked: l.parked, returnPath: l.returnPath(),
		rpc: make(chan struct{}, 1), stopped: make(chan struct{}), paused: true, changed: make(chan struct{}),
		capabilities: broker.Capabilities{
			Broker: c.server.String(), Delay: true, Hold: holds, Replies: sub.Replies, Stamp: true, MaxHeaders: transitHeaderLimit,
			Counts: source == queueQuorum, FreeRelease: source == queueQuorum && c.server.nackIsFree(),
			NativeLimit: l.source.deliveryLimit, SingleActive: l.source.singleActive, Expires: l.source.expires,
		},
	}
	if source == queueQuorum { // on a classic queue, only a copy at its end can count a crash
		s.capabilities.Order = broker.OrderQueue
	}
	s.channelNumber = channelNumber(ch)
	s.ArrivedBodies() // those are of an earlier channel with that number
	s.returnRoute.session = s
	s.lock = consumerLock{session: s, dead: deadHolders{session: s}}
	s.ctx, s.cancel = context.WithCancel(b.ctx)
	s.acks = newAcker(ch, ackWriteTimeout(c, ackTimeout), s.ackFailed)
	policy := copyErrorPolicy{onUnconfirmed: func() { b.pool.isolate(sub.Queue) }}
	s.copies = newPublisher(s.ctx, over.publish, policy, s.notify, s.end)
	s.urgentCopies = newPublisher(s.ctx, over.publish, policy, s.notify, s.end)
	if holds {
		s.hold = newHoldReturner(s, holdLimited)
	}
	go s.acks.run()
	go s.copies.run()
	go s.urgentCopies.run()
	go s.watch(ch.NotifyClose(make(chan *amqp.Error, 1)), ch.NotifyCancel(make(chan string, 4)))
	return s, nil
}

// Capabilities implements [broker.Session].
func (s *session) Capabilities() broker.Capabilities { return s.capabilities }

// Link implements [prefetch.Adaptive]. The session is no Resizer, because a quorum queue fixes a consumer's prefetch at its start.
// It names no ceiling, because AMQP cannot bound a grown prefetch in bytes, and the consumer timeout runs while messages wait.
func (s *session) Link() prefetch.Link {
	return prefetch.Link{RoundTrip: time.Duration(s.roundTrip.Load())}
}

// FlushAcks implements [optional.AckBatcher].
func (s *session) FlushAcks() { s.acks.hurry() }

// Done implements [broker.Session].
func (s *session) Done() <-chan struct{} { return s.ctx.Done() }

// Err implements [broker.Session].
func (s *session) Err() error {
	if s.ctx.Err() == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

func (s *session) notify(n broker.Notice) {
	if s.sub.Notify != nil {
		s.sub.Notify(n)
	}
}

// end ends the session for the reason err. The first reason stays.
func (s *session) end(err error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = s.conn.classify(err)
	}
	s.mu.Unlock()
	s.cancel()
}

// watch waits for the session's end, whoever brings it about, and takes it
// down.
func (s *session) watch(closes <-chan *amqp.Error, cancels <-chan string) {
	var asking sync.WaitGroup
	for alive := true; alive; {
		select {
		case amqpErr := <-closes:
			s.end(s.closedError(amqpErr))
		case tag, ok := <-cancels:
			if !ok {
				cancels = nil
				continue
			}
			if s.lostConsumer(tag) {
				// Ask in another goroutine: the client reads nothing while it waits for this loop to take further cancels.
				asking.Go(func() { s.onCancelled(tag) })
			}
		case <-s.ctx.Done():
			alive = false
		}
	}
	asking.Wait()
	s.teardown()
	if errors.Is(s.Err(), errBrokerInternal) {
		s.broker.recordConversionFailure(s.sub.Queue, conversionFailure{maxUnacked: s.prefetch})
	}
	s.broker.removeSession(s)
	close(s.stopped)
}

// closedError says why the consuming channel was closed. A 406 is not a
// mismatch here, but a delivery that was held too long or settled twice.
func (s *session) closedError(amqpErr *amqp.Error) error {
	if lost := s.conn.lostErr(); lost != nil {
		return lost
	}
	switch {
	case amqpErr == nil:
		return classified(broker.ErrClosed, "the channel was closed")
	case !isChannelError(amqpErr.Code):
		return lostError(s.conn.endpoint, amqpErr) // the channel heard of it before the connection's watch did
	case consumerTimeoutPattern.MatchString(amqpErr.Reason):
		return s.consumerTimeoutError()
	}
	if taken := exclusiveError(fmt.Sprintf("queue %q", s.sub.Queue), amqpErr); taken != nil {
		return taken
	}
	return classified(broker.ErrDetached, "the broker closed the channel that consumes queue %q: %s", s.sub.Queue, amqpErr.Reason)
}

// consumerTimeoutError is the error for a delivery that exceeded the broker's consumer timeout.
func (s *session) consumerTimeoutError() error {
	return classified(broker.ErrOverdue, "a delivery from queue %q was not settled within the broker's consumer timeout, "+
		"and the broker took it back", s.sub.Queue)
}

// lostConsumer records a consumer that the broker cancelled, and reports whether it was the running one.
func (s *session) lostConsumer(tag string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ours := tag == s.tag
	if ours {
		s.tag = ""
	}
	if ours && s.outlivesTimeout() {
		s.doubtfulUpTo.Store(allTags)
	}
	return ours
}

// cancelledError says why the broker cancelled the consumer: its frame says nothing. From RabbitMQ 4.3 on a quorum queue
// does so for a delivery that was held too long. It takes back only that delivery, and still counts the consumer. A queue
// that was deleted and declared again does not count it. Nor is a single active consumer counted: there the sign is that
// the message waits again.
func (s *session) cancelledError() error {
	q, err := inspectQueue(s.ctx, s.conn, s.sub.Queue)
	same := q.Consumers > 0 || s.capabilities.SingleActive && q.Messages > 0
	if err == nil && same && s.queueType != queueClassic && s.conn.server.cancelsOnConsumerTimeout() {
		return s.consumerTimeoutError()
	}
	return classified(broker.ErrDetached, "the broker cancelled the consumer of queue %q: the queue was deleted or moved", s.sub.Queue)
}

// withChannelLock runs request with exclusive use of the channel. It waits for the lock until ctx ends.
func (s *session) withChannelLock(ctx context.Context, request func() error) error {
	select {
	case s.rpc <- struct{}{}:
		defer func() { <-s.rpc }()
		return request()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ackFailed ends the session, unless the channel is closed: then watch is
// about to hear why, and knows better.
func (s *session) ackFailed(err error) {
	if !s.ch.IsClosed() {
		s.end(err)
	}
}

// ackWriteTimeout drops the connection if one batch of acknowledgements cannot be
// written in time.
func ackWriteTimeout(c *conn, within time.Duration) func() func() bool {
	return func() func() bool {
		return time.AfterFunc(within, func() {
			c.drop(classified(broker.ErrUnreachable, "an acknowledgement could not be written to %s within %v", c.endpoint, within))
		}).Stop
	}
}

// endWith ends the session after a request on its channel went wrong: the
// channel is closed by then, or in a state that nobody knows.
func (s *session) endWith(err error) error {
	s.end(err)
	return err
}
