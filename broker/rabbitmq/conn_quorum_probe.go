package rabbitmq

// Two jobs need a consumer that takes no message, called an idle consumer: proving that a quorum queue still has its
// majority, and keeping a queue with x-expires from expiring while its real consumer is paused.

import (
	"context"
	"errors"
	"fmt"
	"math"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// probeQuorum checks that a quorum queue has its majority. It starts an idle consumer and cancels it, because no other
// request needs a majority and changes nothing. isIdle reports whether the queue has stayed empty meanwhile.
//
// A queue without a majority does not answer until it has one again, and after about a minute RabbitMQ closes the whole
// connection (measured on 3.10.8 and 4.3.6). So the probes have a connection of their own. A probe that loses it is
// repeated once, since another queue may be the cause.
func (b *Broker) probeQuorum(ctx context.Context, queue string, isIdle func() bool) error {
	if err := b.acquire(); err != nil {
		return err
	}
	defer b.connUsers.Done()
	for isRetry := false; ; isRetry = true {
		c, err := b.quorumProbe.get(ctx)
		if err != nil {
			return ctx.Err() // usually nil: a limit may forbid a third connection, and consuming works without it
		}
		err = attachIdleConsumer(ctx, c, queue, isIdle)
		switch {
		case err == nil, errors.Is(err, context.Canceled):
			return err
		case c.lostErr() != nil && !isRetry && ctx.Err() == nil: // the connection is lost: try again
		case isNoAnswer(err):
			b.pool.isolate(queue) // its next consumers get spare connections, where they disturb no others
			return classified(broker.ErrUnreachable, "queue %q delivers nothing: it seems to have lost the majority of its members", queue)
		default:
			return classifyRefusal(fmt.Sprintf("queue %q", queue), []grant{{Right: "read", Kind: "queue", Name: queue}}, err)
		}
	}
}

// Renew implements [broker.Renewer]: it restarts the queue's x-expires timer. A passive declaration does that for a
// classic queue. A quorum queue needs a consumer, and from RabbitMQ 4 on only one over AMQP 1.0 is sure to take no
// message.
func (s *session) Renew(ctx context.Context) error {
	switch {
	case s.queueType == queueClassic:
		_, err := inspectQueue(ctx, s.conn, s.sub.Queue)
		return err
	case s.conn.server.needsIdleLink() && s.attachIdleLink(ctx) == nil:
		return nil
	case s.conn.server.atLeast(4, 0):
		return classified(broker.ErrUnsupported, "every consumer of queue %q takes a message", s.sub.Queue)
	}
	neverIdle := func() bool { return false } // the queue may have messages, so the channel is not reused
	err := attachIdleConsumer(ctx, s.conn, s.sub.Queue, neverIdle)
	if breaksConnection(err) {
		s.broker.pool.isolate(s.sub.Queue)
	}
	return classifyRefusal(fmt.Sprintf("queue %q", s.sub.Queue), []grant{{Right: "read", Kind: "queue", Name: s.sub.Queue}}, err)
}

// attachIdleConsumer calls runIdleConsumer, and waits for it until ctx ends. The requests then go on until they are
// answered or the connection is dropped, because a consumer that nobody cancels would take a message and keep it.
func attachIdleConsumer(ctx context.Context, c *conn, queue string, isIdle func() bool) error {
	ended := make(chan error, 1)
	go func() { ended <- runIdleConsumer(context.WithoutCancel(ctx), c, queue, isIdle) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runIdleConsumer starts a consumer that takes nothing, and cancels it. RabbitMQ 4 has no consumers without credit, so
// there it uses the lowest priority. Such a consumer gets a message only if no other has room, and the caller's own
// consumer does have room.
//
// The channel is reused only if isIdle returns true. Otherwise it is closed, which returns a message that is still on
// its way.
func runIdleConsumer(ctx context.Context, c *conn, queue string, isIdle func() bool) error {
	args := noCreditArgs()
	if c.server.atLeast(4, 0) {
		args = amqp.Table{"x-priority": int32(math.MinInt32)}
	}
	return c.withPollChannel(ctx, func(ch *amqp.Channel) (keep bool, err error) {
		if err := consumeAndCancel(ctx, c, ch, queue, args); err != nil {
			return false, err
		}
		_ = ch.Nack(everyTag, andEarlier, withRequeue) // requeues everything, in case a message came anyway
		return isIdle(), nil
	})
}
