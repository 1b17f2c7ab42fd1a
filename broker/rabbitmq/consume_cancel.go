package rabbitmq

// A plain basic.cancel can reorder a queue, or cost messages one of their limited deliveries. This section cancels
// consumers without those effects, where it can.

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
// Before RabbitMQ 4, cancelling the single active consumer of a classic queue lets new messages overtake the waiting
// ones: see [serverVersion.servesAfterCancel]. So a placeholder consumer with the highest priority and no credit takes
// over first. The placeholder is not cancelled: its channel is closed, after which the queue serves the next consumer
// properly. This also does no harm to a queue of unknown type.
//
// Closing the consumer's channel instead would requeue messages that handlers have finished.
func cancelWithHandover(ctx context.Context, c *conn, ch *amqp.Channel, queue string, kind queueType, tag string) error {
	return callErr(ctx, c, func() error {
		if kind == queueQuorum || c.server.servesAfterCancel() {
			return ch.Cancel(tag, awaitReply)
		}
		placeholder, err := c.Channel()
		if err != nil {
			return err
		}
		defer placeholder.Close()
		args := noCreditArgs()
		args["x-priority"] = int32(math.MaxInt32)
		if _, err := placeholder.Consume(queue, "holdfast hands over", manualAck, notExclusive, allowLocal, awaitReply, args); err != nil {
			return err
		}
		return ch.Cancel(tag, awaitReply)
	})
}

// cancelAfterInflight cancels the session's consumer once the messages that are on their way to it have arrived.
//
// A quorum queue takes back what it had sent to a cancelled consumer. Before RabbitMQ 4.3 that counts as a delivery,
// and drops the messages at their delivery limit. Each acknowledgement triggers another delivery, so it holds
// s.acks.writeLock meanwhile, which keeps the session's acknowledgements from being sent.
//
// A single active consumer takes that lock on every version. Cancelling it can take several round trips, and a message
// delivered in that time would run at the same time as the next consumer's.
func (s *session) cancelAfterInflight(ctx context.Context, tag string) error {
	end := func() error { return cancelWithHandover(ctx, s.conn, s.ch, s.sub.Queue, s.queueType, tag) }
	if s.queueType == queueQuorum && s.conn.server.supportsZeroCredit() && !s.keepsOrder() { // RabbitMQ 3
		return s.acks.writeLock.run(ctx, func() error {
			// syncAcks makes a round trip to the queue, which answers in order. These versions let it do so without
			// taking a message. Do it once for the acknowledgements that the channel buffers, and once for the
			// deliveries that they trigger.
			for range 2 {
				if err := syncAcks(ctx, s.conn, s.ch, s.sub.Queue); err != nil {
					return err
				}
			}
			return end()
		})
	}
	if s.queueType == queueQuorum && s.conn.server.needsIdleLink() && !s.keepsOrder() { // RabbitMQ 4.0 to 4.2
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

// keepsOrder reports whether the session is a single active consumer that takes one message at a time. Such a session
// has no messages in transit to wait for, because it is cancelled before its last acknowledgement. Waiting would even
// do harm: the active role could pass to a consumer that is leaving too, whose message would then overlap or follow
// those of the consumer after it.
func (s *session) keepsOrder() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.capabilities.SingleActive && s.prefetch == 1
}
