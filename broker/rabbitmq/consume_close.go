package rabbitmq

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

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
	s.awaitClockSync(ctx)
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
	s.returnRoute.stop()
	ctx, cancel := context.WithTimeout(last, s.conn.timeout)
	defer cancel()
	s.requeueAndClose(ctx)
	s.lock.stop()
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
			s.awaitBurstOfAcks(ctx)
		}
		if stopped {
			_ = s.ch.Nack(0, true, true) // the close does the same if this fails
		}
		return closeChannel(ctx, s.conn, s.ch)
	}) // it fails only with the connection
}

// awaitBurstOfAcks gives the queue time for the acknowledgements that a close would lose. On RabbitMQ 4 the consumer of
// syncAcks takes a message, which returns out of turn: measured on 4.3.6, after 24 of 40 closes. So an order must wait instead.
func (s *session) awaitBurstOfAcks(ctx context.Context) {
	if s.closesWithoutCancel() && !s.capabilities.SingleActive && !s.conn.server.supportsZeroCredit() {
		wait.Sleep(ctx, ackBurstReset-time.Since(s.acks.lastWrite))
		return
	}
	_ = syncAcks(ctx, s.conn, s.ch, s.sub.Queue) // if this fails, some messages are delivered again
}

// closesWithoutCancel reports whether a cancel would break an order that matters. A quorum queue takes back the messages in
// transit to a cancelled consumer, and redelivers them before those that are given back afterwards.
func (s *session) closesWithoutCancel() bool {
	return s.capabilities.SingleActive || s.queueType == queueQuorum && (s.sub.CallerOrders || s.sub.StrictOrder)
}
