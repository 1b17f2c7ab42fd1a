package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

const (
	argSingleActive    = "x-single-active-consumer"
	argMaxPriority     = "x-max-priority"
	argConsumerTimeout = "x-consumer-timeout"

	defaultDeliveryLimit = 20
)

// layout describes the queues that one subscription needs.
type layout struct {
	names
	queue          string
	delays         []time.Duration
	delayQueueType RungType
	sharedParked   bool // the parked queue
	keepKey        bool // see [topology.Source.KeepKey]
	parked         string
	source         queueInfo
	server         serverVersion
}

// declareResult holds the findings of a declaration.
type declareResult struct {
	// holdLimited means that the hold queue has the default delivery limit.
	holdLimited bool
	warnings    []string
}

// declarer declares one thing after the other. A channel is closed by the
// broker at the first refusal.
type declarer struct {
	layout
	ctx    context.Context
	conn   *conn
	ch     *amqp.Channel
	result declareResult
}

// inspectSource makes sure that the source exists and is usable, before anything is declared for it:
// nothing is left behind for a queue that is not.
func inspectSource(ctx context.Context, c *conn, queue string, infos *queueInfoCache) (queueInfo, error) {
	d := &declarer{layout: layout{queue: queue}, ctx: ctx, conn: c}
	if err := d.checkQueueExists(); err != nil {
		d.close()
		return queueInfo{}, err
	}
	found, err := infos.refreshForConsumer(ctx, c, queue, d.ch)
	if err != nil {
		return queueInfo{}, err
	}
	return found, found.check(queue)
}

// declare makes everything ready. It does so on the consuming connection,
// since a blocked publishing one answers nothing.
func declare(ctx context.Context, c *conn, l layout, channels int) (declareResult, error) {
	g := newDeclarerGroup(ctx, c, l, channels)
	err := g.run(l.stages())
	result := g.close()
	if errors.Is(err, broker.ErrMissing) {
		// The source was there a moment ago, and all else was declared here. RabbitMQ 4 does this when it rolls back a
		// declaration whose connection was lost. If the source is gone, the next try says so.
		what, _, _ := strings.Cut(unprefixedText(err), ": ")
		err = classified(broker.ErrDetached, "%s: it was deleted while it was declared, and is declared again", what)
	}
	return result, err
}

// close closes the channel. It fails only with the connection, which the next request finds out.
func (d *declarer) close() {
	if d.ch != nil {
		_ = closeChannel(d.ctx, d.conn, d.ch)
	}
}

// stages returns the steps that declare the layout, and check that copies may be published.
func (l layout) stages() [][]declareStep {
	t := l.DeclaresFor(topology.Source{
		Queue: l.queue, Rungs: l.delays, QuorumRungs: l.delayQueueType == RungQuorum, Hold: l.source.supportsHold(l.queue), SharedParked: l.sharedParked,
		KeepKey: l.keepKey,
	})
	stages := topologyStages(t)
	last := len(stages) - 1
	for _, x := range t.Exchanges {
		if x.Name != l.Strays() { // only the broker publishes to it
			stages[last] = append(stages[last], func(d *declarer) error { return d.checkWritable(x.Name) })
		}
	}
	return stages
}

func (d *declarer) checkQueueExists() error {
	if err := checkName(d.queue); err != nil {
		return err
	}
	what := fmt.Sprintf("queue %q", d.queue)
	return d.request(what, nil, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclarePassive(d.queue, true, false, false, false, nil)
		return err
	})
}

// declareTopology declares a topology.
func (d *declarer) declareTopology(t topology.Topology) error {
	return declarerGroup{d}.run(topologyStages(t))
}

// checkWritable checks that copies may be published to exchange. No declaration needs that permission.
// Removing a binding that does not exist needs it, and changes nothing.
func (d *declarer) checkWritable(exchange string) error {
	needs := []grant{{Right: "write", Kind: "exchange", Name: exchange}, {Right: "read", Kind: "exchange", Name: d.Return()}}
	return d.request("publishing to exchange "+strconv.Quote(exchange), needs, func(ch *amqp.Channel) error {
		return ch.ExchangeUnbind(exchange, probeValue, d.Return(), false, nil)
	})
}

func (d *declarer) declareExchange(x topology.Exchange) error {
	return d.request(fmt.Sprintf("exchange %q", x.Name), x.Needs(), func(ch *amqp.Channel) error {
		return ch.ExchangeDeclare(x.Name, x.Type, x.Durable, x.Delete, x.Internal, false, x.Arguments)
	})
}

func (d *declarer) bind(b topology.Binding) error {
	what := fmt.Sprintf("the binding of queue %q to exchange %q", b.Destination, b.Source)
	return d.request(what, b.Needs(), func(ch *amqp.Channel) error {
		return ch.QueueBind(b.Destination, b.Key, b.Source, false, b.Arguments)
	})
}

// losslessArguments returns the arguments with which q never drops a message. From RabbitMQ 4 on that must be asked for;
// before, asking for it dropped a message at its first requeue.
func (d *declarer) losslessArguments(q topology.Queue) (args amqp.Table, liftsLimit bool) {
	args = amqp.Table{topology.ArgQueueType: q.Type}
	maps.Copy(args, q.Arguments)
	_, passes := args[topology.ArgDeadLetterExchange]
	_, hasLimit := args[topology.ArgDeliveryLimit]
	if q.Type != amqp.QueueTypeQuorum || passes || hasLimit || !d.server.hasDefaultDeliveryLimit() {
		return args, false
	}
	args[topology.ArgDeliveryLimit] = int32(-1)
	return args, true
}

// declareQueue declares a queue that never drops a message.
func (d *declarer) declareQueue(q topology.Queue) error {
	args, liftsLimit := d.losslessArguments(q)
	err := d.declareQueueWith(q, args)
	var wrong *declareError
	if liftsLimit && errors.As(err, &wrong) && wrong.argument == topology.ArgDeliveryLimit {
		delete(args, topology.ArgDeliveryLimit)
		return d.acceptPreUpgradeQueue(q, args, err)
	}
	return err
}

// acceptPreUpgradeQueue accepts a queue that was declared before the broker was upgraded
// from RabbitMQ 3. It cannot be declared anew while there are messages in it,
// and consumers that no longer start after an upgrade would be worse.
func (d *declarer) acceptPreUpgradeQueue(q topology.Queue, args amqp.Table, mismatch error) error {
	if err := d.declareQueueWith(q, args); err != nil {
		return mismatch // somebody set a limit on purpose
	}
	d.result.warnings = append(d.result.warnings, fmt.Sprintf(
		"queue %q was declared before RabbitMQ 4 and has its default delivery limit of %d: a message that is taken and "+
			"given back that often is dropped; empty the queue and delete it, and the next start declares it without a limit",
		q.Name, defaultDeliveryLimit))
	if q.Name == topology.Hold(d.queue) {
		d.result.holdLimited = true
	}
	return nil
}

func (d *declarer) declareQueueWith(q topology.Queue, args amqp.Table) error {
	return d.request(fmt.Sprintf("queue %q", q.Name), q.Needs(), func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(q.Name, q.Durable, q.Delete, q.Exclusive, false, args)
		return err
	})
}

func (d *declarer) ensureChannel() error {
	if err := d.ctx.Err(); err != nil {
		return err // the channel is about to be closed, and a request behind its close costs the whole connection
	}
	if d.ch == nil || d.ch.IsClosed() {
		ch, err := openChannel(d.ctx, d.conn)
		if err != nil {
			return err
		}
		d.ch = ch
	}
	return nil
}

func (d *declarer) request(what string, needs []grant, request func(*amqp.Channel) error) error {
	if err := d.ensureChannel(); err != nil {
		return err
	}
	ch := d.ch
	err := callErr(d.ctx, d.conn, func() error { return request(ch) })
	if err == nil {
		return nil
	}
	return classifyRefusal(what, needs, err)
}

// declareError is a mismatch with the argument that it is about.
type declareError struct {
	error
	argument string
	reason   string // in the broker's words
}

func (e *declareError) Unwrap() error { return e.error }

// queueDownPattern matches the reason with which a broker says that a queue has no process for now. It
// uses the same code as for a missing queue.
var queueDownPattern = regexp.MustCompile(`(crashed and failed to restart|stopped by supervisor|down or inaccessible|due to timeout)$`)

const declareAdvice = ": declare it before its consumer starts, or let the consumer declare it"

// withoutDeclareAdvice is for an operator, whose new queue nobody would read.
func withoutDeclareAdvice(err error) error {
	if !errors.Is(err, broker.ErrMissing) {
		return err
	}
	return &classError{class: broker.ErrMissing, text: strings.Replace(err.Error(), declareAdvice, "", 1)}
}

// classifyRefusal classifies what the broker said to a request about one
// thing.
func classifyRefusal(what string, needs []grant, err error) error {
	amqpErr := serverError(err)
	if amqpErr == nil {
		return err
	}
	switch amqpErr.Code {
	case amqp.NotFound:
		if queueDownPattern.MatchString(amqpErr.Reason) {
			return classified(broker.ErrUnreachable, "%s exists and is down: the broker's log says why (%s)", what, amqpErr.Reason)
		}
		return classified(broker.ErrMissing, "%s does not exist%s (%s)", what, declareAdvice, amqpErr.Reason)
	case amqp.AccessRefused:
		if taken := exclusiveError(what, amqpErr); taken != nil {
			return taken
		}
		return permissionError(what, amqpErr.Reason, needs)
	case amqp.ResourceLocked:
		return classified(broker.ErrPermission,
			"%s is exclusive to another connection: declare it without exclusive (%s)", what, amqpErr.Reason)
	case amqp.PreconditionFailed:
		if strings.Contains(amqpErr.Reason, ": queue limit in ") {
			return classified(broker.ErrPermission,
				"%s cannot be declared, since there are as many queues as the broker allows: raise that limit, or delete queues that nobody needs. "+
					"Holdfast needs fewer with one parked queue for all (--shared), and with fewer different delays "+
					"(--backoff 10s,10s,10s --exhausted hold). The libraries have the same settings (%s)", what, amqpErr.Reason)
		}
		return &declareError{mismatchError(what, amqpErr.Reason), mismatchedArgument(err), amqpErr.Reason}
	}
	return classified(broker.ErrUnreachable, "%s: the broker answers: %s%s", what, amqpErr.Reason, supervisorAdvice(amqpErr.Reason))
}

// exclusiveError returns an error if another consumer has exclusive use of the queue, and nil otherwise.
func exclusiveError(what string, amqpErr *amqp.Error) error {
	if !strings.HasSuffix(amqpErr.Reason, "in exclusive use") {
		return nil
	}
	return classified(broker.ErrDetached, "somebody consumes %s exclusively: this consumer starts when that one stops", what)
}
