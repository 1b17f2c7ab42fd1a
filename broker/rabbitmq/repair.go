package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/amqp10"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/topology"
)

// RabbitMQ 4 stores AMQP 1.0 messages as they are, and converts them on delivery to an AMQP 0.9.1
// client. If that fails, it closes the client's connection, and the next client's, until the message
// reaches its delivery limit and is gone. After such a close, the driver uses AMQP 1.0 to inspect its
// consumers' unacknowledged messages. It replaces each bad one with a readable copy that says what was
// wrong. The copy arrives in the usual way: a consumer parks it, and an operator sees it.

// errBrokerInternal means that the broker closed the connection because of an internal error.
var errBrokerInternal = fmt.Errorf("%w: internal error", broker.ErrUnreachable)

// conversionFailure records that a consumer of a queue lost its connection with [errBrokerInternal].
type conversionFailure struct {
	maxUnacked       int  // how many messages its consumers could have unacknowledged
	scanFoundNothing bool // a scan found nothing; if the connection ends again, [messageRepairer.repairByProbing] finds out why
}

func (b *Broker) recordConversionFailure(queue string, more conversionFailure) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known := b.conversionFailures[queue]
	b.conversionFailures[queue] = conversionFailure{known.maxUnacked + more.maxUnacked, known.scanFoundNothing || more.scanFoundNothing}
}

// repairIfNeeded repairs a source and its hold queue after a [conversionFailure], before they are
// consumed again. Consuming must wait until the copies can be made: each delivery brings the original
// closer to its limit.
func (b *Broker) repairIfNeeded(ctx context.Context, l layout, notify func(broker.Notice)) error {
	b.mu.Lock()
	known := b.conversionFailures[l.queue]
	if known.maxUnacked > 0 {
		delete(b.conversionFailures, l.queue)
	}
	b.mu.Unlock()
	if known.maxUnacked == 0 || !l.server.convertsOnDelivery() {
		return nil
	}
	n, err := messageRepairer{b}.repairSource(ctx, l, known)
	if err == nil {
		known = conversionFailure{scanFoundNothing: known.scanFoundNothing || n == 0}
	}
	b.recordConversionFailure(l.queue, known)
	warn := func(text string) { // at once, because the session may still fail to open
		if notify != nil {
			notify(broker.Notice{Kind: broker.NoticeWarning, Text: text})
		}
	}
	if n > 0 {
		b.pool.isolate(l.queue) // where such messages come from there may be more
		warn(fmt.Sprintf("RabbitMQ closed the connection since it cannot convert %d of the messages in queue %q, "+
			"which came over AMQP 1.0. Holdfast replaced each by a copy, which is parked as malformed if it lost something", n, l.queue))
	}
	if errors.Is(err, errAMQP10Failed) {
		warn(err.Error())
		return nil
	}
	return err
}

// messageRepairer replaces messages that RabbitMQ cannot deliver with copies that it can.
type messageRepairer struct{ *Broker }

// repairSource searches the source and its hold, and returns how many messages it replaced.
func (b messageRepairer) repairSource(ctx context.Context, l layout, known conversionFailure) (n int, err error) {
	most, target := known.maxUnacked, broker.Target{Queue: l.queue}
	if l.source.queueType == queueQuorum {
		most += scanWindow // a scan is free there, but a lost connection counts as a delivery of every unacknowledged message
	}
	n, err = b.repairQueue(ctx, l.queue, most, target)
	if err == nil && l.source.supportsHold(l.queue) {
		var held int
		held, err = b.repairQueue(ctx, topology.Hold(l.queue), holdWindow, target)
		n += held
	}
	if err == nil && n == 0 && known.scanFoundNothing {
		return b.repairByProbing(ctx, l.queue, most, target)
	}
	return n, err
}

// errAMQP10Failed means that the scan over AMQP 1.0 failed.
var errAMQP10Failed = fmt.Errorf("%w: no AMQP 1.0", broker.ErrUnreachable)

// repairQueue replaces messages that RabbitMQ cannot convert by copies that clients can read, and
// returns how many. It scans the first unacked messages of queue, and as many more while it
// finds some. The other messages go back in order. The copies have the history that
// [broker.Stored.History] makes for target.
//
// RabbitMQ also fails to convert some messages from AMQP 0.9.1 to 1.0. Such a message blocks the scan,
// so it moves to the end of the queue with all those before it.
func (b messageRepairer) repairQueue(ctx context.Context, queue string, unacked int, target broker.Target) (n int, err error) {
	for left := unacked; left > 0; {
		found, passed, err := b.scanAMQP10(ctx, queue, left, target, ifFaulty)
		n += found
		if passed == 0 {
			return n, err
		}
		gone, stuck := b.skipBlocker(ctx, queue, passed, target)
		n += gone
		depth, unknown := b.Depth(ctx, queue)
		if stuck != nil || unknown != nil {
			return n, err
		}
		left = min(left, depth.Messages) - passed // the others were not scanned yet
	}
	return n, nil
}

// moveToTailAction returns the action that moves a message to the end of its queue. It keeps what
// other libraries have recorded of its failures.
func moveToTailAction(queue string, m *broker.Stored) broker.Action {
	kept := maps.Clone(m.Message.Headers) // a fresh copy would go without some
	maps.DeleteFunc(kept, func(name string, _ any) bool { return !broker.FailureField(name) || !keptOnCopy(name) })
	return broker.Action{Verb: broker.VerbCopy, Fresh: m.Capture == nil && !freshCopyRewrites(m), Target: broker.Target{Queue: queue, Key: m.Message.Origin.Key}, Stamp: kept}
}

// scanAMQP10 reads messages over AMQP 1.0 and replaces those that judge returns, until one blocks the
// scan. passed then counts the messages to move, including that one. Finally judge is called once
// more, without a message.
func (b messageRepairer) scanAMQP10(ctx context.Context, queue string, unacked int, target broker.Target, judge func(*amqp10.Message) *amqp10.Message) (n, passed int, err error) {
	c, err := b.consume.get(ctx)
	if err != nil {
		return 0, 0, err
	}
	long, cancel := context.WithTimeout(ctx, 2*b.conf.ConfirmTimeout) // it must outlast a copy that is not confirmed
	defer cancel()
	defer context.AfterFunc(b.ctx, cancel)()
	short, end := context.WithTimeout(long, b.conf.ConfirmTimeout)
	defer end()
	out := repairCopier{syncPublisher: b.openSyncPublisher(short, c)}
	out.parked, _ = b.ParkedPlace(target.Queue)
	defer out.close()
	r, readErr := b.consume.openAMQP10Receiver(long, queue)
	replace := func(f *amqp10.Message) {
		if err = out.replace(f, queue, target); err == nil {
			readErr = r.Accept(f.DeliveryID)
			n++
		}
	}
	for left := unacked; readErr == nil && err == nil && left > 0; left-- {
		var message []byte
		if message, readErr = nextWhenActive(long, c, r, queue); errors.Is(readErr, amqp10.ErrEnded) {
			passed = r.Received() - n + 1
		}
		if message == nil {
			break
		}
		f := amqp10.Decode(message)
		f.DeliveryID = r.LastID()
		if bad := judge(f); bad != nil {
			replace(bad)
			left = unacked + 16*n // where there are many, each would cost a connection, and a longer wait for the next one
		}
	}
	if bad := judge(nil); bad != nil && readErr == nil && err == nil {
		replace(bad)
	}
	if readErr == nil {
		readErr = r.Close()
	}
	return n, passed, cmp.Or(err, b.amqp10Error(queue, readErr))
}

// nextWhenActive is [amqp10.Receiver.Next], also for a broker that answers a link behind a single active consumer as if
// the queue were empty.
func nextWhenActive(ctx context.Context, c *conn, r *amqp10.Receiver, queue string) ([]byte, error) {
	const poll = 100 * time.Millisecond
	for {
		message, err := r.Next()
		if message != nil || err != nil || c.server.reportsInactiveLinks() {
			return message, err
		}
		if q, err := inspectQueue(ctx, c, queue); err != nil || q.Messages == 0 {
			return nil, err
		}
		if !wait.Sleep(ctx, poll) {
			return nil, amqp10.ErrInactive
		}
	}
}

// amqp10Error explains a scan over AMQP 1.0 that failed with err.
func (b messageRepairer) amqp10Error(queue string, err error) error {
	if err == nil || errors.Is(err, errNoAnswer) { // then the queue is to blame
		return err
	}
	return classified(errAMQP10Failed, "%s closed a connection that consumed queue %q because of an internal error. Perhaps it cannot convert a message that came over AMQP 1.0. "+
		"Holdfast could not look over AMQP 1.0 (%v): when this repeats, take the message with an AMQP 1.0 client; the broker's log names the cause", b.endpoint, queue, err)
}

// repairCopier publishes readable copies of messages that RabbitMQ cannot convert.
type repairCopier struct {
	*syncPublisher
	parked string // the source's parked queue
}

// replace puts a copy of f into queue, where f comes from, or parks it if that queue is full.
func (p repairCopier) replace(f *amqp10.Message, queue string, target broker.Target) error {
	err := p.publishCopy(f, queue, target)
	if errors.Is(err, broker.ErrRefused) && len(f.Faults) > 0 {
		return p.park(f, target.Queue)
	}
	return err
}

// publishCopy publishes a copy of f to queue. A consumer will park the copy if part of f is missing from it.
func (p repairCopier) publishCopy(f *amqp10.Message, queue string, target broker.Target) error {
	l := &rawMessage{}
	l.read(&f.Delivery, queue)
	l.readCapture("")
	l.capture = l.toStored(p.layout.names, p.layout.server, queue, 0).History(target)
	if l.wasDeadLettered() {
		l.originUnverified = true // over AMQP 1.0 a producer can write that record, too
	}
	to := broker.Target{Queue: queue, Key: l.key}
	a := broker.Action{Target: to}
	if len(f.Faults) > 0 {
		a.Stamp = map[string]any{headerUnreadable: broker.CutText(strings.Join(f.Faults, "; "), maxErrorText)}
	}
	m, err := p.buildCopy(l, a)
	if err != nil {
		return err
	}
	outcome, err := p.send(to, m)
	if err != nil {
		return err
	}
	return outcome()
}

// park parks f at once. It is for a source that is full: consumers cannot make room there until f is gone.
func (p repairCopier) park(f *amqp10.Message, source string) error {
	l := &rawMessage{}
	l.read(&f.Delivery, source)
	now := time.Now()
	c := &broker.Capture{
		ID: broker.CaptureID(&l.msg), Attempt: 1, Reason: broker.ReasonMalformed, Error: unreadableError(strings.Join(f.Faults, "; ")).Error(),
		Origin: l.msg.Origin, Token: l.msg.ID, FirstFailedAt: now, FailedAt: now, Failures: 1,
	}
	m, _, _ := l.copyWithCapture(filterHeaders(l.msg.Headers, keptOnCopy), c, finalHeaderLimit, p.conn.endpoint.user) // always fits with finalHeaderLimit
	return p.publishAndWait(p.layout.Exchange(), p.parked, m)
}

func ifFaulty(f *amqp10.Message) *amqp10.Message {
	if f == nil || len(f.Faults) == 0 {
		return nil
	}
	return f
}
