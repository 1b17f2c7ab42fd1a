package rabbitmq

import (
	"context"
	"math"

	amqp "github.com/rabbitmq/amqp091-go"
)

// noCreditArgs are the arguments of a consumer that takes nothing. From RabbitMQ 4 on there is no such consumer.
func noCreditArgs() amqp.Table {
	return amqp.Table{"x-credit": amqp.Table{"credit": int64(0), "drain": false}}
}

// cancelWithHandover cancels a consumer. Its unacknowledged messages stay with its channel.
//
// Before RabbitMQ 4 that harms a classic queue with a single active consumer while messages wait: see
// [serverVersion.servesAfterCancel]. So the next one in turn is a consumer of ours that takes nothing.
// It goes with its channel, and then the queue serves the one after it. Where we may not ask for the
// queue's type, it does no harm either.
//
// Refused: closing the consumer's own channel, which would requeue messages that handlers have finished.
func cancelWithHandover(ctx context.Context, c *conn, ch *amqp.Channel, queue string, of queueType, tag string) error {
	return callErr(ctx, c, func() error {
		if of == queueQuorum || c.server.servesAfterCancel() {
			return ch.Cancel(tag, false)
		}
		between, err := c.Channel()
		if err != nil {
			return err
		}
		defer between.Close()
		first := noCreditArgs()
		first["x-priority"] = int32(math.MaxInt32)
		if _, err := between.Consume(queue, "holdfast hands over", false, false, false, false, first); err != nil {
			return err
		}
		return ch.Cancel(tag, false)
	})
}

// cancelAfterInflight ends the session's consumer once the messages that are on their way to it have arrived.
//
// A quorum queue takes back what it had sent to a cancelled consumer. Before RabbitMQ 4.3 that counts
// as a delivery, and drops the messages at their delivery limit. Each acknowledgement triggers another
// delivery, so acknowledgements wait meanwhile.
//
// Those of a single active consumer always wait. Its end can take several round trips, and a message
// delivered in that time would run beside the next consumer's.
func (s *session) cancelAfterInflight(ctx context.Context, tag string) error {
	end := func() error { return cancelWithHandover(ctx, s.conn, s.ch, s.sub.Queue, s.queueType, tag) }
	if s.queueType == queueQuorum && s.conn.server.supportsZeroCredit() && !s.keepsOrder() {
		return s.acks.writeLock.run(ctx, func() error {
			// Once for the acknowledgements that the channel buffers, and once for the deliveries that they trigger.
			for range 2 {
				if err := syncAcks(ctx, s.conn, s.ch, s.sub.Queue); err != nil {
					return err
				}
			}
			return end()
		})
	}
	if s.queueType == queueQuorum && s.conn.server.needsIdleLink() && !s.keepsOrder() {
		return s.acks.writeLock.run(ctx, func() error {
			s.awaitTriggeredDeliveries(ctx)
			return end()
		})
	}
	if s.capabilities.SingleActive {
		return s.acks.writeLock.run(ctx, end)
	}
	return end()
}

// keepsOrder reports whether ours is a single active consumer that takes one message at a time. It
// ends before its last acknowledgement, so nothing is on its way. And it must not linger: the active
// role could pass to a consumer that is leaving too, whose message would then run after those of the
// next one, or beside them.
func (s *session) keepsOrder() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.capabilities.SingleActive && s.prefetch == 1
}
