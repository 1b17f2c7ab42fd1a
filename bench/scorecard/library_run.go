package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A libraryRun is one library in one trial. It has its own virtual host, user, network and ledger.
type libraryRun struct {
	library
	vhost      string // and the user's name and password
	node       *node  // through which the harness queries the broker
	proxy      *proxy
	ledger     *ledger
	program    *program
	supervisor *supervisor
	producer   *amqp.Connection
	channel    *amqp.Channel
	observations
}

// safeQueue is RabbitMQ's advice for queues that must lose no dead letter. A queue's own arguments override it.
var safeQueue = object{
	"dead-letter-exchange":    "",
	"dead-letter-routing-key": "orders.dead",
	"dead-letter-strategy":    "at-least-once",
	"overflow":                "reject-publish",
}

// provision does the operator's part, before the consumer starts.
func (s *libraryRun) provision(ctx context.Context) error {
	err := errors.Join(
		s.node.api(ctx, "DELETE", "vhosts/"+s.vhost, nil, nil),
		s.node.api(ctx, "PUT", "vhosts/"+s.vhost, object{"default_queue_type": "quorum"}, nil),
		s.node.api(ctx, "PUT", "users/"+s.vhost, object{"password": s.vhost, "tags": ""}, nil),
		s.permit(ctx, "guest", ".*"),
		s.permit(ctx, s.vhost, ".*"),
		s.node.api(ctx, "PUT", "policies/"+s.vhost+"/safe", object{"pattern": `^orders(\.DQ)?$`, "apply-to": "queues", "definition": safeQueue}, nil),
	)
	if err != nil {
		return err
	}
	if s.producer, s.channel, err = s.dial(); err != nil {
		return err
	}
	if _, err := s.channel.QueueDeclare("orders", true, false, false, false, s.arguments); err != nil {
		return err
	}
	return errors.Join(s.declareDead(ctx), s.channel.Confirm(false))
}

// environment is that of a consumer that connects to address. It overrides a broker in the harness's own.
func (s *libraryRun) environment(address string) []string {
	url := amqpURL(s.vhost, address, s.vhost)
	return []string{"AMQP_URL=" + url, "HOLDFAST_BROKER=" + url, "HOLDFAST_MANAGEMENT=" + s.node.httpURL}
}

func (s *libraryRun) dial() (*amqp.Connection, *amqp.Channel, error) {
	conn, err := amqp.Dial(amqpURL("guest", s.node.address, s.vhost))
	if err != nil {
		return nil, nil, err
	}
	ch, err := conn.Channel()
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, ch, nil
}

func (s *libraryRun) declareDead(ctx context.Context) error {
	return s.node.api(ctx, "PUT", "queues/"+s.vhost+"/orders.dead", object{"durable": true, "arguments": object{"x-queue-type": "quorum"}}, nil)
}

func (s *libraryRun) permit(ctx context.Context, user, write string) error {
	return s.node.api(ctx, "PUT", "permissions/"+s.vhost+"/"+user, object{"configure": ".*", "write": write, "read": ".*"}, nil)
}

// setPolicy adds to the source queue's policy. It replaces what an earlier call has added.
func (s *libraryRun) setPolicy(ctx context.Context, more object) error {
	definition := maps.Clone(safeQueue)
	maps.Copy(definition, more)
	return s.node.api(ctx, "PUT", "policies/"+s.vhost+"/fault", object{"pattern": "^orders$", "apply-to": "queues", "priority": 1, "definition": definition}, nil)
}

// publish returns when the broker has confirmed every order. So an order that is missing later was lost after that.
func (s *libraryRun) publish(ctx context.Context, orders, large []order) error {
	returned := s.channel.NotifyReturn(make(chan amqp.Return, len(orders)))
	var confirms []*amqp.DeferredConfirmation
	for _, o := range orders {
		m := s.envelope(o, body(o, slices.Contains(large, o)))
		m.DeliveryMode = amqp.Persistent
		m.MessageId = string(o)
		m.ContentType = "application/json"
		confirm, err := s.channel.PublishWithDeferredConfirm(s.exchange, "orders", true, false, m)
		if err != nil {
			return err
		}
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		if ok, err := confirm.WaitContext(ctx); !ok || len(returned) > 0 {
			return errors.Join(errors.New("the broker did not take an order"), err)
		}
	}
	return nil
}

type queue struct {
	Name      string
	Leader    string
	Online    []string
	Consumers int
	Messages  *int // nil while the broker has no figures
	Kept      int  `json:"messages_dlx"` // dead letters that wait for their target
}

func (q queue) dead() bool {
	return q.Name == "orders.dead" || q.Name == "orders.parked" || q.Name == "orders.XQ"
}

func (s *libraryRun) queues(ctx context.Context) (all []queue, err error) {
	err = s.node.api(ctx, "GET", "queues/"+s.vhost, nil, &all)
	return all, err
}

func (s *libraryRun) source(ctx context.Context) (q queue, err error) {
	err = s.node.api(ctx, "GET", "queues/"+s.vhost+"/orders", nil, &q)
	return q, err
}

func (s *libraryRun) hasConsumer(ctx context.Context) bool {
	q, err := s.source(ctx)
	return err == nil && q.Consumers > 0
}

// outstanding counts the messages outside the dead-letter queues. The figure is up to five seconds old.
func (s *libraryRun) outstanding(ctx context.Context) (n int, err error) {
	queues, err := s.queues(ctx)
	for _, q := range queues {
		if q.Messages == nil {
			return 0, fmt.Errorf("the broker has no figures for %s", q.Name)
		}
		if !q.dead() {
			n += max(*q.Messages, q.Kept)
		}
	}
	return n, err
}

// collect empties all queues into the observations. It polls several times, because delayed messages move
// by themselves.
func (s *libraryRun) collect(ctx context.Context) error {
	conn, ch, err := s.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	s.clearQueued()
	for poll := 1; ; poll++ {
		unreadable, unknown := s.outstanding(ctx)
		if err := s.drain(ctx, ch); err != nil {
			return err
		}
		if poll > 1 && unknown == nil && unreadable == 0 || poll == 12 {
			s.unreadable = unreadable
			return unknown
		}
		if err := sleep(ctx, 2*time.Second); err != nil {
			return err
		}
	}
}

func (s *libraryRun) drain(ctx context.Context, ch *amqp.Channel) error {
	queues, err := s.queues(ctx)
	for _, q := range queues {
		for {
			d, ok, err := ch.Get(q.Name, true)
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			// Only the body counts: an id in a header is no message that anybody could replay.
			if id := orderPattern.Find(d.Body); id != nil {
				s.recordQueued(order(id), q.dead())
			}
		}
	}
	return err
}
