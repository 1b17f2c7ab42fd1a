package rabbitmq

// Closing a session has two parts: Close lets the work in progress finish, and teardown, which follows every end of a
// session, gives the remaining messages back to the broker.

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// Close implements [broker.Session]. It stops consuming, and stops returning messages from the hold queue, where failed
// ones wait. It then waits for the acknowledgements and copies in flight. It returns an error if ctx cuts some off.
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
