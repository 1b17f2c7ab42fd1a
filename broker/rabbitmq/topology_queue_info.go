package rabbitmq

import (
	"cmp"
	"context"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

// queueInfo holds a queue's type and arguments, as far as probing reveals them.
type queueInfo struct {
	queueType queueType

	// onlyType: the user may not ask for more than the type.
	onlyType bool

	// transient: a broker that restarts does not bring it back.
	transient bool

	// autoDelete: the broker deletes it when its last consumer goes.
	autoDelete bool

	// singleActive: the broker serves one consumer at a time.
	singleActive bool

	// expires is how long the queue may have no consumer before the broker deletes it; 0 is never. A value set by a policy
	// is not visible.
	expires time.Duration

	// ttl is how long a message may wait in it; 0 is for ever. A value set by a policy is not visible.
	ttl time.Duration

	// consumerTimeout is how long a consumer may keep a message, where the queue itself says so (quorum
	// queues from RabbitMQ 4.3 on). A value set by a policy is not visible.
	consumerTimeout time.Duration

	// deliveryLimit is the number of deliveries after which the broker drops or dead-letters a message; 0
	// where the queue has no such limit. A value set by a policy is not visible.
	deliveryLimit int

	// maxLength is how many messages it holds before the broker deletes its oldest for a new one; 0 where
	// it never does. A value set by a policy is not visible.
	maxLength int

	// deadLetters: it is declared with a dead-letter exchange.
	deadLetters bool
}

// check refuses a queue that cannot be a source, whatever the policy.
func (s queueInfo) check(queue string) error {
	switch {
	case s.queueType == queueStream:
		return classified(broker.ErrUnsupported, "queue %q is a stream: nothing can be settled there", queue)
	case s.autoDelete:
		return classified(broker.ErrConfig, "queue %q is declared with auto-delete: the broker deletes it, with its messages, "+
			"whenever its last consumer pauses or reconnects: declare it without; if it must go away by itself, with x-expires", queue)
	case s.deliveryLimit == 1:
		return classified(broker.ErrConfig, "queue %q drops a message that comes back once: a lost connection would lose all of a consumer's unacknowledged messages. "+
			"Declare it with an x-delivery-limit above 5, or without one on RabbitMQ 3, where -1 means 0", queue)
	}
	return nil
}

// mayAutoDelete reports whether the broker may delete the queue, with its messages, when a scan ends:
// it is auto-delete, or nobody may ask. Our own queues are not, and no quorum queue can be.
func (s queueInfo) mayAutoDelete(queue string) bool {
	_, ours := topology.KeptFor(queue)
	return s.queueType != queueQuorum && (s.autoDelete || topology.ServerNamed(queue) || (s.queueType == queueUnknown || s.onlyType) && !ours)
}

// supportsHold reports whether held messages can return to the queue. A server-named queue lasts only
// as long as its owner, and a transient one does not survive a broker restart.
func (s queueInfo) supportsHold(queue string) bool {
	return !s.transient && !topology.ServerNamed(queue)
}

// queueType is classic, quorum or stream. It decides whether the broker counts deliveries, and whether
// a requeue counts as one.
type queueType uint8

const (
	queueUnknown queueType = iota
	queueClassic
	queueQuorum
	queueStream
)

// probeValue is not a valid queue type or argument value. So a declaration with it cannot create or change anything,
// whatever happens to the queue meanwhile.
const probeValue = "holdfast-asks-for-the-type"

// maxProbes bounds the probing declarations: a queue has no more arguments than that.
const maxProbes = 16

// probeQueueInfo finds out a queue's type and arguments. AMQP has no request for that. The broker
// compares a declaration with what is there, argument by argument, and names the first that differs
// with its current value. probeQueueInfo sends that value next time, until it reaches the type. For a
// quorum queue it goes on to the delivery limit and the TTL. A user who may not configure the queue
// learns nothing, and the source is then treated as the lesser of both kinds, durable and without
// auto-delete. Nobody may ask about a server-named one.
//
// A starting consumer passes an open channel as first, which is used up. Each further one is then opened a round ahead.
func probeQueueInfo(ctx context.Context, c *conn, queue string, first *amqp.Channel) (queueInfo, error) {
	next := &declarer{ctx: ctx, conn: c, ch: first}
	defer next.close()
	if topology.ServerNamed(queue) {
		return queueInfo{queueType: queueClassic}, nil // no other can be server-named
	}
	if !nameFitsErrorText(queue, c.endpoint.vhost) {
		return queueInfo{}, nil
	}
	ask := newArgumentProbe(c.server)
	for range maxProbes {
		if err := next.ensureChannel(); err != nil {
			return queueInfo{}, err
		}
		ch := next.ch
		next.ch = nil
		var opening sync.WaitGroup
		if first != nil && c.Config.ChannelMax >= minChannelMax && !ask.isLast() {
			opening.Go(func() { _ = next.ensureChannel() }) // each refusal closes a channel; the next round reports a failure
		}
		err := callErr(ctx, c, func() error {
			_, err := ch.QueueDeclare(queue, !ask.info.transient, ask.info.autoDelete, false, false, ask.args)
			return err
		})
		opening.Wait()
		amqpErr := serverError(err)
		if amqpErr == nil {
			return queueInfo{}, err
		}
		if ask.handleRefusal(amqpErr.Reason) {
			break
		}
	}
	return ask.info, nil
}

// probeQueueType needs only the right to read. It asks for a consumer with one argument that only streams take and one
// that they do not take. So every queue refuses, and names the argument that it rejects and its own type.
func probeQueueType(ctx context.Context, c *conn, queue string) (queueType, error) {
	ch, err := openChannel(ctx, c)
	if err != nil {
		return queueUnknown, err
	}
	err = consumeAndCancel(ctx, c, ch, queue, amqp.Table{"x-stream-offset": "next", "x-priority": int32(-1)})
	switch amqpErr := serverError(err); {
	case err == nil:
		return queueUnknown, closeChannel(ctx, c, ch)
	case amqpErr == nil:
		return queueUnknown, err
	case strings.Contains(amqpErr.Reason, "invalid arg 'x-priority'"):
		return queueStream, nil
	case strings.HasSuffix(amqpErr.Reason, "of queue type rabbit_quorum_queue"):
		return queueQuorum, nil
	case strings.HasSuffix(amqpErr.Reason, "of queue type rabbit_classic_queue"):
		return queueClassic, nil
	}
	return queueUnknown, nil
}

// nameFitsErrorText reports whether the broker can name queue in an answer. An answer has at most 255
// bytes. RabbitMQ 4 cuts it to 255 characters, and closes the connection if they take more bytes than
// that.
func nameFitsErrorText(queue, vhost string) bool {
	const room = 80 // beside the rest of the text
	return len(queue)+len(vhost) <= room || len(queue) == utf8.RuneCountInString(queue)
}

// argumentProbe is a declaration that grows with each answer from the broker, and the findings so far.
type argumentProbe struct {
	args   amqp.Table
	info   queueInfo
	server serverVersion
}

func newArgumentProbe(s serverVersion) *argumentProbe {
	return &argumentProbe{args: amqp.Table{topology.ArgQueueType: probeValue}, server: s}
}

// isLast reports whether the declaration asks for the last argument of a quorum queue.
func (q *argumentProbe) isLast() bool {
	if q.server.cancelsOnConsumerTimeout() {
		return q.args[argConsumerTimeout] == probeValue
	}
	return q.args[topology.ArgMessageTTL] == probeValue
}

var currentValuePattern = regexp.MustCompile(`^the value '(.*)' of type '(\w+)'$|^'(.*)'$|^none$`)

// handleRefusal learns from one refused declaration. done means that there is nothing more to learn.
func (q *argumentProbe) handleRefusal(reason string) (done bool) {
	switch { // whatever the values are, which a long name cuts off
	case strings.Contains(reason, "inequivalent arg 'durable' for "):
		q.info.transient = !q.info.transient
		q.info.queueType = queueClassic // the others are always durable
		return false
	case strings.Contains(reason, "inequivalent arg 'auto_delete' for "):
		q.info.autoDelete = !q.info.autoDelete
		return false
	}
	m := inequivalentPattern.FindStringSubmatch(reason)
	if m == nil {
		return true
	}
	argument, current := m[1], currentValuePattern.FindStringSubmatch(m[6])
	if current == nil {
		return true
	}
	value := current[1] + current[3]
	switch argument {
	case topology.ArgQueueType:
		q.info.queueType = cmp.Or(parseQueueType(value), q.info.queueType)
		return !q.probeDeliveryLimit()
	case topology.ArgDeliveryLimit:
		q.info.deliveryLimit = q.server.deliveryLimit(value)
		q.probeTTL(value)
		return false
	}
	field, ok := argumentValue(value, current[2])
	switch argument {
	case topology.ArgMessageTTL:
		q.info.ttl = milliseconds(field)
		if q.probeConsumerTimeout(field, ok) {
			return false
		}
	case argConsumerTimeout:
		q.info.consumerTimeout = milliseconds(field)
	}
	if _, again := q.args[argument]; again || !ok {
		return true
	}
	q.args[argument] = field
	switch argument {
	case argSingleActive:
		q.info.singleActive = field == true
	case topology.ArgExpires:
		q.info.expires = milliseconds(field)
	}
	q.info.maxLength = q.maxLength()
	q.info.deadLetters = q.args[topology.ArgDeadLetterExchange] != nil
	return false
}

func milliseconds(field any) time.Duration {
	ms, _ := field.(int64)
	return time.Duration(ms) * time.Millisecond
}

// maxLength returns the length above which the queue drops messages, as far as it is known. The broker
// names the length before the overflow mode.
func (q *argumentProbe) maxLength() int {
	most, _ := q.args[topology.ArgMaxLength].(int64)
	if q.args[topology.ArgOverflow] == amqp.QueueOverflowRejectPublish {
		return 0 // it refuses the new one; with reject-publish-dlx only a classic queue does
	}
	return int(most)
}

// probeDeliveryLimit asks a quorum queue for its delivery limit, which is compared after the type. The
// declaration adds a priority that is invalid for any queue, so nothing is created if the queue is
// gone by now.
func (q *argumentProbe) probeDeliveryLimit() bool {
	if q.info.queueType != queueQuorum || q.args[topology.ArgQueueType] != probeValue {
		return false
	}
	q.args[topology.ArgQueueType], q.args[topology.ArgDeliveryLimit], q.args[argMaxPriority] = amqp.QueueTypeQuorum, probeValue, probeValue
	return true
}

// probeTTL asks a quorum queue for its TTL, which is compared after the delivery limit. A classic queue reports it before
// the type.
func (q *argumentProbe) probeTTL(limit string) {
	delete(q.args, topology.ArgDeliveryLimit)
	if n, err := strconv.ParseInt(limit, 10, 64); err == nil {
		q.args[topology.ArgDeliveryLimit] = n
	}
	q.args[topology.ArgMessageTTL] = probeValue
}

// probeConsumerTimeout asks a quorum queue of RabbitMQ 4.3 for its consumer timeout, which is compared after the TTL.
func (q *argumentProbe) probeConsumerTimeout(ttl any, known bool) bool {
	if q.info.queueType != queueQuorum || !q.server.cancelsOnConsumerTimeout() {
		return false
	}
	delete(q.args, topology.ArgMessageTTL)
	if known {
		q.args[topology.ArgMessageTTL] = ttl
	}
	q.args[argConsumerTimeout] = probeValue
	return true
}

// deliveryLimit is how many deliveries of a message a quorum queue makes, or 0 for
// any number. The argument says how often a message may come back, and is empty
// where the queue has none.
func (s serverVersion) deliveryLimit(argument string) int {
	n, err := strconv.Atoi(argument)
	switch {
	case argument == "" && s.hasDefaultDeliveryLimit():
		return defaultDeliveryLimit + 1
	case err != nil, n < 0 && s.hasDefaultDeliveryLimit():
		return 0
	}
	return max(n, 0) + 1 // before RabbitMQ 4 a negative one drops at the first return
}

func parseQueueType(name string) queueType {
	switch name {
	case "", amqp.QueueTypeClassic: // before RabbitMQ 4 a classic queue has no such argument
		return queueClassic
	case amqp.QueueTypeQuorum:
		return queueQuorum
	case amqp.QueueTypeStream:
		return queueStream
	}
	return queueUnknown
}

func argumentValue(value, typ string) (any, bool) {
	switch typ {
	case "longstr":
		return value, true
	case "bool":
		return value == "true", true
	}
	n, err := strconv.ParseInt(value, 10, 64)
	return n, err == nil
}

// queueInfoCache caches queue types for callers that only browse queues, so that the broker's log does
// not show a refused declaration for each scan. A consumer asks each time that it attaches: while it
// was away the queue may have been declared anew, with a lower delivery limit or a single active
// consumer.
type queueInfoCache struct {
	mu    sync.Mutex
	known map[string]queueInfo
}

func (k *queueInfoCache) get(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	k.mu.Lock()
	found, known := k.known[queue]
	k.mu.Unlock()
	if known {
		return found, nil
	}
	return k.refresh(ctx, c, queue)
}

// getForScan also learns the type of a queue that the user may not configure.
func (k *queueInfoCache) getForScan(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	found, err := k.get(ctx, c, queue)
	if err != nil || found.queueType != queueUnknown || found.onlyType || !c.server.checksConsumerArguments() || !nameFitsErrorText(queue, c.endpoint.vhost) {
		return found, err
	}
	found.onlyType = true
	if found.queueType, err = probeQueueType(ctx, c, queue); err == nil {
		k.set(queue, found)
	}
	return found, err
}

// mayAutoDelete is [queueInfo.mayAutoDelete] of a queue that was asked about.
func (k *queueInfoCache) mayAutoDelete(queue string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.known[queue].mayAutoDelete(queue)
}

func (k *queueInfoCache) refresh(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	if err := checkName(queue); err != nil {
		return queueInfo{}, err
	}
	found, err := probeQueueInfo(ctx, c, queue, nil)
	if err != nil {
		return queueInfo{}, err
	}
	k.set(queue, found)
	return found, nil
}

// refreshForConsumer also recognises a stream that the user may not configure.
func (k *queueInfoCache) refreshForConsumer(ctx context.Context, c *conn, queue string, first *amqp.Channel) (queueInfo, error) {
	found, err := probeQueueInfo(ctx, c, queue, first)
	if err != nil {
		return queueInfo{}, err
	}
	k.set(queue, found)
	if found.queueType != queueUnknown || !nameFitsErrorText(queue, c.endpoint.vhost) {
		return found, nil
	}
	probed, err := probeQueueType(ctx, c, queue)
	if probed == queueStream {
		found.queueType = queueStream
	}
	return found, err
}

func (k *queueInfoCache) set(queue string, found queueInfo) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.known == nil {
		k.known = map[string]queueInfo{}
	}
	k.known[queue] = found
}
