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
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
)

// This file creates a session, watches for its end, and closes it. session_subscribe.go, delivery.go, settle.go and
// acker.go follow a message through it.

// session consumes one queue, the source, on one channel. When a message fails, it publishes a copy to a delay queue,
// the hold queue or the parked queue, and then acknowledges the original. A session that has ended is not reused: the
// caller opens a new one.
//
// Two kinds of tag occur: a delivery tag numbers the deliveries of the channel, and a consumer tag names an AMQP
// consumer. A probe is the check of the consumer's health, for which the caller calls Probe at intervals.
type session struct {
	broker        *Broker
	conns         connPair // for consuming and for publishing
	conn          *conn    // the connection of ch
	ch            *amqp.Channel
	channelNumber uint16 // the AMQP number of ch, by which conn counts the large bodies that arrive
	sub           broker.Subscription
	queueType     queueType
	names         names  // of Holdfast's own exchanges and queues
	parked        string // the name of the parked queue
	capabilities  broker.Capabilities
	acks          *acker
	copies        *publisher

	// urgentCopies publishes the copies that replace a message before the queue's delivery limit drops it. They must
	// not wait in copies, which stalls while one of its target queues has no majority of replicas.
	urgentCopies *publisher

	hold        *holdReturner    // moves held messages back when they are due; nil if the source has no hold queue
	settling    inflightCounter  // deliveries whose ack, nack or copy has begun, and has no outcome yet
	receipts    receiptPublisher // tells a database of failed messages how its replayed ones have fared
	returnPath  returnPath       // the exchanges and keys by which copies come back to the source
	returnRoute returnRoute      // keeps that path declared

	replayOutcomeBytes atomic.Int64    // the size of the reports on replayed messages that wait in copies
	clockSync          inflightCounter // the request for the broker's time, while it is open

	ctx     context.Context // ends with the session
	cancel  context.CancelFunc
	stopped chan struct{} // closed when nothing of the session runs any more

	channelLock chan struct{} // a lock that allows one request at a time on ch

	// With a strict order, one replica of the service consumes at a time. channelLock guards both fields.
	lock    consumerLock // the lock on the broker that decides which
	standby *standby     // set while this session waits for that lock

	turn turnLease // see ConfirmTurn

	idleProbes atomic.Int64  // consecutive probes in which a replicated queue sent nothing, despite room for it
	latestTag  atomic.Uint64 // the tag of the last delivery
	awaitedTag atomic.Uint64 // the delivery tag that Receive waits for; if above latestTag, it counts as waiting
	roundTrip  atomic.Int64  // in nanoseconds, as measured when the last consumer was started

	orderInDoubt atomic.Bool // a consumer has started or requeued since the last delivery; see mayBeOutOfTurn

	// The broker takes back a delivery that stays unacknowledged for longer than its consumer timeout, and does not say
	// which. The deliveries up to this tag may be affected.
	maybeOverdueUpTo atomic.Uint64

	mu             sync.Mutex
	err            error // why the session has ended
	closing        bool
	tag            string                 // of the running consumer, or empty
	confirmedTag   string                 // the same, but only from the broker's answer until we ask to end it
	consumerSeq    int                    // how many consumers were started; it makes their tags unique
	prefetch       int                    // of the latest consumer
	tagAtLastProbe uint64                 // latestTag at the last probe
	starved        bool                   // the last probe saw ready messages that the broker did not send
	feeds          []<-chan amqp.Delivery // one for each consumer that may still have deliveries, the oldest first
	paused         bool
	changed        chan struct{}  // closed and replaced when feeds or paused change
	syncWaiters    []func(error)  // those who wait until the broker has read our acks; see afterBrokerRead
	syncRequests   sync.WaitGroup // the goroutines that ask the broker on their behalf
}

var (
	_ prefetch.Adaptive       = (*session)(nil)
	_ prefetch.ArrivalCounter = (*session)(nil)
	_ optional.AckBatcher     = (*session)(nil)
)

// newSession opens the channel and starts the session's goroutines. The session is paused until Consume is called.
// holdLimited says that the hold queue has a delivery limit. For the meaning of each capability, see
// [broker.Capabilities].
func newSession(ctx context.Context, b *Broker, conns connPair, sub broker.Subscription, l layout, holdLimited bool) (*session, error) {
	c, err := conns.consume.get(ctx)
	if err != nil {
		return nil, err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return nil, err
	}
	source, hasHold := l.source.queueType, l.source.supportsHold(sub.Queue)
	s := &session{
		broker: b, conns: conns, conn: c, ch: ch, sub: sub, queueType: source, names: l.names, parked: l.parked, returnPath: l.returnPath(),
		channelLock: make(chan struct{}, 1), stopped: make(chan struct{}), paused: true, changed: make(chan struct{}),
		capabilities: broker.Capabilities{
			Broker: c.server.String(), Delay: true, Hold: hasHold, Replies: sub.Replies, Stamp: true, MaxHeaders: transitHeaderLimit,
			Counts: source == queueQuorum, FreeRelease: source == queueQuorum && c.server.nackIsFree(),
			NativeLimit: l.source.deliveryLimit, SingleActive: l.source.singleActive, Expires: l.source.expires,
		},
	}
	// A quorum queue counts deliveries, so a message keeps its place after a crash. A classic queue does not: there the
	// consumer records the crash in a copy, which goes to the end of the queue.
	if source == queueQuorum {
		s.capabilities.Order = broker.OrderQueue
	}
	s.channelNumber = channelNumber(ch)
	s.ArrivedBodies() // resets the count, which may be left from an earlier channel with that number
	s.returnRoute.session = s
	s.lock = consumerLock{session: s, dead: deadHolders{session: s}}
	s.ctx, s.cancel = context.WithCancel(b.ctx)
	s.acks = newAcker(ch, ackWriteTimeout(c, ackTimeout), s.requestFailed)
	// A late confirm drops the connection, so move this queue to spare ones, where it does not disturb the others.
	policy := copyErrorPolicy{onUnconfirmed: func() { b.pool.isolate(sub.Queue) }}
	s.copies = newPublisher(s.ctx, conns.publish, policy, s.notify, s.end)
	s.urgentCopies = newPublisher(s.ctx, conns.publish, policy, s.notify, s.end)
	if hasHold {
		s.hold = newHoldReturner(s, holdLimited)
	}
	go s.acks.run()
	go s.copies.run()
	go s.urgentCopies.run()
	// The buffer for cancels only saves the client a wait. Its size is not critical, since watch keeps reading.
	go s.watch(ch.NotifyClose(make(chan *amqp.Error, 1)), ch.NotifyCancel(make(chan string, 4)))
	return s, nil
}

// Capabilities implements [broker.Session].
func (s *session) Capabilities() broker.Capabilities { return s.capabilities }

// Link implements [prefetch.Adaptive]: it describes the connection to the code that chooses the prefetch. It reports
// only the round trip, and no Ceiling, so that code never raises the prefetch. A large one is risky here: AMQP
// cannot bound it in bytes, and the consumer timeout runs while messages wait. Nor can the session resize a running
// consumer, because a quorum queue fixes the prefetch at its start.
func (s *session) Link() prefetch.Link {
	return prefetch.Link{RoundTrip: time.Duration(s.roundTrip.Load())}
}

// FlushAcks implements [optional.AckBatcher]: it writes the acknowledgements that wait for their batch.
func (s *session) FlushAcks() { s.acks.flushEarly() }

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

// watch waits for the session's end, whoever brings it about, and then tears it down.
//
// RabbitMQ 4 closes the connection with an internal error if it cannot convert a message that came over AMQP 1.0. So
// after such an error, watch makes the next session search for that message: see repair.go.
func (s *session) watch(closes <-chan *amqp.Error, cancels <-chan string) {
	var cancelHandlers sync.WaitGroup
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
				// onCancelled makes requests, so it needs a goroutine: the client reads no answer while it waits for
				// this loop to take further cancels.
				cancelHandlers.Go(func() { s.onCancelled(tag) })
			}
		case <-s.ctx.Done():
			alive = false
		}
	}
	cancelHandlers.Wait()
	s.teardown()
	if errors.Is(s.Err(), errBrokerInternal) {
		s.broker.recordConversionFailure(s.sub.Queue, conversionFailure{maxUnacked: s.prefetch})
	}
	s.broker.removeSession(s)
	close(s.stopped)
}

// closedError says why the consuming channel was closed. It does not report PRECONDITION_FAILED as a declaration that
// differs, as other channels do: here it means that a delivery was kept too long, or acknowledged twice.
func (s *session) closedError(amqpErr *amqp.Error) error {
	if lost := s.conn.lostErr(); lost != nil {
		return lost
	}
	switch {
	case amqpErr == nil:
		return classified(broker.ErrClosed, "the channel was closed")
	case !isChannelError(amqpErr.Code):
		return lostError(s.conn.endpoint, amqpErr) // the whole connection is lost, and conn.watch has not recorded that yet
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
	// The cause may be a consumer timeout, which this session would survive. Any delivery may then have been taken
	// back.
	if ours && s.pausesOnTimeout() {
		s.maybeOverdueUpTo.Store(allTags)
	}
	return ours
}

// cancelledError finds out why the broker cancelled the consumer, since its frame gives no reason. Either the queue was
// deleted or moved, or, from RabbitMQ 4.3 on, a delivery from a quorum queue has exceeded the consumer timeout.
func (s *session) cancelledError() error {
	q, err := inspectQueue(s.ctx, s.conn, s.sub.Queue)
	// Tell the two apart by whether it is still the same queue. After a timeout the queue still counts the cancelled
	// consumer, whereas one that was deleted and declared again has none. A single active consumer is not counted
	// either way. There the sign is that the overdue message is ready again.
	messageIsBack := s.capabilities.SingleActive && q.Messages > 0
	sameQueue := q.Consumers > 0 || messageIsBack
	cancelsOnTimeout := s.queueType != queueClassic && s.conn.server.cancelsOnConsumerTimeout()
	if err == nil && sameQueue && cancelsOnTimeout {
		return s.consumerTimeoutError()
	}
	return classified(broker.ErrDetached, "the broker cancelled the consumer of queue %q: the queue was deleted or moved", s.sub.Queue)
}

// withChannelLock runs request with exclusive use of the channel. It waits for the lock until ctx ends.
func (s *session) withChannelLock(ctx context.Context, request func() error) error {
	select {
	case s.channelLock <- struct{}{}:
		defer func() { <-s.channelLock }()
		return request()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pingChannel makes a request that changes nothing, by repeating basic.qos. It waits for the answer even if the session
// ends, since the channel takes no other request until then. The caller holds channelLock.
func (s *session) pingChannel() error {
	s.mu.Lock()
	prefetch := max(s.prefetch, 1) // any value is harmless: each new consumer sets its own
	s.mu.Unlock()
	return callErr(context.WithoutCancel(s.ctx), s.conn, func() error { return s.ch.Qos(prefetch, noByteLimit, perConsumer) })
}

// requestFailed ends the session, unless the channel is closed: then watch is about to end it with the broker's reason.
func (s *session) requestFailed(err error) {
	if !s.ch.IsClosed() {
		s.end(err)
	}
}

// ackWriteTimeout returns the function that the acker calls before each write: it starts a timer, and returns the
// timer's Stop. If the timer fires, the acknowledgements could not be written in time, and it drops the connection.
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

// Closing a session has two parts: Close lets the work in progress finish, and teardown, which follows every end of a
// session, gives the remaining messages back to the broker.

// Close implements [broker.Session]. It stops consuming, and stops returning messages from the hold queue. It then
// waits for the acknowledgements and copies in flight. It returns an error if ctx cuts some off.
func (s *session) Close(ctx context.Context) error {
	s.mu.Lock()
	alreadyClosing := s.closing
	s.closing = true
	s.mu.Unlock()
	if alreadyClosing {
		return nil
	}
	if s.Err() == nil { // the session has not ended by itself
		// Where a cancel would break the order of the messages, the consumer stays until its channel is closed.
		if !s.closesWithoutCancel() {
			_ = s.stopConsumer(ctx) // what cannot be cancelled is closed below
		}
		if s.hold != nil {
			s.hold.stop(ctx)
		}
	}
	s.awaitClockSync(ctx) // a request for the broker's time may be running on this session
	cutOff := s.awaitSettlements(ctx)
	s.receipts.flush(ctx)   // the reports on how replayed messages have fared
	s.end(broker.ErrClosed) // starts teardown, after which s.stopped is closed
	select {
	case <-s.stopped:
	case <-ctx.Done(): // the rest ends by itself, at the latest with the connection
	}
	return cutOff
}

// awaitSettlements waits until each call of [delivery.Settle] has its outcome.
func (s *session) awaitSettlements(ctx context.Context) error {
	select {
	case <-s.settling.wait():
		return nil
	case <-s.ctx.Done():
		return nil // the session has ended, which each settlement reports to its own caller
	case <-ctx.Done():
		if n := s.settling.n.Load(); n > 0 {
			return fmt.Errorf("rabbitmq: %d settlements were cut off: the broker redelivers them: %w", n, ctx.Err())
		}
		return nil
	}
}

// teardown requeues the unsettled messages, if possible without counting a delivery, and waits for the
// session's goroutines.
func (s *session) teardown() {
	uncancelled := context.WithoutCancel(s.ctx)
	if s.hold != nil {
		ctx, cancel := context.WithTimeout(uncancelled, closeGrace)
		s.hold.stop(ctx)
		cancel()
	}
	// The original of a stored copy is still to be acknowledged, so the two publishers of copies stop before the acker.
	s.copies.stop()
	s.urgentCopies.stop()
	s.acks.stop()
	s.receipts.stop()
	s.syncRequests.Wait()
	s.returnRoute.stop() // the checks of the route by which copies return to the queue
	ctx, cancel := context.WithTimeout(uncancelled, s.conn.timeout)
	defer cancel()
	s.requeueAndClose(ctx)
	s.lock.stop() // last: with a strict order, this lets the next consumer in, which must find the messages back in place
}

// closeGrace is how long a closing session waits for its background publishes, such as held messages that are
// returning.
const closeGrace = time.Second

// requeueAndClose returns all unsettled messages to the queue, and closes the channel.
//
// Closing counts as a delivery of every message, even unread ones. So from RabbitMQ 4.3 on, where a nack counts
// nothing, it nacks them first. On older brokers a nack would move them to the tail. The consumer must be cancelled
// before the nack, or the messages would come straight back. Where a cancel would break the order, the close does both
// in one step, unless the consumer is already gone.
func (s *session) requeueAndClose(ctx context.Context) {
	if s.conn.lostErr() != nil || s.ch.IsClosed() {
		return
	}
	cancelled := false
	if s.conn.server.nackIsFree() && s.mayCancelBeforeClose() {
		cancelled = s.stopConsumer(ctx) == nil
	}
	_ = s.withChannelLock(ctx, func() error {
		// A close can lose the tail of a burst of acknowledgements to a quorum queue. An unknown type may be one.
		if s.queueType != queueClassic && s.acks.inBurst() {
			s.awaitBurstOfAcks(ctx)
		}
		if cancelled {
			_ = s.ch.Nack(everyTag, andEarlier, withRequeue) // the close does the same if this fails
		}
		return closeChannel(ctx, s.conn, s.ch)
	}) // it fails only with the connection
}

// mayCancelBeforeClose reports whether a cancel breaks no order, or there is no consumer left to cancel.
func (s *session) mayCancelBeforeClose() bool { return !s.closesWithoutCancel() || s.activeTag() == "" }

// awaitBurstOfAcks gives a quorum queue time to process the latest acknowledgements, which a close would lose. Usually
// syncAcks does that, by starting and cancelling a consumer. But on RabbitMQ 4 that consumer takes a message, which
// returns out of turn (measured on 4.3.6, after 24 of 40 closes). So a session that must keep the order sleeps instead,
// until the broker's buffer is empty.
func (s *session) awaitBurstOfAcks(ctx context.Context) {
	// A second consumer gets no message if it has to wait behind a single active one, or can ask for none (zero
	// credit).
	orderMatters := s.closesWithoutCancel()
	if orderMatters && !s.capabilities.SingleActive && !s.conn.server.supportsZeroCredit() {
		wait.Sleep(ctx, ackBurstReset-time.Since(s.acks.lastWrite))
		return
	}
	_ = syncAcks(ctx, s.conn, s.ch, s.sub.Queue) // if this fails, some messages are delivered again
}

// closesWithoutCancel reports whether cancelling the consumer before the close would break an order that matters. The
// successor of a single active consumer would overtake our unsettled messages. And a quorum queue takes back the
// messages in transit to a cancelled consumer, and redelivers them before those that are given back afterwards. That
// matters if the caller keeps an order by key (CallerOrders) or of the whole queue (StrictOrder).
func (s *session) closesWithoutCancel() bool {
	if s.capabilities.SingleActive {
		return true
	}
	ordered := s.sub.CallerOrders || s.sub.StrictOrder
	return s.queueType == queueQuorum && ordered
}

// inflightCounter counts operations in flight, and signals when there are none.
type inflightCounter struct {
	n atomic.Int64

	mu   sync.Mutex
	idle chan struct{}
}

func (t *inflightCounter) add() { t.n.Add(1) }

func (t *inflightCounter) done() {
	if t.n.Add(-1) == 0 {
		t.signal()
	}
}

func (t *inflightCounter) signal() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.idle != nil && t.n.Load() == 0 { // another operation may have begun since
		close(t.idle)
		t.idle = nil
	}
}

// wait returns a channel that is closed when nothing is under way.
func (t *inflightCounter) wait() <-chan struct{} {
	t.mu.Lock()
	if t.idle == nil {
		t.idle = make(chan struct{})
	}
	idle := t.idle
	t.mu.Unlock()
	if t.n.Load() == 0 {
		t.signal()
	}
	return idle
}
