package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
	"github.com/holdfast-mq/holdfast/topology"
)

// rabbitSandbox is a [sandbox] on RabbitMQ. The source is the queue NAME.work, bound to the exchange NAME.in.
type rabbitSandbox struct {
	rawURL string
	url    *amqpurl.URL
	ns     topology.Namespace // the run's name, from which Holdfast derives the names of its own queues and exchanges
}

func newRabbitSandbox(rawURL, name string) (sandbox, error) {
	u, err := amqpurl.Parse(rawURL)
	if err != nil {
		return nil, fmt.Errorf("%w: the broker's URL: %w", broker.ErrConfig, err)
	}
	return rabbitSandbox{rawURL, &u, topology.Namespace(name)}, nil
}

func (r rabbitSandbox) queue() string                            { return string(r.ns) + ".work" }
func (r rabbitSandbox) parkedQueue() string                      { return r.ns.Parked(r.queue(), false) } // false: not shared
func (r rabbitSandbox) rejectingQueue() string                   { return string(r.ns) + ".full" }
func (r rabbitSandbox) unroutedQueue() string                    { return r.ns.Unrouted() }
func (r rabbitSandbox) publishTarget() (destination, key string) { return string(r.ns) + ".in", "work" }
func (r rabbitSandbox) forgetsDeliveries() bool                  { return false }

func (r rabbitSandbox) servers() []string { return r.url.Hosts }

func (r rabbitSandbox) open(ctx context.Context, proxy string) (driver, error) {
	urls, err := address.ParseList(r.rawURL)
	if err != nil {
		return nil, err
	}
	if proxy != noProxy { // the proxy replaces all hosts
		u, query := urls[0], urls[0].Query()
		maps.Copy(query, r.url.TLS)
		query.Set(tlsfiles.ServerName, cmp.Or(query.Get(tlsfiles.ServerName), u.Hostname())) // the certificate is the broker's, not the proxy's
		u.Host = proxy
		u.RawQuery = query.Encode()
		urls = urls[:1]
	}
	return rabbitmq.Open(ctx, rabbitmq.Config{
		URL: address.Join(urls), Credentials: rotation.Credentials(r.rawURL, amqpurl.Login), Namespace: string(r.ns), Name: connectionName,
		Heartbeat: 2 * time.Second, // with the default, the fault "silence" would have to last 15 s to be noticed
	})
}

// dial connects with the plain AMQP client to the first host that accepts the login.
func (r rabbitSandbox) dial() (conn *amqp.Connection, err error) {
	user, password, err := amqpurl.Login(rotation.Latest(r.rawURL))
	if err != nil {
		return nil, err
	}
	for i, host := range r.url.Hosts {
		u := url.URL{Scheme: "amqp", Host: host}
		conf := amqp.Config{Vhost: r.url.VHost, Properties: amqp.Table{"connection_name": connectionName}, Dial: amqp.DefaultDial(requestTimeout)}
		if r.url.External() {
			conf.SASL = append(conf.SASL, &amqp.ExternalAuth{})
		}
		conf.SASL = append(conf.SASL, &amqp.PlainAuth{Username: user, Password: password})
		if r.url.Secure {
			u.Scheme = "amqps"
			if conf.TLSClientConfig, err = tlsfiles.Config(r.url.TLS, r.url.Hostname(i), nil); err != nil {
				return nil, err
			}
		}
		if conn, err = amqp.DialConfig(u.String(), conf); err == nil {
			break
		}
	}
	return conn, tlsfiles.Explain(err)
}

// withChannel runs the calls on a connection of their own.
func (r rabbitSandbox) withChannel(ctx context.Context, calls func(*amqp.Channel) error) error {
	conn, err := r.dial()
	if err != nil {
		return fmt.Errorf("%w: %w", broker.ErrUnreachable, err)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	hangUp := func() { _ = conn.CloseDeadline(time.Now().Add(time.Second)) }
	defer hangUp()
	stopWatching := context.AfterFunc(ctx, hangUp) // the client's calls take no context, so closing is what ends them
	defer stopWatching()
	ch, err := conn.Channel()
	if err == nil {
		err = calls(ch)
	}
	if refusal := new(amqp.Error); errors.As(err, &refusal) && refusal.Code == amqp.AccessRefused {
		return fmt.Errorf("%w: %s", broker.ErrPermission, refusal.Reason)
	}
	return err
}

// create declares the source as a quorum queue. Its delivery limit is the lowest that docs/brokers/rabbitmq.md advises:
// one above the number of crashes after which Holdfast gives up on a message.
func (r rabbitSandbox) create(ctx context.Context, _ int) error {
	exchange, key := r.publishTarget()
	return r.withChannel(ctx, func(ch *amqp.Channel) error {
		const durable = true // the other flags, such as auto-delete, are off
		if err := ch.ExchangeDeclare(exchange, "direct", durable, false, false, false, nil); err != nil {
			return err
		}
		return declareAndBind(ch, r.queue(), exchange, key, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": retryPolicy.Crashes + 1})
	})
}

func declareAndBind(ch *amqp.Channel, queue, exchange, key string, arguments amqp.Table) error {
	const durable = true // the other flags, such as auto-delete, are off
	if _, err := ch.QueueDeclare(queue, durable, false, false, false, arguments); err != nil {
		return err
	}
	return ch.QueueBind(queue, key, exchange, false, nil)
}

func (r rabbitSandbox) remove(ctx context.Context, receiptQueueID string) error {
	exchange, _ := r.publishTarget()
	queues := []string{r.queue(), r.rejectingQueue()}
	// serve declares two more exchanges: one for replays, and one as a flag that it empties the parked queue.
	exchanges := []string{exchange, r.ns.Replay(r.queue()), topology.DrainMark(r.parkedQueue()).Name}
	if receiptQueueID != "" {
		queues = append(queues, r.ns.ReceiptQueue(receiptQueueID)) // the receipt queue
	}
	// The consumers do not declare the queue, so their retries keep the routing key unless the URL says otherwise.
	keepKey := r.url.KeepRoutingKey == nil || *r.url.KeepRoutingKey
	declared := r.ns.DeclaresFor(topology.Source{Queue: r.queue(), Rungs: retryPolicy.Ladder, Hold: true, KeepKey: keepKey})
	for _, q := range declared.Queues {
		queues = append(queues, q.Name)
	}
	for _, x := range declared.Exchanges {
		exchanges = append(exchanges, x.Name)
	}
	var errs []error
	for _, name := range queues { // each on a new channel, because a refusal closes the channel
		err := r.deleteQueue(ctx, name)
		if errors.Is(err, broker.ErrUnreachable) {
			return err
		}
		errs = append(errs, err)
	}
	for _, name := range exchanges {
		errs = append(errs, r.withChannel(ctx, func(ch *amqp.Channel) error { return ch.ExchangeDelete(name, false, false) }))
	}
	return cmp.Or(errs...)
}

func (r rabbitSandbox) deleteQueue(ctx context.Context, name string) error {
	return r.withChannel(ctx, func(ch *amqp.Channel) error {
		_, err := ch.QueueDelete(name, false, false, false)
		return err
	})
}

func (r rabbitSandbox) deleteParked(ctx context.Context) error {
	return r.deleteQueue(ctx, r.parkedQueue())
}

// fillParked binds a second queue, which rejects every message, with the same routing key as the queue for failed
// messages. The broker then nacks each attempt to park a message. A limit on the parked queue itself would need a
// policy, and so an administrator.
func (r rabbitSandbox) fillParked(ctx context.Context, full bool) error {
	if !full {
		return r.deleteQueue(ctx, r.rejectingQueue())
	}
	return r.withChannel(ctx, func(ch *amqp.Channel) error {
		return declareAndBind(ch, r.rejectingQueue(), r.ns.Exchange(), r.parkedQueue(), amqp.Table{"x-queue-type": "classic", "x-max-length": 0, "x-overflow": "reject-publish"})
	})
}

func (r rabbitSandbox) maxMessageSize(context.Context) (int, error) {
	return 0, fmt.Errorf("%w: only a lower max_message_size makes a copy too large, and that is a setting of the whole broker", broker.ErrUnsupported)
}
