package rabbitmq

// This section gives the kept messages back at the end of a scan, in their old order and, where the broker allows it,
// without raising their delivery counts.

import (
	"cmp"
	"context"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// requeueAndClose requeues the unacknowledged messages, and reports whether the channel was closed cleanly. From
// RabbitMQ 4.3 on it nacks them, which counts no delivery. Before that, the close requeues them. See also
// [session.requeueAndClose].
func (s *scanRun) requeueAndClose(ctx context.Context) (closed bool, err error) {
	closes := s.ch.NotifyClose(make(chan *amqp.Error, 1))
	if s.queueType != queueClassic && !s.ch.IsClosed() && !s.refused { // a refused scan must not cost more messages a delivery
		err = s.takeRest(ctx)
	}
	if err == nil && s.checksShortfall() {
		s.beforeReturn, err = s.reader.inspect(ctx) // to see afterwards whether a delivery limit has dropped any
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
	closeErr := <-closes // closing also succeeds if the channel has just been lost, so ask why it is closed
	return closeErr == nil, nil
}

// takeRest prepares a quorum queue for the requeue. It lets the queue process the last acknowledgements, and then takes
// all messages that were requeued before, because giving back only some of those would reorder them.
func (s *scanRun) takeRest(ctx context.Context) error {
	hasKept := !s.allRemoved()
	// A close would lose acknowledgements that the broker still buffers. Taking one more message flushes them, but is
	// skipped if a single delivery would bring that message too near its limit.
	if s.reader.acks.inBurst() && !s.reader.taken.isTooHigh(countAfterFirstRead) {
		const messages, window = 1, 1
		took, err := s.reader.takeMore(ctx, messages, window)
		if err != nil {
			return err
		}
		hasKept = hasKept || took > 0
	}
	if !hasKept {
		return nil
	}
	return s.reader.takeRedelivered(ctx, s.depth)
}

// awaitDepth waits until the queue counts requeued messages again, for which a quorum queue needs a moment. Somebody
// else may take messages meanwhile, so it returns the last count after maxWait.
func (r *queueReader) awaitDepth(ctx context.Context, depth int, maxWait time.Duration) (amqp.Queue, error) {
	return r.await(ctx, maxWait, func(q amqp.Queue) bool { return q.Messages >= depth })
}

func (r *queueReader) await(ctx context.Context, maxWait time.Duration, reached func(amqp.Queue) bool) (amqp.Queue, error) {
	for deadline := time.Now().Add(maxWait); ; {
		q, err := r.inspect(ctx)
		if err != nil || reached(q) || time.Now().After(deadline) {
			return q, err
		}
		if !wait.Sleep(ctx, recountPoll) {
			return q, ctx.Err()
		}
	}
}

// inspect returns the queue's counts. It prefers the reader's own channel, which saves two round trips.
func (r *queueReader) inspect(ctx context.Context) (amqp.Queue, error) {
	if ctx.Err() != nil {
		return amqp.Queue{}, ctx.Err()
	}
	if r.ch.IsClosed() {
		return inspectQueue(ctx, r.conn, r.queue)
	}
	q, err := call(ctx, r.conn, func() (amqp.Queue, error) {
		return r.ch.QueueDeclarePassive(r.queue, durable, noAutoDelete, notExclusive, awaitReply, nil)
	})
	return q, refusedRead(r.queue, err)
}
