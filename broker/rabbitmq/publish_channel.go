package rabbitmq

import (
	"cmp"
	"context"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// amqpPublisher is the part of a channel that publishes.
type amqpPublisher interface {
	channelCloser

	// publish publishes m, mandatory.
	publish(exchange, key string, m amqp.Publishing) (confirmation, error)
}

// confirmation is the broker's answer to one publish. Acked means nothing
// before Done is closed.
type confirmation interface {
	Done() <-chan struct{}
	Acked() bool
}

// confirmChannel is a channel in confirm mode.
type confirmChannel struct {
	*amqp.Channel
	user string // of its connection
}

func (c confirmChannel) publish(exchange, key string, m amqp.Publishing) (confirmation, error) {
	return c.PublishWithDeferredConfirm(exchange, key, true, false, asUser(m, c.user))
}

// publishChannel is a confirm-mode channel with its returns and close notifications.
type publishChannel struct {
	conn     *conn
	ch       amqpPublisher
	returns  chan amqp.Return
	closes   chan *amqp.Error
	closeErr *amqp.Error // read from closes
}

// openPublishChannel opens a channel with a return buffer for a whole window: a full buffer would stop the connection's
// reader, and drop the return.
func openPublishChannel(ctx context.Context, c *conn) (*publishChannel, error) {
	ch, err := openChannel(ctx, c)
	if err != nil {
		return nil, err
	}
	o := &publishChannel{
		conn: c, ch: confirmChannel{ch, c.endpoint.user},
		returns: ch.NotifyReturn(make(chan amqp.Return, confirmWindow+1)),
		closes:  ch.NotifyClose(make(chan *amqp.Error, 1)),
	}
	return o, callErr(ctx, c, func() error { return ch.Confirm(false) })
}

// closedError returns the reason that the channel is closed. It uses explain if the broker closed only the channel.
func (o *publishChannel) closedError(explain func(*amqp.Error) error) error {
	if lost := o.conn.lostErr(); lost != nil {
		return lost
	}
	switch amqpErr := o.closeReason(); {
	case amqpErr == nil:
		return classified(broker.ErrUnknown, "the publishing channel to %s was closed", o.conn.endpoint)
	case amqpErr.Server && isChannelError(amqpErr.Code):
		return explain(amqpErr)
	default:
		return lostError(o.conn.endpoint, amqpErr) // the channel heard of it before the connection's watch did
	}
}

// channelOnlyError returns the reason if the broker closed only the channel, and nil otherwise.
func (o *publishChannel) channelOnlyError(explain func(*amqp.Error) error) error {
	if amqpErr := o.closeReason(); amqpErr != nil && amqpErr.Server && isChannelError(amqpErr.Code) {
		return explain(amqpErr)
	}
	return nil
}

// closeReason returns why the channel or its connection was closed, or nil. The connection may hear of
// its end before the channel does.
func (o *publishChannel) closeReason() *amqp.Error {
	return cmp.Or(o.awaitCloseReason(), o.conn.closeReason())
}

// awaitCloseReason returns the channel's close reason. The client rejects publishes a moment before it
// reports the reason, and reports it before it fails the pending confirms.
func (o *publishChannel) awaitCloseReason() *amqp.Error {
	if o.closeErr != nil || !o.ch.IsClosed() {
		return o.closeErr
	}
	select {
	case o.closeErr = <-o.closes: // also when the connection is gone
		return o.closeErr
	default:
	}
	late := time.NewTimer(o.conn.timeout)
	defer late.Stop()
	select {
	case o.closeErr = <-o.closes:
	case <-o.conn.dead:
	case <-late.C:
	}
	return o.closeErr
}
