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

// copyRouter declares the routes for the copies of one scan, each on first use.
type copyRouter struct {
	conn      *conn
	layout    layout
	copies    *publisher
	routes    map[routeKey]string    // the exchange of each
	forbidden map[routeKey]error     // forbidden routes: asking again would close a channel for each message
	tried     map[broker.Target]bool // see isFirstWithKey

	connected bool // see publishPaced
}

type routeKey struct {
	queue  string
	fresh  bool
	direct bool
}

func newCopyRouter(c *conn, l layout, copies *publisher) *copyRouter {
	return &copyRouter{
		conn: c, layout: l, copies: copies,
		routes: map[routeKey]string{}, forbidden: map[routeKey]error{}, tried: map[broker.Target]bool{},
	}
}

// publishAction publishes what a asks for. If it returns an error, nothing was published. Otherwise
// done gets the copy's outcome.
func (t *copyRouter) publishAction(ctx context.Context, l *rawMessage, a broker.Action, done func(error)) error {
	if a.Verb == broker.VerbReply {
		return t.reply(l, a.Reply, done)
	}
	if p, is := partOf(l.msg.Headers); is && a.Fresh {
		return classified(broker.ErrRefused, "%v: it can only be replayed from a queue that has all its parts", p)
	}
	exchange, key, err := t.route(ctx, a)
	if err != nil {
		return err
	}
	m, err := t.buildCopy(l, a)
	if err != nil {
		return err
	}
	t.copies.publish(&publishRequest{exchange: exchange, key: key, msg: m, sendAlone: t.isFirstWithKey(a.Target), done: done})
	return nil
}

// publishEncoded is [copyRouter.publishAction] for a message that is ready.
func (t *copyRouter) publishEncoded(ctx context.Context, target broker.Target, msg amqp.Publishing, done func(error)) error {
	exchange, key, err := t.route(ctx, broker.Action{Fresh: true, Target: target})
	if err != nil {
		return err
	}
	t.copies.publish(&publishRequest{exchange: exchange, key: key, msg: msg, done: done})
	return nil
}

// maxTriedKeys is how many keys are tried alone. Where each message has its own, a replay must not
// wait for every confirm.
const maxTriedKeys = 100

// isFirstWithKey reports whether a copy is the first with its key at an exchange. If the broker
// refuses the key, it closes the channel, and all copies that were not confirmed yet are sent twice.
func (t *copyRouter) isFirstWithKey(to broker.Target) bool {
	if to.Queue != "" || to.Exchange == "" || t.tried[to] || len(t.tried) == maxTriedKeys {
		return false
	}
	t.tried[to] = true
	return true
}

func (t *copyRouter) reply(l *rawMessage, r *broker.Reply, done func(error)) error {
	if r == nil {
		return classified(broker.ErrRefused, "there is no reply to send")
	}
	m, err := encodeReply(&l.msg, r)
	if err != nil {
		return err
	}
	t.copies.publish(&publishRequest{key: l.msg.ReplyTo, msg: m, done: done})
	return nil
}

func (t *copyRouter) buildCopy(l *rawMessage, a broker.Action) (amqp.Publishing, error) {
	want, c, body := keptOnCopy, l.capture, l.msg.Body
	if a.Fresh {
		var err error
		if l, err = l.unwrapped(); err != nil {
			return amqp.Publishing{}, err
		}
		msg := l.msg
		msg.Origin = cmp.Or(a.Claimed, msg.Origin)
		s := broker.Stored{Message: &msg, Capture: l.capture}
		want, c, body = keptOnFreshCopy, s.History(a.Target), s.FreshBody()
	}
	stamp, err := wire.ToTable(a.Stamp)
	if err != nil {
		return amqp.Publishing{}, classified(broker.ErrRefused, "the copy cannot be stamped: %v", err)
	}
	table := filterHeaders(l.msg.Headers, want)
	if a.Fresh {
		broker.Renew(table)
	}
	if record, kept := l.msg.Headers[headerDeadLetter]; kept && l.returnsToItsHandler(a.Target) {
		table[headerDeadLetter] = record
	}
	maps.Copy(table, stamp)
	if l.originUnverified || a.Claimed != (broker.Origin{}) { // accepting a route once does not prove that it was the original
		table[broker.HeaderHearsay] = true
	}
	m, _, _ := l.copyWithCapture(table, c, finalHeaderLimit, t.conn.endpoint.user) // always fits with finalHeaderLimit
	m.Body = body
	if a.Expiration > 0 {
		m.Expiration = formatExpiration(a.Expiration)
	}
	return m, nil
}

func (t *copyRouter) route(ctx context.Context, a broker.Action) (exchange, key string, err error) {
	to := a.Target
	if to.Queue == "" {
		return to.Exchange, to.Key, checkShortStrings(to.Exchange, to.Key)
	}
	w := routeKey{to.Queue, a.Fresh, a.Fresh && to.Direct}
	if err := t.forbidden[w]; err != nil {
		return "", "", err
	}
	exchange, known := t.routes[w]
	if !known {
		if exchange, err = t.declareRoute(ctx, w); err != nil {
			if errors.Is(err, broker.ErrPermission) {
				t.forbidden[w] = err
			}
			return "", "", err
		}
		t.routes[w] = exchange
	}
	if w.direct {
		return exchange, to.Queue, nil
	}
	if !a.Fresh { // as from a delay queue or a hold
		path := returnPath{queue: to.Queue, keepKey: exchange != t.layout.Return()}
		return exchange, path.key(to.Key), nil
	}
	return exchange, to.Key, checkShortStrings(to.Key)
}

// checkName refuses a name that no queue or exchange can have. It may come from the header of a message, and asking for
// it would close the connection that all work shares.
func checkName(name string) error {
	if !utf8.ValidString(name) {
		return classified(broker.ErrConfig, "the name %.40q is not UTF-8", name)
	}
	return checkShortStrings(name)
}

func checkShortStrings(texts ...string) error {
	for _, s := range texts {
		if len(s) > wire.MaxShortString {
			return classified(broker.ErrConfig, "%.40q… has more than %d bytes", s, wire.MaxShortString)
		}
	}
	return nil
}

// declareRoute makes sure that the queue is there, and declares the route to it.
func (t *copyRouter) declareRoute(ctx context.Context, w routeKey) (exchange string, err error) {
	l := t.layout
	l.queue = w.queue
	d := &declarer{layout: l, ctx: ctx, conn: t.conn}
	defer d.close()
	if err := d.checkQueueExists(); err != nil {
		if errors.Is(err, errBrokerInternal) && !nameFitsErrorText(w.queue, t.conn.endpoint.vhost) { // each new try would end the same way
			err = classified(broker.ErrMissing, "queue %.40q… seems not to exist: %v", w.queue, err)
		}
		return "", missingTarget(withoutDeclareAdvice(err))
	}
	if w.direct {
		return "", d.mayPublish("")
	}
	if w.fresh {
		return l.Replay(w.queue), d.declareReplayExchange()
	}
	path, err := d.findReturnPath()
	if err != nil {
		return "", err
	}
	return path.exchange(), d.declareTopology(path.topology())
}

// declareReplayExchange declares the exchange that leads to this queue alone. A delivery shows the
// exchange that it came by, and some libraries republish failed messages there. So the exchange lives
// until the broker deletes it with its queue.
func (d *declarer) declareReplayExchange() error {
	name := d.Replay(d.queue)
	needs := []grant{{Right: "configure", Kind: "exchange", Name: name}}
	err := d.request(fmt.Sprintf("exchange %q", name), needs, func(ch *amqp.Channel) error {
		return ch.ExchangeDeclare(name, amqp.ExchangeFanout, true, true, false, false, nil)
	})
	if err != nil {
		return err
	}
	if err := d.bind(topology.Binding{Source: name, Destination: d.queue, Key: d.queue}); err != nil {
		return err
	}
	return d.mayPublish(name) // a refused publish would put the copies for other queues in doubt
}

// formatExpiration is the property for a message with so much time left. RabbitMQ closes the channel
// for more than ten years.
func formatExpiration(left time.Duration) string {
	const longest = 10 * 365 * 24 * time.Hour
	return strconv.FormatInt(max(min(left, longest).Milliseconds(), 1), 10)
}
