package rabbitmq

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// unmask replaces a message of queue that RabbitMQ cannot convert although a look shows nothing wrong with it. Over AMQP
// 1.0 the broker overwrites some of the message's annotations with its own. The only sign is that the connection ends
// when this message is next.
//
// Its position does not identify it, since a quorum queue puts a requeued message behind earlier ones. The messages
// received before the connection ended are innocent. Among the rest, the culprit was delivered most often. A classic
// queue counts nothing, but keeps its order. Another consumer may have it while we look. So a message is only replaced if
// no connection ends while we hold it: a copy of what came over AMQP 0.9.1 would lack headers.
func (b mender) unmask(ctx context.Context, queue string, most int, target broker.Target) (n int, err error) {
	own := b.consume.apart()
	defer b.consume.leave(own)
	locked := lockLook(ctx, own, namesOf(b.conf.Namespace).Replay(queue))
	if said := serverError(locked); said != nil && said.Code == amqp.ResourceLocked {
		return 0, nil
	}
	innocent, err := b.innocents(ctx, queue, most)
	if !errors.Is(err, errInside) {
		return 0, err
	}
	if locked != nil {
		// Reported only now: the permission is not needed without such a message.
		return 0, refusedRequest("the lock of a look", []grant{{Right: "configure", Kind: "queue", Name: namesOf(b.conf.Namespace).Replay(queue)}}, locked)
	}
	alone := func() bool { // no connection ends for any other message
		_, err := b.takeUpToEnd(ctx, queue, siftWindow)
		return err == nil
	}
	var suspect *foreign
	done := false
	n, _, err = b.look(ctx, queue, most+siftWindow, target, func(f *foreign) *foreign {
		switch {
		case done:
			return nil
		case f == nil:
			if suspect != nil && alone() {
				return suspect
			}
			return nil
		}
		if body := sha256.Sum256(f.Body); innocent[body] > 0 {
			innocent[body]--
			return nil
		}
		switch {
		case f.unseen:
		case f.acquired() == 0: // no count: it is the culprit if connections survive while we hold it
			if done = alone(); done {
				return f
			}
		case suspect == nil || f.acquired() > suspect.acquired():
			suspect = f
		}
		return nil
	})
	return n, err
}

// innocents is [mender.takeUpToEnd], with a second try if the connection ends without a reason. One of
// our writes can fail before the broker's reason is read.
func (b mender) innocents(ctx context.Context, queue string, most int) (map[[sha256.Size]byte]int, error) {
	bodies, err := b.takeUpToEnd(ctx, queue, most)
	if errors.Is(err, broker.ErrUnreachable) && !errors.Is(err, errInside) && !unanswered(err) {
		return b.takeUpToEnd(ctx, queue, most)
	}
	return bodies, err
}

// lockLook lets one process at a time search, because a search holds messages, including the one that another would look
// for. The lock is a queue that ends with the connection.
func lockLook(ctx context.Context, own *link, name string) error {
	c, err := own.get(ctx)
	if err != nil {
		return err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return err
	}
	return do(ctx, c, func() error {
		_, err := ch.QueueDeclare(name, false, false, true, false, nil)
		return err
	})
}

// acquired is how often a quorum queue has given the message out. Other queues do not count that.
func (f *foreign) acquired() int64 {
	n, _ := f.Headers["x-acquired-count"].(int64)
	return n
}

// takeUpToEnd takes a limited number of messages from queue and gives them back. If the connection ends for the next one,
// it returns the bodies of those before with the error, as hashes. It has a connection of its own, and takes one message
// at a time: what the broker had sent together with the last one would be lost with the connection.
func (b mender) takeUpToEnd(ctx context.Context, queue string, most int) (bodies map[[sha256.Size]byte]int, err error) {
	own := b.consume.apart()
	defer b.consume.leave(own)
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
	for ; taken < most; taken++ {
		m, err := takeOne(ctx, c, ch, queue, taken)
		if err != nil {
			return bodies, err
		}
		if m == nil {
			break
		}
		bodies[sha256.Sum256(m.Body)]++
	}
	return bodies, inTurn(ctx, c,
		func() error { return ch.Cancel(looker(min(taken, most-1)), false) },
		func() error { return ch.Nack(0, true, true) }, // a close would be charged to them
		ch.Close)
}

// looker is the name of a consumer that takes one message.
func looker(i int) string { return fmt.Sprintf("holdfast looks %06d", i) }

// oneWait is how long the broker may take to give out one message.
const oneWait = time.Second

// takeOne takes the next message, or nil if none comes, after it took i of them. Each message gets its own consumer,
// which starts before the previous one ends and has priority over other clients. So on a queue with a single active
// consumer, it is next in line.
//
// The first has no priority, so that it displaces nobody. If a displaced consumer dies with a message in hand, as it does
// here, a quorum queue of RabbitMQ 4.3 later makes it the active one again, and never delivers another message.
func takeOne(ctx context.Context, c *conn, ch *amqp.Channel, queue string, i int) (*amqp.Delivery, error) {
	var feed <-chan amqp.Delivery
	err := inTurn(ctx, c,
		func() error { return ch.Qos(1, 0, false) },
		func() (err error) {
			feed, err = ch.Consume(queue, looker(i), false, false, false, false, amqp.Table{"x-priority": int32(min(i, 1))})
			return err
		},
		func() error { return ch.Cancel(looker(i-1), false) }) // the broker does not mind that the first has none before it
	if err != nil {
		return nil, err
	}
	late := time.NewTimer(oneWait)
	defer late.Stop()
	select {
	case m, ok := <-feed:
		if !ok {
			return nil, c.explain(amqp.ErrClosed)
		}
		return &m, nil
	case <-late.C:
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
