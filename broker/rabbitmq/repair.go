package rabbitmq

// RabbitMQ 4 stores AMQP 1.0 messages as they are, and converts them on delivery to an AMQP 0.9.1 client. If that
// fails, it closes the client's connection, and the next client's, until the message reaches its delivery limit and is
// gone. After such a close, the driver reads the head of the queue over AMQP 1.0 (a scan). It replaces each bad message
// with a readable copy that says what was wrong. The copy arrives in the usual way, and a consumer parks it.
//
// In this file, target names the source, and queue is where the bad message is: the source, or its hold queue. If an
// operator's read of a queue starts the repair (see recoverScan), queue can be any queue, and target is empty.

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

// errBrokerInternal means that the broker closed the connection because of an internal error.
var errBrokerInternal = fmt.Errorf("%w: internal error", broker.ErrUnreachable)

// conversionFailure records that a consumer of a queue lost its connection with [errBrokerInternal].
type conversionFailure struct {
	// maxUnacked is how many messages the lost consumers could have unacknowledged, and so how far from the head of the
	// queue the bad message can be. It is 0 if no repair is due.
	maxUnacked int

	// scanFoundNothing says that an earlier scan found no bad message. If the next scan finds none either,
	// [messageRepairer.repairByProbing] searches by trial.
	scanFoundNothing bool
}

// recordConversionFailure adds to what is known about queue, for the next repairIfNeeded.
func (b *Broker) recordConversionFailure(queue string, more conversionFailure) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known := b.conversionFailures[queue]
	b.conversionFailures[queue] = conversionFailure{known.maxUnacked + more.maxUnacked, known.scanFoundNothing || more.scanFoundNothing}
}

// repairIfNeeded repairs a source after a [conversionFailure], before it is consumed again. If the copies cannot be
// made it returns an error, so that consuming waits: each delivery brings the original closer to its limit. If AMQP 1.0
// is not available, it only warns. After any failure, it puts the record back for the next call.
func (b *Broker) repairIfNeeded(ctx context.Context, l layout, notify func(broker.Notice)) error {
	b.mu.Lock()
	known := b.conversionFailures[l.queue]
	if known.maxUnacked > 0 {
		delete(b.conversionFailures, l.queue) // take the record; what is still true after the repair is put back
	}
	b.mu.Unlock()
	if known.maxUnacked == 0 || !l.server.convertsOnDelivery() {
		return nil
	}
	n, err := messageRepairer{b}.repairSource(ctx, l, known)
	if err == nil {
		known = conversionFailure{scanFoundNothing: known.scanFoundNothing || n == 0} // no repair is due any more
	}
	b.recordConversionFailure(l.queue, known)
	warn := func(text string) { // at once, because the session may still fail to open
		if notify != nil {
			notify(broker.Notice{Kind: broker.NoticeWarning, Text: text})
		}
	}
	if n > 0 {
		b.pool.isolate(l.queue) // more may come, so its consumers move to spare connections, away from healthy queues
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

// repairSource searches the source and its hold queue, and returns how many messages it replaced.
func (b messageRepairer) repairSource(ctx context.Context, l layout, known conversionFailure) (n int, err error) {
	maxMessages, target := known.maxUnacked, broker.Target{Queue: l.queue}
	if l.source.queueType == queueQuorum {
		// Read further: that costs little, whereas each lost connection counts as a delivery of every unacknowledged
		// message.
		maxMessages += scanWindow
	}
	n, err = b.repairQueue(ctx, l.queue, maxMessages, target)
	if err == nil && l.source.supportsHold(l.queue) {
		var held int
		// holdWindow is how many held messages a consumer copies back at once.
		held, err = b.repairQueue(ctx, topology.Hold(l.queue), holdWindow, target)
		n += held
	}
	if err == nil && n == 0 && known.scanFoundNothing {
		return b.repairByProbing(ctx, l.queue, maxMessages, target)
	}
	return n, err
}

// errAMQP10Failed means that the scan over AMQP 1.0 failed.
var errAMQP10Failed = fmt.Errorf("%w: no AMQP 1.0", broker.ErrUnreachable)

// repairQueue replaces messages that RabbitMQ cannot convert by copies that clients can read, and returns how many. It
// scans the first limit messages of queue, and reads further if it finds some. The other messages go back in order.
//
// RabbitMQ also fails to convert some messages from AMQP 0.9.1 to 1.0. Such a message blocks the scan, so it moves to
// the end of the queue with all those before it.
func (b messageRepairer) repairQueue(ctx context.Context, queue string, limit int, target broker.Target) (n int, err error) {
	for left := limit; left > 0; {
		found, toMove, err := b.scanAMQP10(ctx, queue, left, target, ifFaulty)
		n += found
		if toMove == 0 {
			return n, err
		}
		replaced, moveErr := b.skipBlocker(ctx, queue, toMove, target)
		n += replaced
		depth, depthErr := b.Depth(ctx, queue)
		if moveErr != nil || depthErr != nil {
			return n, err // the error of the scan that was blocked
		}
		// Go on with the messages that were not scanned yet. The depth keeps the scan from reaching the moved ones
		// again.
		left = min(left, depth.Messages) - toMove
	}
	return n, nil
}

// moveToTailAction returns the action that moves a message to the end of its queue, changing it as little as possible.
//
// A message with Holdfast's failure headers keeps them. Any other goes as a new (fresh) one, unless that would rewrite
// its body or unwrap it. A fresh copy drops what other libraries have recorded of failures, so the action's Stamp adds
// those headers again.
func moveToTailAction(queue string, m *broker.Stored) broker.Action {
	kept := maps.Clone(m.Message.Headers)
	maps.DeleteFunc(kept, func(name string, _ any) bool {
		needsRestoring := broker.FailureField(name) && keptOnCopy(name) // only a fresh copy would drop it
		return !needsRestoring
	})
	fresh := m.Capture == nil && !freshCopyRewrites(m)
	return broker.Action{Verb: broker.VerbCopy, Fresh: fresh, Target: broker.Target{Queue: queue, Key: m.Message.Origin.Key}, Stamp: kept}
}

// extraReadsPerRepair is how much further a scan reads for each message that it has replaced. Where there are many bad
// messages, each that it misses would cost another connection.
const extraReadsPerRepair = 16

// scanAMQP10 reads messages over AMQP 1.0, passes each to judge, and replaces any message that judge returns. It reads
// limit messages, and more after each replacement. At the end it calls judge with nil, so that judge can name an
// earlier message. n counts the replaced ones. If a message blocks the scan, toMove is its position from 1 among those
// that are still in the queue, and otherwise 0.
func (b messageRepairer) scanAMQP10(ctx context.Context, queue string, limit int, target broker.Target, judge func(*amqp10.Message) *amqp10.Message) (n, toMove int, err error) {
	c, err := b.consume.get(ctx)
	if err != nil {
		return 0, 0, err
	}
	readCtx, cancel := context.WithTimeout(ctx, 2*b.conf.ConfirmTimeout) // the reader must outlast a copy that is not confirmed
	defer cancel()
	defer context.AfterFunc(b.ctx, cancel)() // closing the Broker ends the scan too
	copyCtx, end := context.WithTimeout(readCtx, b.conf.ConfirmTimeout)
	defer end()
	copier := repairCopier{syncPublisher: b.openSyncPublisher(copyCtx, c)}
	copier.parked, _ = b.ParkedPlace(target.Queue)
	defer copier.close()
	r, readErr := b.consume.openAMQP10Receiver(readCtx, queue)
	// replace removes the original (Accept) once its copy is stored. It sets the results n and err, and readErr.
	replace := func(m *amqp10.Message) {
		if err = copier.replace(m, queue, target); err == nil {
			readErr = r.Accept(m.DeliveryID)
			n++
		}
	}
	for left := limit; readErr == nil && err == nil && left > 0; left-- {
		var message []byte
		message, readErr = nextWhenActive(readCtx, c, r, queue)
		if errors.Is(readErr, amqp10.ErrEnded) { // the next message blocks the scan
			toMove = r.Received() - n + 1 // the n replaced messages are gone
		}
		if message == nil { // the queue is empty, or the read has failed
			break
		}
		m := amqp10.Decode(message)
		m.DeliveryID = r.LastID()
		if bad := judge(m); bad != nil {
			replace(bad)
			left = limit + extraReadsPerRepair*n
		}
	}
	if bad := judge(nil); bad != nil && readErr == nil && err == nil {
		replace(bad)
	}
	if readErr == nil {
		readErr = r.Close() // gives the other messages back
	}
	return n, toMove, cmp.Or(err, b.amqp10Error(queue, readErr))
}

// nextWhenActive returns the next message, or nil if the queue is empty. If another client is the queue's single active
// consumer, it waits for its turn. Before version 4.3, RabbitMQ then answers as if the queue were empty, so it polls
// while the queue has messages.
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
	if err == nil || errors.Is(err, errNoAnswer) { // a queue or broker that does not answer is no fault of AMQP 1.0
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

// replace puts a copy of f into queue, where f comes from. If that queue is full, it parks f instead, unless f has no
// known fault: such a message was found by trial, and its copy should still be handled.
func (p repairCopier) replace(f *amqp10.Message, queue string, target broker.Target) error {
	err := p.publishCopy(f, queue, target)
	if errors.Is(err, broker.ErrRefused) && len(f.Faults) > 0 {
		return p.park(f, target.Queue)
	}
	return err
}

// publishCopy publishes a copy of f to queue, and waits for its confirm. If f has faults, the copy lists them in a
// header, for which a consumer will park it.
func (p repairCopier) publishCopy(f *amqp10.Message, queue string, target broker.Target) error {
	raw := &rawMessage{}
	raw.read(&f.Delivery, queue)
	raw.readCapture("") // accepts Holdfast's failure headers, whichever queue they name
	// The copy starts its attempts again, because any producer could have written those headers.
	raw.capture = raw.toStored(p.layout.names, p.layout.server, queue, 0).History(target)
	// The origin may now come from the broker's x-death header, which a producer can forge over AMQP 1.0.
	if raw.wasDeadLettered() {
		raw.originUnverified = true
	}
	to := broker.Target{Queue: queue, Key: raw.key}
	a := broker.Action{Target: to}
	if len(f.Faults) > 0 {
		a.Stamp = map[string]any{headerUnreadable: broker.CutText(strings.Join(f.Faults, "; "), maxErrorText)}
	}
	m, err := p.buildCopy(raw, a)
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
	raw := &rawMessage{}
	raw.read(&f.Delivery, source)
	now := time.Now()
	c := &broker.Capture{
		ID: broker.CaptureID(&raw.msg), Attempt: 1, Reason: broker.ReasonMalformed, Error: unreadableError(strings.Join(f.Faults, "; ")).Error(),
		Origin: raw.msg.Origin, Token: raw.msg.ID, FirstFailedAt: now, FailedAt: now, Failures: 1,
	}
	// The results that are ignored here say whether the headers fit. With finalHeaderLimit they always do.
	m, _, _ := raw.copyWithCapture(filterHeaders(raw.msg.Headers, keptOnCopy), c, finalHeaderLimit, p.conn.endpoint.user)
	return p.publishAndWait(p.layout.Exchange(), p.parked, m) // Holdfast's exchange routes by the parked queue's name
}

// ifFaulty is the judge for scanAMQP10 that selects every message with a value that RabbitMQ cannot convert.
func ifFaulty(f *amqp10.Message) *amqp10.Message {
	if f == nil || len(f.Faults) == 0 {
		return nil
	}
	return f
}
