package rabbitmq

// Usually a read over AMQP 1.0 shows what is wrong with a message. But there the broker overwrites some annotations
// with its own, which can hide the fault. This section finds such a message by trial.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/amqp10"
)

// repairByProbing finds one message that ends connections, the culprit, and replaces it by a readable copy. It returns
// how many it replaced. target names the queue that the service consumes, if that is known.
//
// It first takes up to limit messages over AMQP 0.9.1: those that arrive before the connection ends are deliverable. It
// then reads the queue over AMQP 1.0, which keeps each message that it has read unacknowledged, and so away from other
// readers. The position does not identify the culprit there, since a quorum queue puts a requeued message behind
// earlier ones. So it suspects the message, among the rest, that was delivered most often. A classic queue counts
// nothing, but keeps its order, so each candidate is tested in turn.
//
// Another consumer may have the culprit meanwhile, and a copy of an innocent message could lack some headers. So a
// suspect is replaced only if no connection ends while we keep it unacknowledged.
func (b messageRepairer) repairByProbing(ctx context.Context, queue string, limit int, target broker.Target) (n int, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	lockErr := lockRepair(ctx, own, namesOf(b.conf.Namespace).Replay(queue))
	if amqpErr := serverError(lockErr); amqpErr != nil && amqpErr.Code == amqp.ResourceLocked { // another process is searching
		return 0, nil
	}
	deliverable, err := b.deliverableBodies(ctx, queue, limit)
	if !errors.Is(err, errBrokerInternal) { // no message has ended the connection, so there is nothing to find
		return 0, err
	}
	if lockErr != nil {
		// Reported only now, so that a user who may not declare the lock is not bothered unless there is a culprit.
		return 0, classifyRefusal("the lock for a repair", []grant{{Right: "configure", Kind: "queue", Name: namesOf(b.conf.Namespace).Replay(queue)}}, lockErr)
	}
	// othersAreDeliverable reports whether a connection survives the next messages, those that the read does not hold.
	othersAreDeliverable := func() bool {
		_, err := b.receiveUntilClosed(ctx, queue, scanWindow)
		return err == nil
	}
	var suspect *amqp10.Message
	found := false
	// The read goes a window further than the first one, since requeuing may have moved the culprit back. It replaces
	// each message that this function returns.
	n, _, err = b.scanAMQP10(ctx, queue, limit+scanWindow, target, func(m *amqp10.Message) *amqp10.Message {
		switch {
		case found: // one replacement is enough
			return nil
		case m == nil: // the end of the read
			if suspect != nil && othersAreDeliverable() {
				return suspect
			}
			return nil
		}
		// The two protocols share no delivery id, so recognize the deliverable messages by their bodies.
		if body := sha256.Sum256(m.Body); deliverable[body] > 0 {
			deliverable[body]--
			return nil
		}
		switch {
		case m.FirstDelivery: // never delivered, so it has ended no connection
		case m.AcquiredCount() == 0: // no count: it is the culprit if connections survive while we hold it
			found = othersAreDeliverable()
			if found {
				return m
			}
		case suspect == nil || m.AcquiredCount() > suspect.AcquiredCount(): // delivered most often so far
			suspect = m
		}
		return nil
	})
	return n, err
}

// deliverableBodies is [messageRepairer.receiveUntilClosed], with a second try if the connection ends without a reason.
// One of our writes can fail before the broker's reason is read, which would hide an [errBrokerInternal].
func (b messageRepairer) deliverableBodies(ctx context.Context, queue string, limit int) (map[[sha256.Size]byte]int, error) {
	bodies, err := b.receiveUntilClosed(ctx, queue, limit)
	if errors.Is(err, broker.ErrUnreachable) && !errors.Is(err, errBrokerInternal) && !isNoAnswer(err) { // no reason
		return b.receiveUntilClosed(ctx, queue, limit)
	}
	return bodies, err
}

// lockRepair lets one process at a time search, because a search keeps messages unacknowledged, including the one that
// another would look for. The lock is an exclusive queue, which ends with the given connection. Callers give it the
// name of the searched queue's replay exchange: that is unique to the queue, and queues and exchanges do not share
// their names.
func lockRepair(ctx context.Context, own *lazyConn, name string) error {
	c, err := own.get(ctx)
	if err != nil {
		return err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return err
	}
	return callErr(ctx, c, func() error {
		_, err := ch.QueueDeclare(name, notDurable, noAutoDelete, exclusive, awaitReply, nil)
		return err
	})
}

// receiveUntilClosed takes up to limit messages from queue and requeues them. It returns how often each body came, by
// its hash, also if the connection ends. It has a connection of its own. It takes one message at a time, because good
// messages that the broker sent together with a bad one would be lost with the connection.
func (b messageRepairer) receiveUntilClosed(ctx context.Context, queue string, limit int) (bodies map[[sha256.Size]byte]int, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	c, err := own.get(ctx)
	if err != nil {
		return nil, err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return nil, err
	}
	bodies = map[[sha256.Size]byte]int{}
	taken := 0
	for ; taken < limit; taken++ {
		m, err := takeOne(ctx, c, ch, queue, taken)
		if err != nil {
			return bodies, err
		}
		if m == nil {
			break
		}
		bodies[sha256.Sum256(m.Body)]++
	}
	// takeOne has left its last consumer running. That has the number taken if it got no message, and limit-1
	// otherwise.
	lastConsumer := probeConsumerTag(min(taken, limit-1))
	return bodies, callEach(ctx, c,
		func() error { return ch.Cancel(lastConsumer, awaitReply) },
		func() error { return ch.Nack(everyTag, andEarlier, withRequeue) }, // a close would count as a delivery
		ch.Close)
}

// probeConsumerTag is the name of the consumer that takes message number i, from 0. An operator may see it in the
// broker's list of consumers.
func probeConsumerTag(i int) string { return fmt.Sprintf("holdfast looks %06d", i) }

// singleDeliveryWait is how long the broker may take to give out one message.
const singleDeliveryWait = time.Second

// takeOne takes the next message, or nil if none comes. i is how many were taken before. Each message gets its own
// consumer, which starts before the previous one ends and has priority over other clients. So on a queue with a single
// active consumer, it is next in line.
//
// The first consumer has no priority, so that it does not displace the active consumer, whose connection the culprit
// may end. That avoids a bug of quorum queues in RabbitMQ 4.3: if a displaced consumer dies with unacknowledged
// messages, the queue later makes it the active one again, and never delivers another message.
func takeOne(ctx context.Context, c *conn, ch *amqp.Channel, queue string, i int) (*amqp.Delivery, error) {
	priority := int32(min(i, 1)) // 0 for the first, and then 1
	var feed <-chan amqp.Delivery
	err := callEach(ctx, c,
		func() error { return ch.Qos(1, noByteLimit, perConsumer) },
		func() (err error) {
			feed, err = ch.Consume(queue, probeConsumerTag(i), manualAck, notExclusive, allowLocal, awaitReply, amqp.Table{"x-priority": priority})
			return err
		},
		func() error { return ch.Cancel(probeConsumerTag(i-1), awaitReply) }) // harmless if there is none (i == 0)
	if err != nil {
		return nil, err
	}
	late := time.NewTimer(singleDeliveryWait)
	defer late.Stop()
	select {
	case m, ok := <-feed:
		if !ok {
			return nil, c.preferConnError(amqp.ErrClosed)
		}
		return &m, nil
	case <-late.C:
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
