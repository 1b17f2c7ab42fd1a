package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"math"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// probeQuorum proves that a quorum queue has its majority, with the only requests that need it and
// change nothing: it starts a consumer that takes no message, and cancels it.
//
// A queue without a majority answers them only when it has one again, and RabbitMQ closes the whole
// connection for it after about a minute (measured on 3.10.8 and 4.3.6). So they have a connection of
// their own, and a request about another queue that fails along with it is repeated.
func (b *Broker) probeQuorum(ctx context.Context, queue string, isIdle func() bool) error {
	if err := b.acquire(); err != nil {
		return err
	}
	defer b.connUsers.Done()
	for again := false; ; again = true {
		c, err := b.quorumProbe.get(ctx)
		if err != nil {
			return ctx.Err() // one more connection may not be allowed; that is no reason to give up the others
		}
		err = attachIdleConsumer(ctx, c, queue, isIdle)
		switch {
		case err == nil, errors.Is(err, context.Canceled):
			return err
		case c.lostErr() != nil && !again && ctx.Err() == nil: // perhaps another queue broke it
		case isNoAnswer(err):
			b.pool.isolate(queue)
			return classified(broker.ErrUnreachable, "queue %q delivers nothing: it seems to have lost the majority of its members", queue)
		default:
			return classifyRefusal(fmt.Sprintf("queue %q", queue), []grant{{Right: "read", Kind: "queue", Name: queue}}, err)
		}
	}
}

// Renew implements [broker.Renewer]. A passive declaration renews a classic queue. A quorum queue
// needs a consumer.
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
	err := attachIdleConsumer(ctx, s.conn, s.sub.Queue, func() bool { return false })
	if breaksConnection(err) {
		s.broker.pool.isolate(s.sub.Queue)
	}
	return classifyRefusal(fmt.Sprintf("queue %q", s.sub.Queue), []grant{{Right: "read", Kind: "queue", Name: s.sub.Queue}}, err)
}

// attachIdleConsumer stops waiting when ctx ends, but its requests go on until they are answered or the connection is
// dropped. A consumer that nobody cancels would take a message, and keep it.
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

// runIdleConsumer starts a consumer that takes nothing, and ends it. RabbitMQ 4 has no consumers
// without credit, so there it uses the lowest priority. Such a consumer gets a message only if no
// other has room, and the calling session does have room.
//
// Unless the queue has stayed idle, its channel is closed, which returns a message that is still on its way.
func runIdleConsumer(ctx context.Context, c *conn, queue string, isIdle func() bool) error {
	args := noCreditArgs()
	if c.server.atLeast(4, 0) {
		args = amqp.Table{"x-priority": int32(math.MinInt32)}
	}
	return c.withPollChannel(ctx, func(ch *amqp.Channel) (keep bool, err error) {
		if err := consumeAndCancel(ctx, c, ch, queue, args); err != nil {
			return false, err
		}
		_ = ch.Nack(0, true, true) // in case a message came anyway
		return isIdle(), nil
	})
}
