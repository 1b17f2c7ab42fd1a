package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/topology"
)

// requeueAndClose requeues the unacknowledged messages, in order, and reports whether the channel was
// closed in good order. See [session.sendReturn].
func (s *scanRun) requeueAndClose(ctx context.Context) (closed bool, err error) {
	closes := s.ch.NotifyClose(make(chan *amqp.Error, 1))
	if s.queueType != queueClassic && !s.ch.IsClosed() && !s.refused {
		err = s.takeRest(ctx)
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

// checksShortfall leaves out the queues whose messages go on by themselves.
func (s *scanRun) checksShortfall() bool {
	place := s.names.Place(s.queue)
	return s.cost.Level == readcost.Costs && !s.singly && place != topology.PlaceHold && place != topology.PlaceRung
}

// recount reports the kept messages that a costly scan does not find again.
func (s *scanRun) recount(ctx context.Context) {
	if s.cost.Delays {
		return
	}
	s.mu.Lock()
	expected := max(s.depth, s.totals.Seen) - s.removed // the depth lacks what a lost connection still held
	kept := s.reader.received - s.removed
	s.mu.Unlock()
	q, err := s.reader.awaitDepth(ctx, expected, recountTimeout)
	if err != nil || q.Messages >= expected || kept == 0 || !s.checksShortfall() {
		return
	}
	q, err = s.reader.awaitDepth(ctx, expected, recountTimeout) // a busy broker should not cause this error
	if err != nil || q.Messages >= expected {
		return
	}
	shortfall := fmt.Sprintf("%s should have %s after this look, but has %d. RabbitMQ has dropped or dead-lettered the others, as at a delivery limit, or another client has taken them",
		s.queue, textfmt.Count(expected, "message"), q.Messages)
	if s.look != nil {
		s.look.Fail(errors.New(shortfall))
		return
	}
	s.updateTotals(func(n *broker.Sifted) { n.Incomplete = shortfall }, false)
}

// awaitDepth waits until the queue counts requeued messages again, for which a quorum queue needs a moment. Somebody else
// may take messages meanwhile, so it returns the last count after patience.
func (in *queueReader) awaitDepth(ctx context.Context, depth int, patience time.Duration) (amqp.Queue, error) {
	for deadline := time.Now().Add(patience); ; {
		q, err := in.inspect(ctx)
		if err != nil || q.Messages >= depth || time.Now().After(deadline) {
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
