package rabbitmq

import (
	"cmp"
	"context"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// requeueAndClose requeues the unacknowledged messages, in order, and reports whether the channel was
// closed in good order. See [session.sendReturn].
func (s *scanRun) requeueAndClose(ctx context.Context) (closed bool, err error) {
	closes := s.ch.NotifyClose(make(chan *amqp.Error, 1))
	if s.queueType != queueClassic && !s.ch.IsClosed() && !s.refused {
		err = s.takeRest(ctx)
	}
	if err == nil && s.checksShortfall() {
		s.beforeReturn, err = s.reader.inspect(ctx)
	}
	if s.conn.server.nackIsFree() && !s.ch.IsClosed() { // also after an error: the end of the channel would count
		err = cmp.Or(err, s.reader.requeueAll(ctx))
	}
	if err != nil || s.ch.IsClosed() {
		return false, err
	}
	if err := closeChannel(ctx, s.conn, s.ch); err != nil {
		return false, err
	}
	return <-closes == nil, nil // closing also succeeds if the channel has just been lost
}

// takeRest lets the queue process the removals, then takes the messages that must be requeued together with the kept
// ones.
func (s *scanRun) takeRest(ctx context.Context) error {
	left := !s.allRemoved()
	if s.reader.acks.inBurst() && !s.reader.taken.isTooHigh(1) {
		took, err := s.reader.takeMore(ctx, 1, 1)
		if err != nil {
			return err
		}
		left = left || took > 0
	}
	if !left {
		return nil
	}
	return s.reader.takeRedelivered(ctx, s.depth)
}

// awaitDepth waits until the queue counts requeued messages again, for which a quorum queue needs a moment. Somebody else
// may take messages meanwhile, so it returns the last count after patience.
func (in *queueReader) awaitDepth(ctx context.Context, depth int, patience time.Duration) (amqp.Queue, error) {
	return in.await(ctx, patience, func(q amqp.Queue) bool { return q.Messages >= depth })
}

func (in *queueReader) await(ctx context.Context, patience time.Duration, reached func(amqp.Queue) bool) (amqp.Queue, error) {
	for deadline := time.Now().Add(patience); ; {
		q, err := in.inspect(ctx)
		if err != nil || reached(q) || time.Now().After(deadline) {
			return q, err
		}
		if !wait.Sleep(ctx, recountPoll) {
			return q, ctx.Err()
		}
	}
}

// inspect prefers the reader's own channel, which saves two round trips.
func (in *queueReader) inspect(ctx context.Context) (amqp.Queue, error) {
	if ctx.Err() != nil {
		return amqp.Queue{}, ctx.Err()
	}
	if in.ch.IsClosed() {
		return inspectQueue(ctx, in.conn, in.queue)
	}
	q, err := call(ctx, in.conn, func() (amqp.Queue, error) {
		return in.ch.QueueDeclarePassive(in.queue, true, false, false, false, nil)
	})
	return q, refusedRead(in.queue, err)
}
