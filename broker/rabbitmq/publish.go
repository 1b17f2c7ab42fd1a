package rabbitmq

// This file publishes messages for a caller that waits for each confirm, such as an operator's command. Producers use
// [Broker.OpenOutlet] instead where they can.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
)

// Publish implements [broker.Publisher]. It waits for the confirm. Each call opens a channel of its own, so it is slow
// for many messages.
//
// A target queue is reached through an exchange that leads only to that queue, as by [Broker.Sift]. The default
// exchange reaches every queue, so a user who is limited to one service's queues may not use it.
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	send, end := b.PublishMany(ctx)
	defer end()
	return send.AndWait(target, m)
}

// PublishMany implements [broker.Serial]. All messages use one channel, and the route to each queue is declared once.
// Once that channel is lost, every further message fails. The first message opens the channel, and end closes it.
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	var p *syncPublisher
	end = func() {
		if p != nil {
			p.close()
			b.connUsers.Done()
			p = nil
		}
	}
	return func(target broker.Target, m *broker.Message) (func() error, error) {
		msg, err := encodeForTarget(target, m)
		if err != nil {
			return nil, err
		}
		if p == nil {
			if err := b.acquire(); err != nil { // adds one to b.connUsers, for whom the broker's Close waits
				return nil, err
			}
			// Routes are declared on the consuming connection, which still works while the broker blocks the publishing one.
			c, err := b.consume.get(ctx)
			if err != nil {
				b.connUsers.Done()
				return nil, err
			}
			p = b.openSyncPublisher(ctx, c)
		}
		return p.send(target, msg)
	}, end
}

// syncPublisher publishes messages in order, for somebody who waits for their outcomes.
type syncPublisher struct {
	*copyRouter // declares the route to a target, and publishes through its field copies

	ctx    context.Context
	failed chan error // gets the reason if the publisher ends by itself, which is more useful than "outcome unknown"
	close  func()
}

// openSyncPublisher starts a publisher on the publishing connection. c is the connection on which it declares routes.
func (b *Broker) openSyncPublisher(ctx context.Context, c *conn) *syncPublisher {
	ctx, cancel := context.WithCancelCause(ctx)
	failed := make(chan error, 1)
	copies := newPublisher(b.ctx, b.publish, copyErrorPolicy{}, b.cancelOnLongBlock(cancel), func(err error) { failed <- err })
	go copies.run()
	naming := b.layout(c, broker.Subscription{}) // the names of Holdfast's exchanges, for no queue in particular
	p := &syncPublisher{copyRouter: newCopyRouter(c, naming, copies), ctx: ctx, failed: failed}
	p.close = func() {
		copies.stop()
		cancel(nil)
	}
	return p
}

func (p *syncPublisher) send(target broker.Target, msg amqp.Publishing) (outcome func() error, err error) {
	result := make(chan error, 1)
	if err := p.publishEncoded(p.ctx, target, msg, func(err error) { result <- err }); err != nil {
		return nil, err
	}
	return func() error { return p.await(result) }, nil
}

// publishAndWait publishes one message and waits for its outcome.
func (p *syncPublisher) publishAndWait(exchange, key string, msg amqp.Publishing) error {
	result := make(chan error, 1)
	p.copies.publish(&publishRequest{exchange: exchange, key: key, msg: msg, done: func(err error) { result <- err }})
	return p.await(result)
}

// await waits for an outcome. A confirm that has arrived wins over a cancelled context. If the publisher has failed,
// its reason replaces the error of the first message that is then found to have failed.
func (p *syncPublisher) await(result <-chan error) error {
	var err error
	select {
	case err = <-result:
	case <-p.ctx.Done():
		if len(result) == 0 { // no outcome is buffered
			return classified(broker.ErrUnknown, "the broker did not confirm the message in time: %v", context.Cause(p.ctx))
		}
		err = <-result
	}
	if err == nil || len(p.failed) == 0 { // an empty channel means that the publisher has not failed
		return err
	}
	why := <-p.failed
	lost := errors.Is(why, broker.ErrUnreachable) || errors.Is(why, broker.ErrClosed)
	if lost && errors.Is(err, broker.ErrUnknown) { // the broker may have stored the message before the connection was lost
		return fmt.Errorf("%w: %w", why, broker.ErrUnknown)
	}
	return why
}

// cancelOnLongBlock returns a listener for a publisher's notices. During an alarm, when memory or disk space is short,
// the broker blocks publishers. The listener calls giveUp if that lasts as long as a confirm may take: an operator is
// waiting, and should hear why.
func (b *Broker) cancelOnLongBlock(giveUp context.CancelCauseFunc) func(broker.Notice) {
	var reason atomic.Value
	watch := newWatchdog(b.conf.ConfirmTimeout, func() {
		giveUp(classified(broker.ErrUnreachable, "%s accepts no messages now (%s): clear the alarm, and try again", b.endpoint, reason.Load()))
	})
	return func(n broker.Notice) {
		if n.Kind == broker.NoticeBlocked {
			reason.Store(n.Text)
			watch.start()
			return
		}
		watch.stop() // the block is over
	}
}

// encodeForTarget encodes m, and checks that its properties and the target's names fit AMQP's short strings of 255
// bytes.
func encodeForTarget(target broker.Target, m *broker.Message) (amqp.Publishing, error) {
	if _, hasFailureHeaders := m.Headers[broker.HeaderVersion]; hasFailureHeaders {
		// It is a copy of a failed message. RabbitMQ takes more routing keys from the headers CC and BCC, with which its
		// producer could steer it to any queue. filterHeaders renames those two, and here keeps all others.
		c := *m
		c.Headers = filterHeaders(m.Headers, func(string) bool { return true })
		m = &c
	}
	msg, err := encode(m)
	if err != nil {
		return amqp.Publishing{}, classified(broker.ErrRefused, "the message cannot be sent: %v", err)
	}
	return msg, checkShortStrings(append(shortStrings(m), target.Queue, target.Exchange, target.Key)...)
}

// encode converts a message for publishing, without the headers that a broker added. It does not check short strings: see
// [checkShortStrings].
func encode(m *broker.Message) (amqp.Publishing, error) {
	own := orderingkey.InHeader(m).Headers // an ordering key travels as a header
	userID, isOriginal := own[headerUserID].(optional.OriginalUserID)
	if isOriginal { // asUser moves it back into the header if it names another user
		own = maps.Clone(own)
		delete(own, headerUserID)
	}
	headers, err := wire.ToTable(own)
	if err != nil {
		return amqp.Publishing{}, err
	}
	maps.DeleteFunc(headers, func(name string, _ any) bool { return isBrokerHeader(name) })
	room := finalHeaderLimit - seqHeaderSize // headers must fit one frame, and the publisher adds a sequence number
	if size := wire.TableSize(headers); size > room {
		return amqp.Publishing{}, fmt.Errorf("its headers take %d bytes of %d", size, room)
	}
	msg := amqp.Publishing{
		Headers: headers, Body: m.Body, MessageId: m.ID, CorrelationId: m.CorrelationID, ReplyTo: m.ReplyTo,
		ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, Type: m.Type, AppId: m.AppID,
		UserId: string(userID), Timestamp: m.Timestamp, Priority: m.Priority, DeliveryMode: amqp.Persistent,
	}
	stashReplyTo(&msg) // moves a reply address that the broker would refuse into a header
	return msg, nil
}

func shortStrings(m *broker.Message) []string {
	return []string{m.ID, m.CorrelationID, m.ReplyTo, m.ContentType, m.ContentEncoding, m.Type, m.AppID}
}
