package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/topology"
)

// This file routes the copies of a replay to a queue or an exchange. A fresh copy starts again as a new message. Any
// other keeps its failure headers, and so its count of attempts.
//
// Per-service permissions usually forbid the default exchange, so a copy for a queue goes through an exchange that
// Holdfast declares; that is its route. A fresh copy takes the queue's replay exchange, unless its target asks for the
// default exchange. Any other takes the return path, by which a consumer's retries come back to the queue.

// copyRouter builds and publishes copies, such as those of one replay. It declares each route on first use.
type copyRouter struct {
	conn      *conn
	layout    layout
	copies    *publisher
	routes    map[routeKey]string    // the exchange of each declared route
	forbidden map[routeKey]error     // forbidden routes: asking again would close a channel for each message
	tried     map[broker.Target]bool // see isFirstWithKey

	connected bool // publishPaced has waited for the first copy
}

// routeKey identifies a route to a queue. With neither flag set, that is the return path.
type routeKey struct {
	queue  string
	fresh  bool // through the queue's replay exchange
	direct bool // through the default exchange instead; only with fresh
}

func newCopyRouter(c *conn, l layout, copies *publisher) *copyRouter {
	return &copyRouter{
		conn: c, layout: l, copies: copies,
		routes: map[routeKey]string{}, forbidden: map[routeKey]error{}, tried: map[broker.Target]bool{},
	}
}

// publishAction publishes what a asks for. If it returns an error, nothing was published. Otherwise
// done gets the copy's outcome.
func (r *copyRouter) publishAction(ctx context.Context, raw *rawMessage, a broker.Action, done func(error)) error {
	if a.Verb == broker.VerbReply {
		return r.reply(raw, a.Reply, done)
	}
	if p, isPart := partOf(raw.msg.Headers); isPart && a.Fresh { // one piece of a body that was split to be parked
		return classified(broker.ErrRefused, "%v: it can only be replayed from a queue that has all its parts", p)
	}
	exchange, key, err := r.route(ctx, a)
	if err != nil {
		return err
	}
	m, err := r.buildCopy(raw, a)
	if err != nil {
		return err
	}
	r.copies.publish(&publishRequest{exchange: exchange, key: key, msg: m, sendAlone: r.isFirstWithKey(a.Target), done: done})
	return nil
}

// publishPaced is [copyRouter.publishAction] for a replay with a rate limit. It waits for the outcome of the first
// copy, which opens the connection. Otherwise the copies that queued up meanwhile would leave in a burst.
func (r *copyRouter) publishPaced(ctx context.Context, raw *rawMessage, a broker.Action, done func(error)) error {
	if r.connected {
		return r.publishAction(ctx, raw, a, done)
	}
	finished := make(chan struct{})
	err := r.publishAction(ctx, raw, a, func(err error) {
		close(finished)
		done(err)
	})
	r.connected = err == nil
	if r.connected {
		select {
		case <-finished:
		case <-ctx.Done():
		}
	}
	return err
}

// publishEncoded is [copyRouter.publishAction] for a message that the caller has built. It takes the route of a fresh
// copy.
func (r *copyRouter) publishEncoded(ctx context.Context, target broker.Target, msg amqp.Publishing, done func(error)) error {
	exchange, key, err := r.route(ctx, broker.Action{Fresh: true, Target: target})
	if err != nil {
		return err
	}
	r.copies.publish(&publishRequest{exchange: exchange, key: key, msg: msg, done: done})
	return nil
}

// maxTriedKeys is how many keys isFirstWithKey reports as new. Without a limit, a replay in which each message has its
// own key would wait for every confirm.
const maxTriedKeys = 100

// isFirstWithKey records a copy's exchange and key, and reports whether they are new. Such a copy is sent alone: if a
// topic permission refuses the key, the broker closes the channel, and all unconfirmed copies would be sent twice.
func (r *copyRouter) isFirstWithKey(to broker.Target) bool {
	toNamedExchange := to.Queue == "" && to.Exchange != ""
	if !toNamedExchange || r.tried[to] || len(r.tried) == maxTriedKeys {
		return false
	}
	r.tried[to] = true
	return true
}

// reply publishes reply to the caller who sent raw, through the default exchange.
func (r *copyRouter) reply(raw *rawMessage, reply *broker.Reply, done func(error)) error {
	if reply == nil {
		return classified(broker.ErrRefused, "there is no reply to send")
	}
	m, err := encodeReply(&raw.msg, reply)
	if err != nil {
		return err
	}
	r.copies.publish(&publishRequest{key: raw.msg.ReplyTo, msg: m, done: done})
	return nil
}

// buildCopy returns the copy that a asks for, with the headers of a.Stamp added.
//
// The copy's failure headers record its origin: where the message was first published. For a fresh copy, a.Claimed can
// supply one from another library's headers, which a producer may have forged. A copy with such an unproven origin says
// so in [broker.HeaderHearsay].
func (r *copyRouter) buildCopy(raw *rawMessage, a broker.Action) (amqp.Publishing, error) {
	keepHeader, capture, body := keptOnCopy, raw.capture, raw.msg.Body
	if a.Fresh {
		// Some libraries wrap the original in a report of its failure. From here on, raw is the original.
		var err error
		if raw, err = raw.unwrapped(); err != nil {
			return amqp.Publishing{}, err
		}
		msg := raw.msg
		msg.Origin = cmp.Or(a.Claimed, msg.Origin)
		s := broker.Stored{Message: &msg, Capture: raw.capture}
		// History resets the attempts but keeps the errors. FreshBody drops a failure that is recorded in the body.
		capture, body = s.History(a.Target), s.FreshBody()
		keepHeader = func(name string) bool { return keptOnFreshCopy(&msg, name) }
	}
	stamp, err := wire.ToTable(a.Stamp)
	if err != nil {
		return amqp.Publishing{}, classified(broker.ErrRefused, "the copy cannot be stamped: %v", err)
	}
	table := filterHeaders(raw.msg.Headers, keepHeader)
	if a.Fresh {
		broker.Renew(&raw.msg, table) // resets what other libraries have recorded inside a header
	}
	// Holdfast's copies carry the broker's x-death headers packed into headerDeadLetter, which keepHeader may have
	// dropped. A handler that consumes a dead-letter queue needs them again.
	if record, kept := raw.msg.Headers[headerDeadLetter]; kept && raw.returnsToItsHandler(a.Target) {
		table[headerDeadLetter] = record
	}
	maps.Copy(table, stamp)
	if raw.originUnverified || a.Claimed != (broker.Origin{}) {
		table[broker.HeaderHearsay] = true
	}
	// The results that are ignored here say whether the headers fit. With finalHeaderLimit they always do.
	m, _, _ := raw.copyWithCapture(table, capture, finalHeaderLimit, r.conn.endpoint.user)
	m.Body = body
	if a.Expiration > 0 {
		m.Expiration = formatExpiration(a.Expiration)
	}
	return m, nil
}

// route returns the exchange and routing key for a's target, and declares the route if it is new.
func (r *copyRouter) route(ctx context.Context, a broker.Action) (exchange, key string, err error) {
	to := a.Target
	if to.Queue == "" {
		return to.Exchange, to.Key, checkShortStrings(to.Exchange, to.Key)
	}
	route := routeKey{queue: to.Queue, fresh: a.Fresh, direct: a.Fresh && to.Direct}
	if err := r.forbidden[route]; err != nil {
		return "", "", err
	}
	exchange, known := r.routes[route]
	if !known {
		if exchange, err = r.declareRoute(ctx, route); err != nil {
			if errors.Is(err, broker.ErrPermission) {
				r.forbidden[route] = err
			}
			return "", "", err
		}
		r.routes[route] = exchange
	}
	if route.direct {
		return exchange, to.Queue, nil // the default exchange routes by the queue's name
	}
	if !a.Fresh {
		// The shared return exchange routes by the queue's name. A queue that is set up to keep the original routing
		// key has an exchange of its own instead.
		path := returnPath{queue: to.Queue, keepKey: exchange != r.layout.Return()}
		return exchange, path.key(to.Key), nil
	}
	return exchange, to.Key, checkShortStrings(to.Key) // the replay exchange is a fanout, so the copy can have any key
}

// checkName refuses a name that no queue or exchange can have. Such a name may come from the header of a message, and
// sending it to the broker would close the connection that all work shares.
func checkName(name string) error {
	if !utf8.ValidString(name) {
		return classified(broker.ErrConfig, "the name %.40q is not UTF-8", name)
	}
	return checkShortStrings(name)
}

// checkShortStrings refuses a text that is too long for an AMQP short string, such as a name or a routing key.
func checkShortStrings(texts ...string) error {
	for _, s := range texts {
		if len(s) > wire.MaxShortString {
			return classified(broker.ErrConfig, "%.40q… has more than %d bytes", s, wire.MaxShortString)
		}
	}
	return nil
}

// declareRoute makes sure that the queue is there, and declares the route to it.
func (r *copyRouter) declareRoute(ctx context.Context, route routeKey) (exchange string, err error) {
	l := r.layout
	l.queue = route.queue
	d := &declarer{layout: l, ctx: ctx, conn: r.conn}
	defer d.close()
	if err := d.checkQueueExists(); err != nil {
		if errors.Is(err, errBrokerInternal) && !nameFitsErrorText(route.queue, r.conn.endpoint.vhost) {
			// RabbitMQ 4 answers with an internal error if a long name that is not ASCII overflows its not-found error.
			// That happens on every try, so do not report it as a passing fault.
			err = classified(broker.ErrMissing, "queue %.40q… seems not to exist: %v", route.queue, err)
		}
		// The advice to declare a missing queue is meant for its service, not for the operator who replays.
		return "", missingTarget(withoutDeclareAdvice(err))
	}
	if route.direct {
		return "", d.mayPublish("") // the default exchange needs no declaration, only the permission
	}
	if route.fresh {
		return l.Replay(route.queue), d.declareReplayExchange()
	}
	return d.declareReturnExchange()
}

// declareReplayExchange declares the exchange that leads to this queue alone. A delivery shows the
// exchange that it came by, and some libraries republish failed messages there. So the exchange lives
// until the broker deletes it with its queue.
func (d *declarer) declareReplayExchange() error {
	name := d.Replay(d.queue)
	needs := []grant{{Right: "configure", Kind: "exchange", Name: name}}
	err := d.request(fmt.Sprintf("exchange %q", name), needs, func(ch *amqp.Channel) error {
		return ch.ExchangeDeclare(name, amqp.ExchangeFanout, durable, autoDelete, notInternal, awaitReply, nil)
	})
	if err != nil {
		return err
	}
	if err := d.bind(topology.Binding{Source: name, Destination: d.queue, Key: d.queue}); err != nil {
		return err
	}
	return d.mayPublish(name) // a refused publish would close the channel under the copies for other queues
}

// formatExpiration returns the expiration property, in milliseconds, for a message with so much time left. It is at
// most ten years, because RabbitMQ closes the channel for more. It is at least 1, because 0 would discard the message
// unless a consumer takes it at once.
func formatExpiration(left time.Duration) string {
	const longest = 10 * 365 * 24 * time.Hour
	return strconv.FormatInt(max(min(left, longest).Milliseconds(), 1), 10)
}
