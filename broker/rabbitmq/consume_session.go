package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

// session is one attachment to one source queue: a channel that consumes, and
// a publisher for the copies.
type session struct {
	broker             *Broker
	conns              connPair
	conn               *conn
	ch                 *amqp.Channel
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
	unroutedSeen       atomic.Int64 // how many the last probe saw
	returnRouteMu      sync.Mutex   // held by checkReturnRoute and awaitPermission, and for good once the session is over

	readOnly atomic.Pointer[error] // why copies are refused for now, or nil

	ctx     context.Context // ends with the session
	cancel  context.CancelFunc
	stopped chan struct{} // closed when nothing of the session runs any more

	rpc        chan struct{} // has room for one request at a time on ch
	latestTag  atomic.Uint64 // the tag of the last delivery
	awaitedTag atomic.Uint64 // the tag that Receive waits for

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
		broker: b, conns: over, conn: c, ch: ch, sub: sub, queueType: source, names: l.names, parked: l.parked,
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

// teardown requeues the unsettled messages, if possible without counting a delivery, and waits for the
// session's goroutines.
func (s *session) teardown() {
	last := context.WithoutCancel(s.ctx)
	if s.hold != nil {
		ctx, cancel := context.WithTimeout(last, closeGrace)
		s.hold.stop(ctx)
		cancel()
	}
	s.copies.stop()
	s.urgentCopies.stop()
	s.acks.stop()
	s.receipts.stop()
	s.syncRequests.Wait()
	s.returnRouteMu.Lock()
	ctx, cancel := context.WithTimeout(last, s.conn.timeout)
	defer cancel()
	s.requeueAndClose(ctx)
}

// closeGrace is how long messages returning from the hold may take to arrive when the session ends.
const closeGrace = time.Second

// requeueAndClose returns everything unsettled to the queue and closes the channel. Closing counts as
// a delivery of every message, even unread ones, so it nacks them first where a nack is free.
// Elsewhere a nack would move them to the tail. It cancels the consumer before the nack, or the
// messages would come straight back. But cancelling a single active consumer would let the next one
// overtake them. There the close does both in one step, unless the consumer is already gone.
func (s *session) requeueAndClose(ctx context.Context) {
	if s.conn.lostErr() != nil || s.ch.IsClosed() {
		return
	}
	stopped := s.conn.server.nackIsFree() && (!s.closesWithoutCancel() || s.activeTag() == "") && s.stopConsumer(ctx) == nil
	_ = s.withChannelLock(ctx, func() error {
		if s.queueType != queueClassic && s.acks.inBurst() {
			_ = syncAcks(ctx, s.conn, s.ch, s.sub.Queue) // if this fails, some messages are delivered again
		}
		if stopped {
			_ = s.ch.Nack(0, true, true) // the close does the same if this fails
		}
		return closeChannel(ctx, s.conn, s.ch)
	}) // it fails only with the connection
}

// closesWithoutCancel reports whether a cancel would break an order that matters. A quorum queue takes back the messages in
// transit to a cancelled consumer, and redelivers them before those that are given back afterwards.
func (s *session) closesWithoutCancel() bool {
	return s.capabilities.SingleActive || s.queueType == queueQuorum && (s.sub.CallerOrders || s.sub.StrictOrder)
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

// Consume implements [broker.Session].
func (s *session) Consume(ctx context.Context, prefetch int) error {
	if prefetch < 1 || prefetch > maxPrefetch {
		return classified(broker.ErrConfig, "prefetch must be 1 to %d, not %d", maxPrefetch, prefetch)
	}
	return s.withChannelLock(ctx, func() error { return s.consume(ctx, prefetch) })
}

func (s *session) consume(ctx context.Context, prefetch int) error {
	if err := s.checkCanConsume(); err != nil {
		return err
	}
	s.acks.setPrefetch(prefetch)
	tag := s.nextTag(prefetch)
	var feed <-chan amqp.Delivery
	err := callEach(ctx, s.conn,
		// Per consumer: the next one on this channel may have another.
		func() error { return s.ch.Qos(prefetch, 0, false) },
		func() (err error) {
			feed, err = s.ch.Consume(s.sub.Queue, tag, false, false, false, false, amqp.Table{
				topology.ArgRelease: broker.CutText(strings.ToValidUTF8(s.sub.Release, ""), maxName), topology.ArgHold: s.sub.Hold.Milliseconds(),
			})
			return err
		})
	if err != nil {
		if breaksConnection(err) && s.queueType != queueClassic {
			s.broker.pool.isolate(s.sub.Queue)
		}
		return s.endWith(classifyRefusal(fmt.Sprintf("queue %q", s.sub.Queue), []grant{{Right: "read", Kind: "queue", Name: s.sub.Queue}}, err))
	}
	s.mu.Lock()
	s.feeds = append(s.feeds, feed)
	s.confirmedTag, s.paused = tag, false
	s.wakeReceivers()
	s.mu.Unlock()
	if s.hold != nil && s.mayPublish() {
		s.hold.start()
	}
	return nil
}

const maxPrefetch = 65535

// checkCanConsume says whether a consumer may be started.
func (s *session) checkCanConsume() error {
	if err := s.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tag != "" {
		return errors.New("rabbitmq: the session is already consuming: pause it first")
	}
	return nil
}

// nextTag names a consumer. It records the tag and the prefetch before the request, because the broker may cancel the
// consumer at once. Even its first message can end the connection before the broker answers.
func (s *session) nextTag(prefetch int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consumerSeq++
	s.doubtfulUpTo.CompareAndSwap(allTags, s.latestTag.Load())
	s.prefetch = prefetch
	name := broker.CutText(cmp.Or(s.sub.Name, s.broker.conf.Name), maxName)
	s.tag = fmt.Sprintf("%s %d", name, s.consumerSeq)
	return s.tag
}

// endWith ends the session after a request on its channel went wrong: the
// channel is closed by then, or in a state that nobody knows.
func (s *session) endWith(err error) error {
	s.end(err)
	return err
}

// wakeReceivers wakes the callers waiting in Receive. It is called with mu held.
func (s *session) wakeReceivers() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Pause implements [broker.Session].
func (s *session) Pause(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	if err := s.stopConsumer(ctx); err != nil {
		return s.endWith(err)
	}
	return nil
}

func (s *session) stopConsumer(ctx context.Context) error {
	return s.withChannelLock(ctx, func() error { return s.cancelConsumer(ctx) })
}

func (s *session) cancelConsumer(ctx context.Context) error {
	s.mu.Lock()
	tag := s.tag
	s.confirmedTag = ""
	s.mu.Unlock()
	if tag == "" {
		return nil
	}
	if err := s.cancelAfterInflight(ctx, tag); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tag, s.paused = "", true
	s.wakeReceivers()
	return nil
}

// Receive implements [broker.Session]. It reads from the client's own channel
// without a goroutine in between.
func (s *session) Receive(ctx context.Context) (broker.Delivery, error) {
	s.awaitedTag.Store(s.latestTag.Load() + 1)
	for {
		if err := s.Err(); err != nil {
			return nil, err
		}
		feed, paused, changed := s.feed()
		if feed == nil && paused {
			s.awaitedTag.Store(0) // the caller may work through its buffer before it asks again
			return nil, broker.ErrPaused
		}
		if ctx.Err() == nil {
			select { // under load a delivery is waiting, and this locks one channel instead of four
			case m, ok := <-feed:
				if ok {
					return s.newDelivery(&m), nil
				}
			default:
			}
		}
		select {
		case m, ok := <-feed:
			if ok {
				return s.newDelivery(&m), nil
			}
			s.removeFeed(feed)
		case <-changed:
		case <-s.ctx.Done():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *session) feed() (feed <-chan amqp.Delivery, paused bool, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.feeds) > 0 {
		feed = s.feeds[0]
	}
	return feed, s.paused, s.changed
}

// removeFeed removes an exhausted feed, even the last one. Its end means a pause, or that the session is about to end.
func (s *session) removeFeed(feed <-chan amqp.Delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.feeds) > 0 && s.feeds[0] == feed {
		s.feeds = s.feeds[1:]
	}
}

func (s *session) newDelivery(m *amqp.Delivery) *delivery {
	if last := s.latestTag.Swap(m.DeliveryTag); s.doubtfulUpTo.Load() > 0 {
		s.requeueDropped(last, m.DeliveryTag)
	}
	d := &delivery{session: s, tag: m.DeliveryTag}
	d.read(m, s.sub.Queue)
	d.readCapture(s.sub.Queue)
	d.verifyCapture(s.names, s.sub.Queue)
	return d
}

// Probe implements [broker.Session]. AMQP reports only the number of consumers, so a lost consumer shows only if it was
// the sole one. A quorum queue's leader reports that number even when it has lost its majority and cannot deliver.
func (s *session) Probe(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	receives, before := s.conn.trackInbound(), s.activeTag()
	q, err := inspectQueue(ctx, s.conn, s.sub.Queue)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) && receives() {
			return nil // the answer is behind a large message
		}
		if errors.Is(err, broker.ErrMissing) {
			return classified(broker.ErrDetached, "queue %q is gone", s.sub.Queue)
		}
		return err
	}
	consuming, proven := s.consumerProgress(before)
	if consuming && q.Consumers == 0 {
		return classified(broker.ErrDetached, "the broker lists no consumer for queue %q, although Holdfast is subscribed", s.sub.Queue)
	}
	if s.checkStarved(consuming && !proven && q.Messages > 0) {
		return classified(broker.ErrDetached, "%d messages wait in queue %q and the broker gives us none", q.Messages, s.sub.Queue)
	}
	if consuming && !proven && s.queueType != queueClassic {
		if err := s.broker.probeQuorum(ctx, s.sub.Queue); err != nil {
			return err
		}
	}
	return s.checkReturnRoute(ctx)
}

func (s *session) activeTag() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.confirmedTag
}

// consumerProgress reports whether the consumer with this tag still runs. One that started or ended
// during a probe may not have been counted. It also reports whether there is nothing to prove: because
// something came since the last probe, or because nothing can while the whole prefetch is
// unacknowledged.
func (s *session) consumerProgress(tag string) (consuming, proven bool) {
	latest := s.latestTag.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	came := latest != s.tagAtLastProbe
	s.tagAtLastProbe = latest
	return tag != "" && tag == s.confirmedTag && tag == s.tag, came || s.acks.unsettled(latest) >= s.prefetch
}

// checkStarved reports whether messages wait for the second time in a row while there is
// room for them here and somebody waits for one. A quorum queue gives them out in the same step in which it takes
// them in. But RabbitMQ 3.10 can leave a consumer behind when its queue is deleted and
// declared again at once: the new queue counts it and sends it nothing.
func (s *session) checkStarved(now bool) bool {
	now = now && s.queueType == queueQuorum && !s.capabilities.SingleActive && s.awaitedTag.Load() > s.latestTag.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.starved
	s.starved = now
	return now && before
}

// Close implements [broker.Session].
func (s *session) Close(ctx context.Context) error {
	s.mu.Lock()
	again := s.closing
	s.closing = true
	s.mu.Unlock()
	if again {
		return nil
	}
	if s.Err() == nil {
		if !s.closesWithoutCancel() {
			_ = s.stopConsumer(ctx) // what cannot be cancelled is closed below
		}
		if s.hold != nil {
			s.hold.stop(ctx)
		}
	}
	cut := s.awaitSettlements(ctx)
	s.receipts.flush(ctx)
	s.end(broker.ErrClosed)
	select {
	case <-s.stopped:
	case <-ctx.Done(): // the rest ends by itself, at the latest with the connection
	}
	return cut
}

// awaitSettlements waits for the settlements that were handed over.
func (s *session) awaitSettlements(ctx context.Context) error {
	select {
	case <-s.settling.wait():
		return nil
	case <-s.ctx.Done():
		return nil // each settlement reports that itself
	case <-ctx.Done():
		if n := s.settling.n.Load(); n > 0 {
			return fmt.Errorf("rabbitmq: %d settlements were cut off: the broker redelivers them: %w", n, ctx.Err())
		}
		return nil
	}
}
