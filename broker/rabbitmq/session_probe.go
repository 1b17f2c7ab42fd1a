package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// An open connection does not prove that a consumer still gets messages. So the consumer calls Probe at intervals,
// which fails if it finds that the broker has forgotten it, starves it, or has lost the queue's majority.

// Probe implements [broker.Session]. It also checks the lock of a strict order, and the route by which retries return.
// AMQP reports only the number of consumers, so a lost consumer shows only if it was the sole one.
func (s *session) Probe(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	messagesArrived, tagBefore := s.conn.trackInbound(), s.activeTag()
	q, err := pollQueue(ctx, s.conn, s.sub.Queue)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) && messagesArrived() {
			return nil // the answer is behind a large message
		}
		if errors.Is(err, broker.ErrMissing) {
			return classified(broker.ErrDetached, "queue %q is gone", s.sub.Queue)
		}
		return err
	}
	if err := s.lock.probe(ctx, q.Consumers); err != nil {
		return err
	}
	if err := s.probeConsumer(ctx, tagBefore, q); err != nil {
		return err
	}
	return s.returnRoute.check(ctx)
}

// probeConsumer checks that the queue serves the consumer with this tag. A quorum queue's leader reports its consumers
// even when it has lost its majority and cannot deliver. So if nothing arrives, the first idle probe and every third
// after it test the majority.
func (s *session) probeConsumer(ctx context.Context, tag string, q amqp.Queue) error {
	consuming, looksHealthy := s.consumerProgress(tag)
	if consuming && q.Consumers == 0 {
		return classified(broker.ErrDetached, "the broker lists no consumer for queue %q, although Holdfast is subscribed", s.sub.Queue)
	}
	unserved := consuming && !looksHealthy && q.Messages > 0
	starved := s.checkStarved(unserved)
	if starved {
		return classified(broker.ErrDetached, "%d messages wait in queue %q and the broker gives us none", q.Messages, s.sub.Queue)
	}
	if !consuming || looksHealthy || s.queueType == queueClassic {
		s.idleProbes.Store(0)
		return nil
	}
	idleProbes := s.idleProbes.Add(1)
	if proofIsDue := idleProbes%probesPerProof == 1; !proofIsDue {
		return nil
	}
	before := s.latestTag.Load()
	err := s.broker.probeQuorum(ctx, s.sub.Queue, func() bool { return q.Messages == 0 && s.latestTag.Load() == before })
	if err != nil {
		s.idleProbes.Store(0)
	}
	return err
}

// probesPerProof is the number of idle probes for each test of the majority. The broker writes each such test to the
// disks of all members.
const probesPerProof = 3

func (s *session) receiveIsWaiting() bool { return s.awaitedTag.Load() > s.latestTag.Load() }

// activeTag returns the tag of the consumer that the broker has confirmed, or "".
func (s *session) activeTag() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.confirmedTag
}

// consumerProgress reports whether the consumer with this tag still runs. One that started or ended during a probe does
// not, because the broker may not have counted it. looksHealthy means that a message came since the last call, or that
// none can come while the whole prefetch is unacknowledged.
func (s *session) consumerProgress(tag string) (consuming, looksHealthy bool) {
	latest := s.latestTag.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	received := latest != s.tagAtLastProbe
	s.tagAtLastProbe = latest
	consuming = tag != "" && tag == s.confirmedTag && tag == s.tag
	looksHealthy = received || s.acks.unsettled(latest) >= s.prefetch
	return consuming, looksHealthy
}

// checkStarved records whether the consumer is starved, and reports whether it is for the second time in a row. It is
// starved if a quorum queue without a single active consumer has ready messages and sends none (unserved), although
// Receive waits for one. A healthy quorum queue delivers a message in the same step in which it takes it in. But
// RabbitMQ 3.10 can leave a consumer behind when its queue is deleted and declared again at once: the new queue counts
// it and sends it nothing.
func (s *session) checkStarved(unserved bool) bool {
	servesAllConsumers := s.queueType == queueQuorum && !s.capabilities.SingleActive
	isStarved := unserved && servesAllConsumers && s.receiveIsWaiting()
	s.mu.Lock()
	defer s.mu.Unlock()
	wasStarved := s.starved
	s.starved = isStarved
	return isStarved && wasStarved
}

// Two jobs need a consumer that takes no message, called an idle consumer: proving that a quorum queue still has its
// majority, and keeping a queue with x-expires from expiring while its real consumer is paused.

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

// Some jobs need a consumer that takes no message: waiting until a quorum queue has processed earlier requests, and
// resetting its expiry. On RabbitMQ 4.0 to 4.2 only an AMQP 1.0 link without credit can be one: an idle link.

// idleLinkTimeout is short because acknowledgements wait meanwhile.
const idleLinkTimeout = 2 * time.Second

// needsIdleLink is true from RabbitMQ 4.0 to 4.2. There every consumer over AMQP 0.9.1 takes a message, and to give
// it back counts against a quorum queue's delivery limit.
func (s serverVersion) needsIdleLink() bool { return !s.supportsZeroCredit() && !s.nackIsFree() }

// attachIdleLink starts and ends a consumer over AMQP 1.0, which takes nothing because it gives no credit. A quorum
// queue answers it only after all earlier requests.
func (s *session) attachIdleLink(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, idleLinkTimeout)
	defer cancel()
	link, err := s.conns.consume.openAMQP10Receiver(ctx, s.sub.Queue)
	if err != nil {
		return err
	}
	return link.Close()
}

// awaitTriggeredDeliveries waits until the queue has answered the latest acknowledgements with further deliveries, so
// that none is in transit when the consumer is cancelled. If AMQP 1.0 is not available it returns at once, and each
// message in transit loses a delivery. The caller holds the acker's write lock.
func (s *session) awaitTriggeredDeliveries(ctx context.Context) {
	if deadline, has := ctx.Deadline(); has { // the cancel needs its time too
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	if time.Since(s.acks.lastWrite) > ackBurstReset {
		return
	}
	if s.attachIdleLink(ctx) == nil && s.acks.inBurst() {
		_ = s.attachIdleLink(ctx) // for the acknowledgements that the channel had kept back
	}
}
