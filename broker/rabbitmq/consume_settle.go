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

// settle carries out one settlement, and ends in d.settled.
func (d *delivery) settle(what broker.Settlement, done func(error)) {
	s := d.session
	if s.Err() != nil {
		d.onSettled(broker.ErrClosed, done)
		return
	}
	if what.Capture != nil && d.mayBeOverdue() {
		d.requeueUncopied(done)
		return
	}
	switch what.Fate {
	case broker.FateDone:
		if what.Reply == nil {
			s.acks.settle(pendingAck{tag: d.tag, observer: d, done: done})
			return
		}
		d.reply(what.Reply, done)
	case broker.FateDiscard:
		s.acks.settle(pendingAck{tag: d.tag, observer: d, done: done})
	case broker.FateRelease:
		if what.Capture == nil {
			s.acks.settle(pendingAck{tag: d.tag, requeue: true, observer: d, done: done})
			return
		}
		d.requeueAsCopy(what.Capture, done)
	case broker.FateDelay:
		if !slices.Contains(s.sub.Rungs, what.Delay) {
			d.onSettled(classified(broker.ErrUnsupported, "no delay queue of %v was declared", what.Delay), done)
			return
		}
		exchange, key := s.returnPath.toDelayQueue(what.Delay, d.msg.Origin.Key)
		d.copyThenAck(what.Capture, exchange, key, done)
	case broker.FateHold:
		if !s.capabilities.Hold {
			d.onSettled(classified(broker.ErrUnsupported, "queue %q is transient or server-named and has no hold: it may be gone when the hold ends", s.sub.Queue), done)
			return
		}
		s.hold.onHold(&d.rawMessage)
		d.copyThenAck(s.withBrokerTime(what.Capture), s.names.Exchange(), topology.Hold(s.sub.Queue), done)
	case broker.FatePark:
		d.publishCopy(s.copies.publishOrSplit, what.Capture, s.names.Exchange(), s.parked, finalHeaderLimit, func(err error) { d.ackOriginal(err, done) })
	default:
		d.onSettled(classified(broker.ErrUnsupported, "no such fate: %d", what.Fate), done)
	}
}

// withBrokerTime returns c with its failure time corrected to the broker's clock. The hold is timed from it.
func (s *session) withBrokerTime(c *broker.Capture) *broker.Capture {
	behind := s.broker.clock.offset()
	if c == nil || behind == 0 {
		return c
	}
	right := *c
	right.FailedAt = c.FailedAt.Add(behind)
	return &right
}

// requeueAsCopy puts a copy at the end of the source. A full source refuses it, and this consumer may
// be the only one that can make room, once it has settled. Then the copy goes to the hold, is due at
// once, and returns when there is room.
func (d *delivery) requeueAsCopy(c *broker.Capture, done func(error)) {
	s := d.session
	through := s.copies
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

// requeuedDelivery is a delivery whose copy is in the same queue, and may come at once. If the copy
// crashed the process, an acknowledgement that the broker has not read yet could be lost with the
// connection. So the settlement completes only after the broker has read it.
type requeuedDelivery struct{ *delivery }

func (d requeuedDelivery) onSettled(err error, done func(error)) {
	if err != nil {
		copiedDelivery(d).onSettled(err, done)
		return
	}
	d.session.afterBrokerRead(func(err error) { copiedDelivery(d).onSettled(err, done) })
}

// afterBrokerRead calls tell when the broker has read all that was written on the channel. One request serves all waiting
// callers.
func (s *session) afterBrokerRead(tell func(error)) {
	s.mu.Lock()
	s.syncWaiters = append(s.syncWaiters, tell)
	first := len(s.syncWaiters) == 1
	s.mu.Unlock()
	if !first {
		return
	}
	s.syncRequests.Go(func() {
		var all []func(error)
		err := s.withChannelLock(context.WithoutCancel(s.ctx), func() error {
			s.mu.Lock()
			all = s.syncWaiters
			s.syncWaiters = nil
			prefetch := max(s.prefetch, 1) // it is set anew for each consumer
			s.mu.Unlock()
			return callErr(context.WithoutCancel(s.ctx), s.conn, func() error { return s.ch.Qos(prefetch, 0, false) })
		})
		for _, tell := range all {
			tell(err)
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

func (d *delivery) publishCopy(publish func(*publishRequest), c *broker.Capture, exchange, key string, limit int, notify func(error)) {
	s := d.session
	if c == nil {
		notify(classified(broker.ErrUnsupported, "a copy without failure headers"))
		return
	}
	if err := s.returnRoute.readOnly.Load(); err != nil {
		notify(*err)
		return
	}
	headers := filterHeaders(d.msg.Headers, keptOnCopy)
	if d.wasDeadLettered() {
		headers[broker.HeaderHearsay] = true
	}
	d.keepDeathRecord(headers)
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
		if sizeLimit(err) > 0 {
			err = classified(broker.ErrUnsupported, "the reply cannot be sent: %s", unprefixedText(err))
		}
		var rejected *offence // RabbitMQ 3 closes the whole connection for an address that it did not make
		// A caller decides what its own queue takes. Waiting for it would take up the places of all other callers.
		unwanted := replyaddress.IsGenerated(to) && errors.Is(err, broker.ErrRefused)
		if errors.Is(err, broker.ErrUnrouted) || errors.As(err, &rejected) || unwanted {
			s.notify(broker.Notice{Kind: broker.NoticeReplyUnrouted, Text: to})
			err = nil
		}
		if err != nil {
			d.onSettled(err, done)
			return
		}
		s.acks.settle(pendingAck{tag: d.tag, observer: copiedDelivery{d}, done: done})
	}})
}

const replyCheckWait = 2 * time.Second

// checkReplies finds out whether replies may be published, by publishing one
// that nobody can get: there is no other way to ask. While the broker blocks
// publishers there is no answer, and the first reply will tell.
func (s *session) checkReplies(ctx context.Context) error {
	answered := make(chan struct{}, 1)
	s.copies.publish(&publishRequest{
		key: s.names.Exchange() + ".reply-check." + rand.Text(), msg: amqp.Publishing{Headers: amqp.Table{}},
		done: func(error) { answered <- struct{}{} }, // a refusal ends the session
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

// encodeReply is the answer to m. It does not outlive the queue that it goes to,
// but is persistent all the same: a caller may use a durable one.
func encodeReply(m *broker.Message, r *broker.Reply) (amqp.Publishing, error) {
	if m.ReplyTo == "" {
		return amqp.Publishing{}, classified(broker.ErrUnsupported, "the message asks for no reply")
	}
	headers, err := wire.ToTable(r.Headers)
	if err != nil {
		return amqp.Publishing{}, classified(broker.ErrUnsupported, "the reply cannot be sent: %v", err)
	}
	for name := range routingHeaders {
		delete(headers, name) // it has one address, whatever headers a handler copied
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
