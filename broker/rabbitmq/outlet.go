package rabbitmq

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// An outlet is a producer's asynchronous publisher to one exchange. Its main user is the relay, which publishes the
// rows of an outbox table.

// maxBody is the highest message size limit that RabbitMQ can be configured with.
const maxBody = 512 << 20

// OpenOutlet implements [broker.Outlets]: it opens a pipelined publisher to one destination. The
// destination is an exchange; "" is the default one, whose keys are the names of queues.
//
// Each outlet has its own channel on the Broker's shared connection. Every publish is confirmed,
// mandatory and persistent, regardless of other traffic there. A confirm that does not come within
// [Config].ConfirmTimeout ends the outlet. If the connection is lost with nothing in flight, the next
// publish reconnects.
func (b *Broker) OpenOutlet(ctx context.Context, destination string, notify func(broker.Notice)) (broker.Outlet, error) {
	if err := checkName(destination); err != nil {
		return nil, err
	}
	if err := b.acquire(); err != nil { // adds one to b.connUsers, for whom the broker's Close waits
		return nil, err
	}
	defer b.connUsers.Done()
	// Check the exchange on the consuming connection: during a memory or disk alarm, the publishing one answers
	// nothing.
	consumeConn, publishConn, err := b.connect(ctx, connPair{b.consume, b.publish})
	if err != nil {
		return nil, err
	}
	if err := checkExchange(ctx, consumeConn, destination); err != nil {
		return nil, err
	}
	o := newOutlet(b, destination, notify)
	o.repliesMayCloseConn = publishConn.server.closesOnBadReplyAddress()
	if !b.addOutlet(o) {
		o.publisher.cancel(nil)
		return nil, broker.ErrClosed
	}
	go o.run(publishConn)
	return o, nil
}

// checkExchange makes sure that exchange is there and may be published to. RabbitMQ 4 reveals an
// exchange only to users with some permission on it, so this checks the permission first.
func checkExchange(ctx context.Context, c *conn, exchange string) error {
	d := &declarer{ctx: ctx, conn: c}
	defer d.close()
	if err := d.mayPublish(exchange); err != nil || exchange == "" { // the default exchange always exists
		return err
	}
	err := d.checkExchangeExists(exchange, []grant{outletErrorPolicy{exchange}.grant()})
	if errors.Is(err, broker.ErrMissing) {
		return missingExchange(exchange, unprefixedText(err))
	}
	return err
}

// nonexistentExchange names an exchange that does not exist.
const nonexistentExchange = "holdfast-asks-for-the-grant"

// mayPublish checks the permission to write to exchange, without publishing. It removes a binding to exchange from a
// source that does not exist. That changes nothing, but the broker checks write on exchange first, and then read on the
// source. So a refusal that names the source means that writing is allowed. RabbitMQ 3 does not say which right it
// refuses, which is why the source cannot be exchange itself.
func (d *declarer) mayPublish(exchange string) error {
	g := outletErrorPolicy{exchange}.grant() // write on exchange; its Name is amq.default for the default one
	err := d.request("publishing to "+exchangeText(exchange), []grant{g}, func(ch *amqp.Channel) error {
		const anyKey = probeValue
		err := ch.ExchangeUnbind(g.Name, anyKey, nonexistentExchange, awaitReply, nil)
		if amqpErr := serverError(err); amqpErr != nil && amqpErr.Code == amqp.AccessRefused && refusedName(amqpErr.Reason) == nonexistentExchange {
			return nil
		}
		return err
	})
	if errors.Is(err, broker.ErrMissing) {
		return nil // the caller checks separately that it exists
	}
	return err
}

// refusedName returns the name of the exchange or queue that a refusal is about, or "".
func refusedName(reason string) string {
	if m := accessRefusedPattern.FindStringSubmatch(reason); m != nil {
		return m[3] // after the right and the kind of resource
	}
	return ""
}

// outlet is a publisher to one exchange.
type outlet struct {
	broker              *Broker
	exchange            string
	publisher           *publisher
	repliesMayCloseConn bool // the broker closes the connection for a reply to a bad direct reply-to address
	closing             atomic.Bool
	stopped             chan struct{} // closed when nothing of the outlet runs any more
	err                 error         // ErrClosed, unless onFailure replaces it before stopped is closed
}

func newOutlet(b *Broker, exchange string, notify func(broker.Notice)) *outlet {
	if notify == nil {
		notify = func(broker.Notice) {}
	}
	o := &outlet{broker: b, exchange: exchange, stopped: make(chan struct{}), err: broker.ErrClosed}
	o.publisher = newPublisher(b.ctx, b.publish, outletErrorPolicy{exchange}, notify, o.onFailure)
	return o
}

// run publishes until the outlet ends. attach makes it hear from the start if the broker blocks the connection c, so
// that this is reported even before the first publish.
func (o *outlet) run(c *conn) {
	o.publisher.attach(c)
	o.publisher.run()
	o.broker.removeOutlet(o)
	close(o.stopped)
}

// onFailure records why the publisher ended by itself. [broker.ErrConfig] comes from one oversized message, which gets
// that outcome. Nothing is wrong with the outlet's configuration, so its own error has the class [broker.ErrUnknown].
func (o *outlet) onFailure(err error) {
	if errors.Is(err, broker.ErrConfig) {
		err = classified(broker.ErrUnknown, "%s", unprefixedText(err))
	}
	o.err = err
}

// Publish implements [broker.Outlet].
func (o *outlet) Publish(key string, m *broker.Message, done func(error)) {
	msg, err := o.encode(key, m)
	if err != nil {
		done(err)
		return
	}
	// A direct reply-to address stands for the channel of a waiting caller. If a bad one can close the connection, send
	// the reply with nothing else in flight, so that it is known to be the cause.
	isRiskyReply := o.repliesMayCloseConn && o.exchange == "" && strings.HasPrefix(key, directReplyTo)
	o.publisher.publish(&publishRequest{exchange: o.exchange, key: key, msg: msg, done: done, sendAlone: isRiskyReply})
}

func (o *outlet) encode(key string, m *broker.Message) (amqp.Publishing, error) {
	msg, err := encode(m)
	if err != nil {
		return msg, classified(broker.ErrConfig, "the message cannot be sent: %v", err)
	}
	if len(m.Body) > maxBody {
		return msg, classified(broker.ErrConfig, "the message cannot be sent: it has %d bytes, and RabbitMQ takes %d", len(m.Body), maxBody)
	}
	if !m.Expires.IsZero() {
		msg.Expiration = formatExpiration(time.Until(m.Expires))
		// The property has only the time that is left. Also record the whole lifetime, for a replay. It counts from the
		// timestamp, which AMQP keeps in whole seconds.
		if !m.Timestamp.IsZero() {
			msg.Headers[broker.HeaderExpiration] = formatExpiration(m.Expires.Sub(m.Timestamp.Truncate(time.Second)))
		}
	}
	for _, name := range [...]string{"CC", "BCC"} {
		if err := checkRoutingHeader(name, msg.Headers); err != nil {
			return msg, err
		}
	}
	if err := checkShortStrings(key); err != nil {
		return msg, err
	}
	return msg, checkShortStrings(shortStrings(m)...)
}

// checkRoutingHeader checks CC or BCC, from which RabbitMQ takes more routing keys. The broker closes the channel if
// one is not a list, which would leave the outcome of the other messages in flight unknown.
func checkRoutingHeader(name string, headers amqp.Table) error {
	v, there := headers[name]
	if _, list := v.([]any); list || !there {
		return nil
	}
	return classified(broker.ErrConfig, "the message cannot be sent: RabbitMQ reads routing keys from its header %q, "+
		"which must be a list of strings and is a %T: rename it", name, v)
}

// Done implements [broker.Outlet].
func (o *outlet) Done() <-chan struct{} { return o.stopped }

// Err implements [broker.Outlet].
func (o *outlet) Err() error {
	select {
	case <-o.stopped:
		return o.err
	default:
		return nil
	}
}

// Close implements [broker.Outlet]. It returns an error if messages were cut off. If a write hangs on a blocked
// connection, Close drops the connection soon after ctx ends.
func (o *outlet) Close(ctx context.Context) error {
	if o.closing.Swap(true) {
		return nil
	}
	o.publisher.finish() // refuses new messages, and lets the others get their outcomes
	select {
	case <-o.stopped:
	case <-ctx.Done():
	}
	o.publisher.stop() // abandons those that are left
	<-o.stopped
	// Report them only if ctx has cut them off. If the publisher had failed by itself, Err says why.
	if n := o.publisher.abandoned; n > 0 && ctx.Err() != nil && errors.Is(o.err, broker.ErrClosed) {
		return classified(ctx.Err(), "the outlet to %s was closed with %d messages under way: %v", exchangeText(o.exchange), n, ctx.Err())
	}
	return nil
}

// addOutlet registers o, so that the broker's Close ends it. It reports false if the broker is closed already.
func (b *Broker) addOutlet(o *outlet) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.outlets[o] = true
	return true
}

func (b *Broker) removeOutlet(o *outlet) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.outlets, o)
}
