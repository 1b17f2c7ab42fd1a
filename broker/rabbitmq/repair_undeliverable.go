package rabbitmq

// The repair's read over AMQP 1.0 can itself end at a message that RabbitMQ cannot convert to 1.0, a blocker. This
// section gets past a blocker, and removes one that neither protocol can deliver. Asked for such a message, the broker
// closes the connection with [errBrokerInternal].

import (
	"context"
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/amqp10"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// placeholderText is the fault that a placeholder reports. It takes the place of a list of what could not be read,
// hence "all of it".
const placeholderText = "all of it: RabbitMQ cannot give it out over AMQP 1.0 either, so that this note is all that is left of it"

// skipBlocker moves the first messages of queue to its end over AMQP 0.9.1. The last of them is the blocker. If the
// broker cannot deliver that one either, it would block the queue for good, so a placeholder replaces it. It returns
// how many messages it replaced: 1 or 0.
func (b messageRepairer) skipBlocker(ctx context.Context, queue string, messages int, target broker.Target) (n int, err error) {
	step := max(1, messages-1) // those before the blocker can move together
	for left, lostConns := messages, 0; left > 0 && lostConns < maxConnectionLosses; {
		moved, err := b.moveToTail(ctx, queue, min(step, left))
		left -= moved
		switch {
		case errors.Is(err, errBrokerInternal) && step == 1:
			// This one message has ended the connection. But a quorum queue puts a requeued message behind earlier
			// ones, so the head may be another message now. Replace it only if it blocks AMQP 1.0 too.
			replaceNone := func(*amqp10.Message) *amqp10.Message { return nil }
			if _, blockedAt, _ := b.scanAMQP10(ctx, queue, 1, target, replaceNone); blockedAt > 0 {
				return b.replaceWithPlaceholder(ctx, queue, target)
			}
			lostConns++
		case err != nil && !errors.Is(err, errBrokerInternal): // no message is to blame
			return 0, err
		case err == nil && moved == 0: // the queue is empty, or no copy was stored
			return 0, nil
		case err != nil || left == 1: // a message among these has ended the connection, or only the blocker is left
			step = 1
		}
	}
	return 0, nil
}

// maxConnectionLosses limits how many connections the search for an undeliverable message may lose.
const maxConnectionLosses = 5

// moveToTail moves the first messages of queue to its end, and returns how many. It may end the
// connection, and so has its own.
func (b messageRepairer) moveToTail(ctx context.Context, queue string, messages int) (int, error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	moved, err := b.scanOnce(ctx, own, queue, broker.SiftOptions{Limit: messages}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		return moveToTailAction(queue, m), nil
	})
	return moved.Copied, err
}

// replaceWithPlaceholder replaces the first message of queue, which nobody can receive, by a placeholder: an empty
// message with a fault, for which a consumer will park it. The placeholder is stored before the message is removed. It
// returns 1 if the message is gone.
//
// Only a read with automatic acknowledgement removes such a message: the broker forgets it, and then fails with an
// internal error. If another client has the message just then, that read takes the next one instead, which is published
// again at once.
func (b messageRepairer) replaceWithPlaceholder(ctx context.Context, queue string, target broker.Target) (n int, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	// The lock is a queue that is named like the queue's replay exchange.
	if err := lockRepair(ctx, own, namesOf(b.conf.Namespace).Replay(queue)); err != nil {
		if amqpErr := serverError(err); amqpErr != nil && amqpErr.Code == amqp.ResourceLocked {
			// Another process is repairing the queue.
			return 0, nil
		}
		return 0, err
	}
	copier, err := b.openCopier(ctx, target)
	if err != nil {
		return 0, err
	}
	defer copier.close()
	placeholder := &amqp10.Message{Delivery: amqp.Delivery{RoutingKey: queue, Headers: amqp.Table{}}, Faults: []string{placeholderText}}
	if err := copier.replace(placeholder, queue, target); err != nil {
		return 0, err
	}
	// The read may remove an innocent message, of which we then have the only copy. So go on for a moment
	// (broker.Parting) even if ctx ends.
	graceCtx, end := wait.GracePeriod(ctx, broker.Parting)
	defer end()
	taken, err := b.getAutoAck(graceCtx, queue)
	for _, m := range taken {
		err = errors.Join(err, b.republish(graceCtx, &amqp10.Message{Delivery: m}, queue, target))
	}
	if errors.Is(err, errBrokerInternal) { // the expected end: the message is gone
		return 1, nil
	}
	return 0, err
}

// openCopier returns a publisher for copies, which parks in the parked queue of target. The caller must close it.
func (b messageRepairer) openCopier(ctx context.Context, target broker.Target) (repairCopier, error) {
	c, err := b.consume.get(ctx)
	if err != nil {
		return repairCopier{}, err
	}
	parked, _ := b.ParkedPlace(target.Queue)
	return repairCopier{syncPublisher: b.openSyncPublisher(ctx, c), parked: parked}, nil
}

// republish republishes a message of which we have the only copy. It keeps trying until ctx ends, and
// parks the message if its queue is full.
func (b messageRepairer) republish(ctx context.Context, f *amqp10.Message, queue string, target broker.Target) error {
	for {
		out, err := b.openCopier(ctx, target)
		if err == nil {
			if err = out.publishCopy(f, queue, target); errors.Is(err, broker.ErrRefused) {
				err = out.park(f, target.Queue)
			}
			out.close()
		}
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// getAutoAck takes the first message of queue with automatic acknowledgement, which removes it. The error is
// [errBrokerInternal] if the broker failed to deliver it.
func (b messageRepairer) getAutoAck(ctx context.Context, queue string) (taken []amqp.Delivery, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	c, err := own.get(ctx)
	if err != nil {
		return nil, err
	}
	found, err := b.queueInfos.get(ctx, c, queue)
	if err != nil {
		return nil, err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return nil, err
	}
	if found.queueType == queueQuorum && found.singleActive { // such a queue refuses basic.get
		return consumeAutoAck(ctx, c, ch, queue)
	}
	return call(ctx, c, func() ([]amqp.Delivery, error) {
		m, there, err := ch.Get(queue, autoAck)
		if !there {
			return nil, err
		}
		return []amqp.Delivery{m}, err
	})
}

// consumeAutoAck is getAutoAck for a queue with a single active consumer. More than one message can come before the
// consumer ends, because a prefetch limit does not hold back messages that need no acknowledgement.
func consumeAutoAck(ctx context.Context, c *conn, ch *amqp.Channel, queue string) (taken []amqp.Delivery, err error) {
	var feed <-chan amqp.Delivery
	err = callEach(ctx, c,
		func() error { return ch.Qos(1, noByteLimit, perConsumer) },
		func() (err error) {
			feed, err = ch.Consume(queue, probeConsumerTag(0), autoAck, notExclusive, allowLocal, awaitReply, nil)
			return err
		})
	if err != nil {
		return nil, err
	}
	late := time.NewTimer(singleDeliveryWait)
	defer late.Stop()
	select {
	case m, there := <-feed:
		if !there {
			return nil, c.preferConnError(amqp.ErrClosed)
		}
		taken = append(taken, m)
	case <-late.C:
	}
	err = callErr(ctx, c, func() error { return ch.Cancel(probeConsumerTag(0), awaitReply) })
	for err == nil { // collect what came before the cancel, which closes feed
		m, there := <-feed
		if !there {
			break
		}
		taken = append(taken, m)
	}
	return taken, err
}
