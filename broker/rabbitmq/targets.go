package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync/atomic"
	"time"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

// targets declares the routes for the copies of one sift, each on first use.
type targets struct {
	conn   *conn
	layout layout
	copies *publisher
	kinds  *kinds
	ways   map[way]string         // the exchange of each
	barred map[way]error          // forbidden routes: asking again would close a channel for each message
	tried  map[broker.Target]bool // see firstTo
	rooms  map[string]*room       // of each queue that deletes its oldest message for a new one

	connected bool // see carryPaced
}

// room is how many more messages such a queue takes. A message that it deletes is lost, because the original is gone by
// then. So a full queue gets no more copies.
type room struct {
	left int
	open atomic.Int64 // copies on their way, which the queue does not count yet
}

type way struct {
	queue  string
	fresh  bool
	direct bool
}

func newTargets(c *conn, l layout, copies *publisher, k *kinds) *targets {
	return &targets{
		conn: c, layout: l, copies: copies, kinds: k,
		ways: map[way]string{}, barred: map[way]error{}, tried: map[broker.Target]bool{}, rooms: map[string]*room{},
	}
}

// carry publishes what a asks for. If it returns an error, nothing was published. Otherwise done gets the copy's outcome.
func (t *targets) carry(ctx context.Context, l *letter, a broker.Action, done func(error)) error {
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
	m, err := t.copy(l, a)
	if err != nil {
		return err
	}
	leave, err := t.enter(ctx, cmp.Or(a.Target.Queue, l.msg.Origin.Queue)) // its exchange leads there again
	if err != nil {
		return err
	}
	t.copies.publish(&job{exchange: exchange, key: key, msg: m, alone: t.firstTo(a.Target), done: func(err error) {
		leave()
		done(err)
	}})
	return nil
}

// put is [targets.carry] for a message that is ready.
func (t *targets) put(ctx context.Context, target broker.Target, msg amqp.Publishing, done func(error)) error {
	exchange, key, err := t.route(ctx, broker.Action{Fresh: true, Target: target})
	if err != nil {
		return err
	}
	leave, err := t.enter(ctx, target.Queue)
	if err != nil {
		return err
	}
	t.copies.publish(&job{exchange: exchange, key: key, msg: msg, done: func(err error) {
		leave()
		done(err)
	}})
	return nil
}

// maxTried is how many keys are tried alone. Where each message has its own, a replay must not wait for every confirm.
const maxTried = 100

// firstTo reports whether a copy is the first with its key at an exchange. If the broker refuses the key, it closes the
// channel, and all copies that were not confirmed yet are sent twice.
func (t *targets) firstTo(to broker.Target) bool {
	if to.Queue != "" || to.Exchange == "" || t.tried[to] || len(t.tried) == maxTried {
		return false
	}
	t.tried[to] = true
	return true
}

// enter reserves room for one more message in a queue. leave is called when the copy has an outcome.
func (t *targets) enter(ctx context.Context, queue string) (leave func(), err error) {
	leave = func() {}
	if queue == "" {
		return leave, nil
	}
	found, err := t.kinds.of(ctx, t.conn, queue)
	if err != nil || found.keeps == 0 {
		return leave, err
	}
	r := t.rooms[queue]
	if r == nil {
		r = &room{}
		t.rooms[queue] = r
	}
	open := int(r.open.Load())    // before the others are counted: none must be missed
	if r.left == 0 || open == 0 { // others may publish there during a slow replay
		q, err := inspect(ctx, t.conn, queue)
		if err != nil {
			return leave, err
		}
		r.left = max(found.keeps-q.Messages-open, 0)
	}
	if r.left == 0 {
		return leave, classified(broker.ErrRefused, "queue %q is full: it keeps %d messages, and RabbitMQ would delete the oldest for each new one", queue, found.keeps)
	}
	r.left--
	r.open.Add(1)
	return func() { r.open.Add(-1) }, nil
}

func (t *targets) reply(l *letter, r *broker.Reply, done func(error)) error {
	if r == nil {
		return classified(broker.ErrRefused, "there is no reply to send")
	}
	m, err := replyTo(&l.msg, r)
	if err != nil {
		return err
	}
	t.copies.publish(&job{key: l.msg.ReplyTo, msg: m, done: done})
	return nil
}

func (t *targets) copy(l *letter, a broker.Action) (amqp.Publishing, error) {
	want, c, body := carried, l.capture, l.msg.Body
	if a.Fresh {
		var err error
		if l, err = l.unwrapped(); err != nil {
			return amqp.Publishing{}, err
		}
		msg := l.msg
		msg.Origin = cmp.Or(a.Claimed, msg.Origin)
		s := broker.Stored{Message: &msg, Capture: l.capture}
		want, c, body = fresh, s.History(a.Target), s.FreshBody()
	}
	stamp, err := toTable(a.Stamp)
	if err != nil {
		return amqp.Publishing{}, classified(broker.ErrRefused, "the copy cannot be stamped: %v", err)
	}
	table := pick(l.msg.Headers, want)
	if a.Fresh {
		broker.Renew(table)
	}
	maps.Copy(table, stamp)
	if l.hearsay || a.Claimed != (broker.Origin{}) { // accepting a route once does not prove that it was the original
		table[broker.HeaderHearsay] = true
	}
	m, _, _ := l.captured(table, c, restLimit, t.conn.at.user) // always fits with restLimit
	m.Body = body
	if a.Expiration > 0 {
		m.Expiration = expiration(a.Expiration)
	}
	return m, nil
}

func (t *targets) route(ctx context.Context, a broker.Action) (exchange, key string, err error) {
	to := a.Target
	if to.Queue == "" {
		return to.Exchange, to.Key, checkShort(to.Exchange, to.Key)
	}
	w := way{to.Queue, a.Fresh, a.Fresh && to.Direct}
	if err := t.barred[w]; err != nil {
		return "", "", err
	}
	exchange, known := t.ways[w]
	if !known {
		if exchange, err = t.open(ctx, w); err != nil {
			if errors.Is(err, broker.ErrPermission) {
				t.barred[w] = err
			}
			return "", "", err
		}
		t.ways[w] = exchange
	}
	if !a.Fresh || w.direct {
		// As from a rung or a hold: the key says which queue.
		return exchange, to.Queue, nil
	}
	return exchange, to.Key, checkShort(to.Key)
}

// checkName refuses a name that no queue or exchange can have. It may come from the header of a message, and asking for
// it would close the connection that all work shares.
func checkName(name string) error {
	if !utf8.ValidString(name) {
		return classified(broker.ErrConfig, "the name %.40q is not UTF-8", name)
	}
	return checkShort(name)
}

func checkShort(texts ...string) error {
	for _, s := range texts {
		if len(s) > maxShort {
			return classified(broker.ErrConfig, "%.40q… has more than %d bytes", s, maxShort)
		}
	}
	return nil
}

// open makes sure that the queue is there, and declares the route to it.
func (t *targets) open(ctx context.Context, w way) (exchange string, err error) {
	l := t.layout
	l.queue = w.queue
	d := &declarer{layout: l, ctx: ctx, conn: t.conn}
	defer d.close()
	if err := d.exists(); err != nil {
		if errors.Is(err, errInside) && !answerable(w.queue, t.conn.at.vhost) { // each new try would end the same way
			err = classified(broker.ErrMissing, "queue %.40q… seems not to exist: %v", w.queue, err)
		}
		return "", missingTarget(err)
	}
	if w.direct {
		return "", d.mayPublish("")
	}
	if w.fresh {
		return l.Replay(w.queue), d.replay()
	}
	if err := d.make(l.Declares()); err != nil {
		return "", err
	}
	return l.Return(), d.bind(l.WayBack(w.queue))
}

// replay declares the exchange that leads to this queue alone. A delivery shows the exchange that it came by, and some
// libraries republish failed messages there. So the exchange lives until the broker deletes it with its queue.
func (d *declarer) replay() error {
	name := d.Replay(d.queue)
	needs := []grant{{Right: "configure", Kind: "exchange", Name: name}}
	err := d.try(fmt.Sprintf("exchange %q", name), needs, func(ch *amqp.Channel) error {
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

// expiration is the property for a message with so much time left. RabbitMQ closes the channel for more than ten years.
func expiration(left time.Duration) string {
	const longest = 10 * 365 * 24 * time.Hour
	return strconv.FormatInt(max(min(left, longest).Milliseconds(), 1), 10)
}
