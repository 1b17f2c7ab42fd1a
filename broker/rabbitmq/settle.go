package rabbitmq

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/replyaddress"
	"github.com/holdfast-mq/holdfast/topology"
)

// This file carries out the consumer's decision on a delivery (its [broker.Fate]). A message that has failed is copied
// with failure headers: to a delay queue, the hold queue or the parked queue, or to the end of its source. The original
// is acknowledged only after the copy is confirmed, so a fault can duplicate a message but not lose it.

// settle carries out the decision on d. Every path ends in d.onSettled, which calls done. For an ack or a nack, s.acks
// gets there after writing it, by calling onSettled of the given observer.
func (d *delivery) settle(decision broker.Settlement, done func(error)) {
	s := d.session
	if s.Err() != nil {
		d.onSettled(broker.ErrClosed, done)
		return
	}
	// The broker's consumer timeout may have put the delivery back into the queue already, so a copy could double it.
	if decision.Capture != nil && d.mayBeOverdue() {
		d.requeueUncopied(done)
		return
	}
	switch decision.Fate {
	case broker.FateDone:
		if decision.Reply == nil {
			s.acks.settle(pendingAck{tag: d.tag, observer: d, done: done})
			return
		}
		d.reply(decision.Reply, done)
	case broker.FateDiscard:
		s.acks.settle(pendingAck{tag: d.tag, observer: d, done: done})
	case broker.FateRelease: // back to the source
		if decision.Capture == nil {
			s.orderInDoubt.Store(true)
			s.acks.settle(pendingAck{tag: d.tag, requeue: true, observer: d, done: done})
			return
		}
		d.requeueAsCopy(decision.Capture, done)
	case broker.FateDelay:
		if !slices.Contains(s.sub.Rungs, decision.Delay) { // Rungs lists the delays that have a queue
			d.onSettled(classified(broker.ErrUnsupported, "no delay queue of %v was declared", decision.Delay), done)
			return
		}
		// The original key is for a queue whose retries keep their routing key.
		exchange, key := s.returnPath.toDelayQueue(decision.Delay, d.msg.Origin.Key)
		d.copyThenAck(decision.Capture, exchange, key, done)
	case broker.FateHold:
		if !s.capabilities.Hold {
			d.onSettled(classified(broker.ErrUnsupported, "queue %q is transient or server-named and has no hold: it may be gone when the hold ends", s.sub.Queue), done)
			return
		}
		s.hold.onHold(&d.rawMessage) // tells the code that brings held messages back that there is one
		d.copyThenAck(s.withBrokerTime(decision.Capture), s.names.Exchange(), topology.Hold(s.sub.Queue), done)
	case broker.FatePark:
		// Parking is the last resort, so it accepts what other copies do not: a body that is too large is split into
		// parts, and headers are cut to fit.
		d.publishCopy(s.copies.publishOrSplit, decision.Capture, s.names.Exchange(), s.parked, finalHeaderLimit, func(err error) { d.ackOriginal(err, done) })
	default:
		d.onSettled(classified(broker.ErrUnsupported, "no such fate: %d", decision.Fate), done)
	}
}

// withBrokerTime returns c with its failure time corrected to the broker's clock. The wait in the hold queue is counted
// from that time, perhaps by another host.
func (s *session) withBrokerTime(c *broker.Capture) *broker.Capture {
	behind := s.broker.clock.offset()
	if c == nil || behind == 0 {
		return c
	}
	corrected := *c
	corrected.FailedAt = c.FailedAt.Add(behind)
	return &corrected
}

// requeueAsCopy puts a copy at the end of the source, for example to record the message's crashes in its headers.
//
// A full source refuses the copy, and waiting could deadlock, because this consumer may be the only one that can make
// room. So the copy then goes to the hold queue, where a message is due a fixed time after its failure. Without a time
// of failure it is due at once, and returns when there is room.
func (d *delivery) requeueAsCopy(c *broker.Capture, done func(error)) {
	s := d.session
	through := s.copies
	// If the queue's delivery limit may soon drop the original, the copy must not wait behind other copies.
	if d.nearDeliveryLimit(c.Crashes) {
		through = s.urgentCopies
	}
	d.publishCopy(through.publishWhole, c, s.returnPath.exchange(), s.returnPath.key(d.msg.Origin.Key), transitHeaderLimit, func(err error) {
		if errors.Is(err, broker.ErrRefused) && s.capabilities.Hold {
			due := *c
			due.FailedAt = time.Time{}
			s.hold.onHold(&d.rawMessage)
			d.copyThenAck(&due, s.names.Exchange(), topology.Hold(s.sub.Queue), done)
			return
		}
		if err != nil {
			d.onSettled(err, done)
			return
		}
		s.acks.settle(pendingAck{tag: d.tag, observer: requeuedDelivery{d}, done: done})
	})
}

// requeuedDelivery is a delivery whose copy is in the same queue, and may come at once. If the copy crashed the
// process, an acknowledgement that the broker has not read yet could be lost with the connection, and the message would
// be doubled. So the settlement completes only after the broker has read it.
type requeuedDelivery struct{ *delivery }

func (d requeuedDelivery) onSettled(err error, done func(error)) {
	if err != nil {
		copiedDelivery(d).onSettled(err, done)
		return
	}
	d.session.afterBrokerRead(func(err error) { copiedDelivery(d).onSettled(err, done) })
}

// afterBrokerRead calls notify when the broker has read all that was written on the channel. The answer to any request
// proves that. One request serves all waiting callers.
func (s *session) afterBrokerRead(notify func(error)) {
	s.mu.Lock()
	s.syncWaiters = append(s.syncWaiters, notify)
	first := len(s.syncWaiters) == 1
	s.mu.Unlock()
	if !first { // the first waiter's request has not begun yet, and will serve this one too
		return
	}
	s.syncRequests.Go(func() {
		var waiters []func(error)
		// Ignore the session's end, so that the waiters get the broker's answer if there is one.
		err := s.withChannelLock(context.WithoutCancel(s.ctx), func() error {
			s.mu.Lock()
			waiters = s.syncWaiters
			s.syncWaiters = nil
			s.mu.Unlock()
			return s.pingChannel()
		})
		for _, notify := range waiters {
			notify(err)
		}
	})
}

// copyThenAck publishes a copy with the failure headers c, and then acknowledges the original.
func (d *delivery) copyThenAck(c *broker.Capture, exchange, key string, done func(error)) {
	d.publishCopy(d.session.copies.publishWhole, c, exchange, key, transitHeaderLimit, func(err error) { d.ackOriginal(err, done) })
}

// ackOriginal acknowledges the original once its copy is stored.
func (d *delivery) ackOriginal(err error, done func(error)) {
	if err != nil {
		d.onSettled(err, done)
		return
	}
	d.session.acks.settle(pendingAck{tag: d.tag, observer: copiedDelivery{d}, done: done})
}

// publishCopy builds a copy with the failure headers c and at most limit bytes of headers, and hands it to publish.
// notify gets the outcome. A copy that the broker will dead-letter needs the lower transitHeaderLimit, since that adds
// headers.
func (d *delivery) publishCopy(publish func(*publishRequest), c *broker.Capture, exchange, key string, limit int, notify func(error)) {
	s := d.session
	if c == nil {
		notify(classified(broker.ErrUnsupported, "a copy without failure headers"))
		return
	}
	if err := s.returnRoute.readOnly.Load(); err != nil { // the session may not publish for now, and err says why
		notify(*err)
		return
	}
	headers := filterHeaders(d.msg.Headers, keptOnCopy)
	// If the broker has dead-lettered the message into the source, this delivery does not show where it was first
	// published. The header marks the origin that the copy records as unproven.
	if d.wasDeadLettered() {
		headers[broker.HeaderHearsay] = true
	}
	d.keepDeathRecord(headers) // x-death was filtered out, but a handler needs it again, so it goes into another header
	m, size, fits := d.copyWithCapture(headers, c, limit, s.conn.endpoint.user)
	if !fits {
		notify(classified(broker.ErrUnsupported, "the message's own headers leave no room for the failure headers: "+
			"they take %d bytes of %d; park it", d.copiedHeaderSize(), limit))
		return
	}
	publish(&publishRequest{exchange: exchange, key: key, msg: m, size: size + len(m.Body), done: notify})
}

// copiedDelivery is a delivery whose copy is stored: when the original cannot be
// acknowledged any more there will be both.
type copiedDelivery struct{ *delivery }

func (d copiedDelivery) onSettled(err error, done func(error)) {
	if err != nil {
		err = classified(broker.ErrUnknown, "the copy is stored, and the original could not be acknowledged: %s", unprefixedText(err))
	}
	d.delivery.onSettled(err, done)
}

// reply answers through the default exchange, where every reply queue is
// reachable under its own name.
func (d *delivery) reply(r *broker.Reply, done func(error)) {
	s := d.session
	if !s.sub.Replies {
		d.onSettled(classified(broker.ErrUnsupported, "the subscription was opened without replies"), done)
		return
	}
	to := d.msg.ReplyTo
	// The producer chooses the address, so a reply to a named queue needs the subscription's consent. A generated
	// address, which the broker has made up for one caller, does not.
	if to != "" && !replyaddress.IsGenerated(to) && !s.sub.MayReplyTo(to) {
		d.onSettled(classified(broker.ErrUnsupported, "the request asks for its reply in queue %q: "+
			"allow that address, or let callers use a server-named queue or direct reply-to", to), done)
		return
	}
	m, err := encodeReply(&d.msg, r)
	if err != nil {
		d.onSettled(err, done)
		return
	}
	s.copies.publish(&publishRequest{key: to, msg: m, done: func(err error) {
		if sizeLimit(err) > 0 { // the reply is larger than the broker takes
			err = classified(broker.ErrUnsupported, "the reply cannot be sent: %s", unprefixedText(err))
		}
		// A reply that cannot arrive is given up, and its request counts as done: waiting for one caller would fill the
		// prefetch, and block all others.
		var rejected *rejectedMessageError // RabbitMQ 3 closes the whole connection for some addresses
		// The caller's own queue refuses the reply, as when it is full.
		unwanted := replyaddress.IsGenerated(to) && errors.Is(err, broker.ErrRefused)
		if errors.Is(err, broker.ErrUnrouted) || errors.As(err, &rejected) || unwanted {
			s.notify(broker.Notice{Kind: broker.NoticeReplyUnrouted, Text: to})
			err = nil
		}
		if err != nil {
			d.onSettled(err, done)
			return
		}
		s.acks.settle(pendingAck{tag: d.tag, observer: copiedDelivery{d}, done: done}) // the reply counts as its copy
	}})
}

// replyCheckWait is how long checkReplies waits for the broker's answer.
const replyCheckWait = 2 * time.Second

// checkReplies finds out whether replies may be published, by publishing one to a queue that does not exist: there is
// no other way to ask. If the broker refuses the permission, the publisher ends the session, so the result is s.Err.
// While the broker blocks publishers there is no answer, and the first reply will tell.
func (s *session) checkReplies(ctx context.Context) error {
	answered := make(chan struct{}, 1)
	s.copies.publish(&publishRequest{
		key: s.names.Exchange() + ".reply-check." + rand.Text(), msg: amqp.Publishing{Headers: amqp.Table{}},
		done: func(error) { answered <- struct{}{} },
	})
	late := time.NewTimer(replyCheckWait)
	defer late.Stop()
	select {
	case <-answered:
		return s.Err()
	case <-late.C:
		return nil
	case <-ctx.Done():
		s.end(ctx.Err())
		return ctx.Err()
	}
}

// encodeReply builds the answer to m. It is persistent, because a caller may use a durable reply queue.
func encodeReply(m *broker.Message, r *broker.Reply) (amqp.Publishing, error) {
	if m.ReplyTo == "" {
		return amqp.Publishing{}, classified(broker.ErrUnsupported, "the message asks for no reply")
	}
	headers, err := wire.ToTable(r.Headers)
	if err != nil {
		return amqp.Publishing{}, classified(broker.ErrUnsupported, "the reply cannot be sent: %v", err)
	}
	for name := range routingHeaders {
		delete(headers, name) // CC and BCC, which a handler may have copied, would add recipients
	}
	if len(r.ContentType) > wire.MaxShortString || len(r.Type) > wire.MaxShortString {
		return amqp.Publishing{}, classified(broker.ErrUnsupported,
			"the reply cannot be sent: its content type and its type must have at most %d bytes", wire.MaxShortString)
	}
	if size := wire.TableSize(headers); size > finalHeaderLimit {
		return amqp.Publishing{}, classified(broker.ErrUnsupported, "the reply cannot be sent: its headers take %d bytes of %d", size, finalHeaderLimit)
	}
	return amqp.Publishing{
		Headers: headers, Body: r.Body, CorrelationId: m.CorrelationID, ContentType: r.ContentType, Type: r.Type,
		DeliveryMode: amqp.Persistent,
	}, nil
}
