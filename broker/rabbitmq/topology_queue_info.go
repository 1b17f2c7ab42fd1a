package rabbitmq

import (
	"cmp"
	"context"
	"fmt"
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

// The driver needs a queue's type and arguments, but AMQP has no request for them. So it probes: it makes a declaration
// that is bound to be refused, and reads the queue's real settings from the broker's error text. Policies never show
// that way.

// queueInfo holds a queue's type and arguments, as far as probing reveals them. Values that a policy sets are missing.
type queueInfo struct {
	queueType queueType

	// onlyType means that the user may not ask for more than the type, so the other fields are unknown.
	onlyType bool

	// transient means that the queue does not survive a restart of the broker.
	transient bool

	// autoDelete means that the broker deletes the queue when its last consumer goes.
	autoDelete bool

	// singleActive means that the broker serves one consumer at a time.
	singleActive bool

	// expires is how long the queue may have no consumer before the broker deletes it; 0 is for ever.
	expires time.Duration

	// ttl is how long a message may wait in the queue; 0 is for ever.
	ttl time.Duration

	// consumerTimeout is how long a consumer may keep a message, where the queue itself says so (quorum queues from
	// RabbitMQ 4.3 on).
	consumerTimeout time.Duration

	// deliveryLimit is the number of deliveries after which the broker drops or dead-letters a message; 0 is no limit.
	// It is one more than x-delivery-limit, which counts how often a message may come back.
	deliveryLimit int

	// maxLength is how many messages the queue holds before the broker deletes its oldest for a new one; 0 if it never
	// does.
	maxLength int

	// deadLetters means that the queue is declared with a dead-letter exchange.
	deadLetters bool
}

// check returns an error if the queue is unfit to be a source, whatever the consumer's settings.
func (info queueInfo) check(queue string) error {
	switch {
	case info.queueType == queueStream:
		return classified(broker.ErrUnsupported, "queue %q is a stream: nothing can be settled there", queue)
	case info.autoDelete:
		return classified(broker.ErrConfig, "queue %q is declared with auto-delete: the broker deletes it, with its messages, "+
			"whenever its last consumer pauses or reconnects: declare it without; if it must go away by itself, with x-expires", queue)
	case info.deliveryLimit == 1:
		// The number in the advice is only a recommendation. Any limit that lets a message come back passes this check.
		return classified(broker.ErrConfig, "queue %q drops a message that comes back once: a lost connection would lose all of a consumer's unacknowledged messages. "+
			"Declare it with an x-delivery-limit above 5, or without one on RabbitMQ 3, where -1 means 0", queue)
	}
	return nil
}

// mayAutoDelete reports whether the broker may delete the queue, with its messages, when a consumer of a scan ends.
// That is so if it is auto-delete, or if that is not known, as for a server-named queue, or one that the user may not
// configure. But a quorum queue cannot be auto-delete, and Holdfast does not declare its parked and hold queues so.
func (info queueInfo) mayAutoDelete(queue string) bool {
	_, ours := topology.SourceOf(queue) // by its name, a parked or hold queue
	if info.queueType == queueQuorum {
		return false
	}
	if info.autoDelete || topology.ServerNamed(queue) {
		return true
	}
	argumentsUnknown := info.queueType == queueUnknown || info.onlyType
	return argumentsUnknown && !ours
}

// supportsHold reports whether failed messages may wait in a hold queue for a long time, and then return to this one. A
// server-named queue lasts only as long as its owner, and a transient one does not survive a broker restart.
func (info queueInfo) supportsHold(queue string) bool {
	return !info.transient && !topology.ServerNamed(queue)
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

// probeQueueInfo finds out a queue's type and arguments. The broker compares a declaration with the existing queue,
// argument by argument, and names the first that differs with its current value. The probe sends that value next time,
// until it reaches the type. For a quorum queue it goes on to the delivery limit, the TTL and the consumer timeout.
//
// A user who may not configure the queue learns nothing. The result is then the zero value: a durable queue of unknown
// type without auto-delete. A server-named queue cannot be probed either, since the broker refuses to declare a name
// that begins with "amq.".
//
// Each refusal closes a channel. first may be nil, or an open channel for the first round, which the probe then owns. A
// starting consumer passes one. Its probe also saves time by opening each further channel while the round before it
// runs, if the connection has channels to spare.
func probeQueueInfo(ctx context.Context, c *conn, queue string, first *amqp.Channel) (queueInfo, error) {
	spare := &declarer{ctx: ctx, conn: c, ch: first} // serves only to open and hold the channel for the next round
	defer spare.close()
	if topology.ServerNamed(queue) {
		return queueInfo{queueType: queueClassic}, nil // only a classic queue can be server-named
	}
	if !nameFitsErrorText(queue, c.endpoint.vhost) {
		return queueInfo{}, nil
	}
	probe := newArgumentProbe(c.server)
	for range maxProbes {
		if err := spare.ensureChannel(); err != nil {
			return queueInfo{}, err
		}
		ch := spare.ch // the refusal will close it
		spare.ch = nil
		var opening sync.WaitGroup
		if opensAhead := first != nil && c.Config.ChannelMax >= minChannelMax; opensAhead && !probe.isLast() {
			opening.Go(func() { _ = spare.ensureChannel() }) // refills spare.ch; the next round reports any failure
		}
		err := callErr(ctx, c, func() error {
			_, err := ch.QueueDeclare(queue, !probe.info.transient, probe.info.autoDelete, notExclusive, awaitReply, probe.args)
			return err
		})
		opening.Wait()
		amqpErr := serverError(err)
		if amqpErr == nil { // no refusal: the request or the connection has failed
			return queueInfo{}, err
		}
		if probe.handleRefusal(amqpErr.Reason) {
			break
		}
	}
	return probe.info, nil
}

// probeQueueType finds out only the type, but needs only the right to read. It asks for a consumer with one argument
// that only streams take and one that they do not take. So every queue refuses, and names the argument that it rejects
// and its own type.
func probeQueueType(ctx context.Context, c *conn, queue string) (queueType, error) {
	ch, err := openChannel(ctx, c)
	if err != nil {
		return queueUnknown, err
	}
	err = consumeAndCancel(ctx, c, ch, queue, amqp.Table{"x-stream-offset": "next", "x-priority": int32(-1)})
	switch amqpErr := serverError(err); {
	case err == nil: // accepted after all, which shows nothing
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

// nameFitsErrorText reports whether the broker can safely name queue in an error text, which has at most 255 bytes.
// RabbitMQ 4 cuts the text to 255 characters, and closes the connection if those take more bytes. So the text must be
// short enough, or the name must be ASCII. The text also has the virtual host's name, of which only the length is
// checked.
func nameFitsErrorText(queue, vhost string) bool {
	const room = 80 // the bytes that the rest of the text leaves for the names
	isASCII := len(queue) == utf8.RuneCountInString(queue)
	return len(queue)+len(vhost) <= room || isASCII
}

// argumentProbe is a declaration that grows with each answer from the broker, and the findings so far. The findings
// transient and autoDelete are also the flags of the next declaration.
type argumentProbe struct {
	args   amqp.Table
	info   queueInfo
	server serverVersion
}

func newArgumentProbe(s serverVersion) *argumentProbe {
	return &argumentProbe{args: amqp.Table{topology.ArgQueueType: probeValue}, server: s}
}

// isLast reports whether the declaration asks for the last argument of a quorum queue.
func (p *argumentProbe) isLast() bool {
	if p.server.cancelsOnConsumerTimeout() { // from RabbitMQ 4.3 on, a quorum queue has the timeout as an argument
		return p.args[argConsumerTimeout] == probeValue
	}
	return p.args[topology.ArgMessageTTL] == probeValue
}

// currentValuePattern matches the three ways in which the broker shows an argument's current value. It captures a value
// with its type, or a value alone.
var currentValuePattern = regexp.MustCompile(`^the value '(.*)' of type '(\w+)'$|^'(.*)'$|^none$`)

// parseCurrentValue reads a refusal: the argument that differs, the queue's value for it, and that value's AMQP type.
// value is empty if the queue lacks the argument, and typ if the broker does not name it.
func parseCurrentValue(reason string) (argument, value, typ string, ok bool) {
	const argumentGroup, currentGroup = 1, 6
	m := inequivalentPattern.FindStringSubmatch(reason)
	if m == nil {
		return "", "", "", false
	}
	current := currentValuePattern.FindStringSubmatch(m[currentGroup])
	if current == nil {
		return "", "", "", false
	}
	typedValue, typ, bareValue := current[1], current[2], current[3]
	return m[argumentGroup], cmp.Or(typedValue, bareValue), typ, true
}

// handleRefusal records what one refused declaration reveals, and changes the declaration to ask for the next argument.
// done means that there is nothing more to learn.
func (p *argumentProbe) handleRefusal(reason string) (done bool) {
	// A long name can cut the values off the text. These two are booleans, so the name of the argument is enough: the
	// queue has the opposite of what was just declared.
	switch {
	case strings.Contains(reason, "inequivalent arg 'durable' for "):
		p.info.transient = !p.info.transient
		p.info.queueType = queueClassic // the other types are always durable
		return false
	case strings.Contains(reason, "inequivalent arg 'auto_delete' for "):
		p.info.autoDelete = !p.info.autoDelete
		return false
	}
	argument, value, typ, ok := parseCurrentValue(reason)
	if !ok {
		return true
	}
	field, isValid := argumentValue(value, typ)
	// The probe has asked for these four with probeValue, one after the other. Each answer leads to the next question.
	switch argument {
	case topology.ArgQueueType:
		p.info.queueType = cmp.Or(parseQueueType(value), p.info.queueType)
		asksMore := p.askForDeliveryLimit()
		return !asksMore
	case topology.ArgDeliveryLimit:
		p.info.deliveryLimit = p.server.deliveryLimit(value)
		p.askForTTL(value)
		return false
	case topology.ArgMessageTTL: // a classic queue reports it unasked, before the type, like any other argument
		p.info.ttl = milliseconds(field)
		if asksMore := p.askForConsumerTimeout(field, isValid); asksMore {
			return false
		}
	case argConsumerTimeout:
		p.info.consumerTimeout = milliseconds(field)
	}
	// If the declaration had the argument, this was the last question, or the broker rejects the repeated value.
	if _, wasSent := p.args[argument]; wasSent || !isValid {
		return true
	}
	p.repeatArgument(argument, field)
	return false
}

// repeatArgument adds an argument of the queue to the declaration, so that the broker's comparison gets past it. It
// also updates the findings.
func (p *argumentProbe) repeatArgument(argument string, field any) {
	p.args[argument] = field
	switch argument {
	case argSingleActive:
		p.info.singleActive = field == true
	case topology.ArgExpires:
		p.info.expires = milliseconds(field)
	}
	p.info.maxLength = p.maxLength()
	p.info.deadLetters = p.args[topology.ArgDeadLetterExchange] != nil
}

// milliseconds converts a result of argumentValue, and returns 0 if that is no number.
func milliseconds(field any) time.Duration {
	ms, _ := field.(int64)
	return time.Duration(ms) * time.Millisecond
}

// maxLength returns the length above which the queue drops messages, as far as it is known. The broker names the length
// before the overflow mode, so a later answer may take the result back.
//
// The mode reject-publish-dlx counts as dropping, since a quorum queue drops its oldest messages with it. A classic
// queue does not, but the type is not taken into account here.
func (p *argumentProbe) maxLength() int {
	limit, _ := p.args[topology.ArgMaxLength].(int64)
	if p.args[topology.ArgOverflow] == amqp.QueueOverflowRejectPublish {
		return 0 // it refuses new messages instead
	}
	return int(limit)
}

// askForDeliveryLimit changes the declaration to ask a quorum queue for its delivery limit, which is compared after the
// type. It does so once, and reports whether it did. The declared type is valid from now on, so it adds an invalid
// priority: nothing must be created if the queue is gone meanwhile.
func (p *argumentProbe) askForDeliveryLimit() bool {
	if p.info.queueType != queueQuorum || p.args[topology.ArgQueueType] != probeValue {
		return false
	}
	p.args[topology.ArgQueueType] = amqp.QueueTypeQuorum
	p.args[topology.ArgDeliveryLimit] = probeValue
	p.args[argMaxPriority] = probeValue
	return true
}

// askForTTL changes the declaration to repeat a quorum queue's delivery limit, if it has one, and ask for its TTL,
// which is compared next.
func (p *argumentProbe) askForTTL(limit string) {
	delete(p.args, topology.ArgDeliveryLimit)
	if n, err := strconv.ParseInt(limit, 10, 64); err == nil {
		p.args[topology.ArgDeliveryLimit] = n
	}
	p.args[topology.ArgMessageTTL] = probeValue
}

// askForConsumerTimeout changes the declaration to repeat the TTL, if there is one (known), and ask for the consumer
// timeout, which is compared next. It does so only for a quorum queue from RabbitMQ 4.3 on, and reports whether it did.
func (p *argumentProbe) askForConsumerTimeout(ttl any, known bool) bool {
	if p.info.queueType != queueQuorum || !p.server.cancelsOnConsumerTimeout() {
		return false
	}
	delete(p.args, topology.ArgMessageTTL)
	if known {
		p.args[topology.ArgMessageTTL] = ttl
	}
	p.args[argConsumerTimeout] = probeValue
	return true
}

// deliveryLimit is how many deliveries of a message a quorum queue makes, or 0 for any number. argument is its
// x-delivery-limit, and empty if it has none. That says how often a message may come back, so the first delivery adds
// one.
func (s serverVersion) deliveryLimit(argument string) int {
	n, err := strconv.Atoi(argument)
	switch {
	case argument == "" && s.hasDefaultDeliveryLimit(): // from RabbitMQ 4 on
		return defaultDeliveryLimit + 1
	case err != nil: // no limit is set, and there is no default
		return 0
	case n < 0 && s.hasDefaultDeliveryLimit(): // a negative limit turns the default off
		return 0
	}
	return max(n, 0) + 1 // RabbitMQ 3 takes a negative limit for 0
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

// argumentValue converts a value from an error text, given its AMQP type. Any type but text and boolean is read as an
// integer.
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

// queueInfoCache caches the results of probing for scans, so that the broker's log does not show refused declarations
// for each of them. A consumer probes each time that it attaches: while it was away the queue may have been declared
// anew, with a lower delivery limit or a single active consumer.
type queueInfoCache struct {
	mu    sync.Mutex
	known map[string]queueInfo
}

// get returns the cached result, and probes if there is none.
func (cache *queueInfoCache) get(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	cache.mu.Lock()
	found, known := cache.known[queue]
	cache.mu.Unlock()
	if known {
		return found, nil
	}
	return cache.refresh(ctx, c, queue)
}

// getForScan is get, but also learns the type of a queue that the user may not configure.
func (cache *queueInfoCache) getForScan(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	found, err := cache.get(ctx, c, queue)
	if err != nil || found.queueType != queueUnknown || found.onlyType { // with onlyType, that was tried before
		return found, err
	}
	// A broker that accepted the probing consumer would delete an auto-delete queue when that consumer is cancelled.
	safeToProbe := c.server.checksConsumerArguments() && nameFitsErrorText(queue, c.endpoint.vhost)
	if !safeToProbe {
		return found, nil
	}
	found.onlyType = true
	if found.queueType, err = probeQueueType(ctx, c, queue); err == nil {
		cache.set(queue, found)
	}
	return found, err
}

// mayAutoDelete is [queueInfo.mayAutoDelete] by the cached result, without asking the broker.
func (cache *queueInfoCache) mayAutoDelete(queue string) bool {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	return cache.known[queue].mayAutoDelete(queue)
}

func (cache *queueInfoCache) refresh(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	if err := checkName(queue); err != nil {
		return queueInfo{}, err
	}
	found, err := probeQueueInfo(ctx, c, queue, nil)
	if err != nil {
		return queueInfo{}, err
	}
	cache.set(queue, found)
	return found, nil
}

// refreshForConsumer probes the queue anew, and also recognises a stream that the user may not configure, so that the
// consumer can refuse it. For first, see [probeQueueInfo].
func (cache *queueInfoCache) refreshForConsumer(ctx context.Context, c *conn, queue string, first *amqp.Channel) (queueInfo, error) {
	found, err := probeQueueInfo(ctx, c, queue, first)
	if err != nil {
		return queueInfo{}, err
	}
	cache.set(queue, found)
	if found.queueType != queueUnknown || !nameFitsErrorText(queue, c.endpoint.vhost) {
		return found, nil
	}
	// Unlike getForScan, this probes on every version of the broker: the caller is about to consume the queue anyway.
	// Any answer but a stream is dropped. The consumer then treats the queue as one of unknown type, whose delivery
	// counts it does not trust, and a scan asks for itself.
	probed, err := probeQueueType(ctx, c, queue)
	if probed == queueStream {
		found.queueType = queueStream
	}
	return found, err
}

func (cache *queueInfoCache) set(queue string, found queueInfo) {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.known == nil {
		cache.known = map[string]queueInfo{}
	}
	cache.known[queue] = found
}

const (
	// slowAnswer is the response time above which an answer of "empty" is doubtful. A broker that cannot reach a quorum
	// queue within 250 ms reports it as empty and without consumers.
	slowAnswer = 200 * time.Millisecond

	// maxInspectTries is how often inspectQueue asks before it accepts such an answer.
	maxInspectTries = 5
)

// inspectQueue returns a queue's numbers of ready messages and of consumers. It uses a channel of its own, because the
// broker closes the channel if the queue is missing.
func inspectQueue(ctx context.Context, c *conn, queue string) (amqp.Queue, error) {
	if err := checkName(queue); err != nil {
		return amqp.Queue{}, err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return amqp.Queue{}, err
	}
	q, err := askForDepth(ctx, c, ch, queue)
	if err != nil {
		return q, err
	}
	return q, closeChannel(ctx, c, ch)
}

// pollQueue is inspectQueue on a pooled channel, for callers that ask at intervals.
func pollQueue(ctx context.Context, c *conn, queue string) (q amqp.Queue, err error) {
	if err := checkName(queue); err != nil {
		return q, err
	}
	err = c.withPollChannel(ctx, func(ch *amqp.Channel) (keep bool, err error) {
		q, err = askForDepth(ctx, c, ch, queue)
		return true, err
	})
	return q, err
}

// askForDepth declares the queue passively, and asks again after a doubtful answer: see slowAnswer.
func askForDepth(ctx context.Context, c *conn, ch *amqp.Channel, queue string) (amqp.Queue, error) {
	for answers := 1; ; answers++ {
		asked := time.Now()
		q, err := call(ctx, c, func() (amqp.Queue, error) {
			defer closeIfAbandoned(ctx, ch)
			return ch.QueueDeclarePassive(queue, durable, noAutoDelete, notExclusive, awaitReply, nil)
		})
		if err != nil {
			if amqpErr := serverError(err); amqpErr != nil { // RabbitMQ 4's error names the right to configure, although any right would do
				own := *amqpErr // change a copy: the client may share the error with other callers
				own.Reason = strings.Replace(own.Reason, "configure access", "access", 1)
				err = &own
			}
			needs := []grant{{Right: "read (for a replay to it: write)", Kind: "queue", Name: queue}}
			return amqp.Queue{}, classifyRefusal(fmt.Sprintf("queue %q", queue), needs, err)
		}
		doubtful := q.Messages == 0 && q.Consumers == 0 && time.Since(asked) > slowAnswer
		if !doubtful || answers == maxInspectTries {
			return q, nil
		}
	}
}

// pollExchange checks that an exchange exists.
func pollExchange(ctx context.Context, c *conn, name string) error {
	return c.withPollChannel(ctx, func(ch *amqp.Channel) (keep bool, err error) {
		err = callErr(ctx, c, func() error {
			defer closeIfAbandoned(ctx, ch)
			return ch.ExchangeDeclarePassive(name, amqp.ExchangeDirect, durable, noAutoDelete, notInternal, awaitReply, nil)
		})
		if err != nil {
			return false, classifyRefusal(name, nil, err)
		}
		return true, nil
	})
}
