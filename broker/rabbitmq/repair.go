package rabbitmq

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/amqp10"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/topology"
)

// RabbitMQ 4 stores AMQP 1.0 messages as they are, and converts them on delivery to an AMQP 0.9.1 client. If that
// fails, it closes the client's connection, and the next client's, until the message reaches its delivery limit and is
// gone. After such a close, the driver reads the head of the queue over AMQP 1.0 (a scan). It replaces each bad message
// with a readable copy that says what was wrong. The copy arrives in the usual way, and a consumer parks it.
//
// In this file, target names the source, and queue is where the bad message is: the source, or its hold queue. If an
// operator's read of a queue starts the repair (see recoverScan), queue can be any queue, and target is empty.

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
		needsRestoring := broker.FailureFieldOf(m.Message, name) && keptOnCopy(name) // only a fresh copy would drop it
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

// Usually a read over AMQP 1.0 shows what is wrong with a message. But there the broker overwrites some annotations
// with its own, which can hide the fault. This section finds such a message by trial.

// repairByProbing finds one message that ends connections, the culprit, and replaces it by a readable copy. It returns
// how many it replaced. target names the queue that the service consumes, if that is known.
//
// It first takes up to limit messages over AMQP 0.9.1: those that arrive before the connection ends are deliverable. It
// then reads the queue over AMQP 1.0, which keeps each message that it has read unacknowledged, and so away from other
// readers. The position does not identify the culprit there, since a quorum queue puts a requeued message behind
// earlier ones. So it suspects the message, among the rest, that was delivered most often. A classic queue counts
// nothing, but keeps its order, so each candidate is tested in turn.
//
// Another consumer may have the culprit meanwhile, and a copy of an innocent message could lack some headers. So a
// suspect is replaced only if no connection ends while we keep it unacknowledged.
func (b messageRepairer) repairByProbing(ctx context.Context, queue string, limit int, target broker.Target) (n int, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	lockErr := lockRepair(ctx, own, namesOf(b.conf.Namespace).Replay(queue))
	if amqpErr := serverError(lockErr); amqpErr != nil && amqpErr.Code == amqp.ResourceLocked { // another process is searching
		return 0, nil
	}
	deliverable, err := b.deliverableBodies(ctx, queue, limit)
	if !errors.Is(err, errBrokerInternal) { // no message has ended the connection, so there is nothing to find
		return 0, err
	}
	if lockErr != nil {
		// Reported only now, so that a user who may not declare the lock is not bothered unless there is a culprit.
		return 0, classifyRefusal("the lock for a repair", []grant{{Right: "configure", Kind: "queue", Name: namesOf(b.conf.Namespace).Replay(queue)}}, lockErr)
	}
	// othersAreDeliverable reports whether a connection survives the next messages, those that the read does not hold.
	othersAreDeliverable := func() bool {
		_, err := b.receiveUntilClosed(ctx, queue, scanWindow)
		return err == nil
	}
	var suspect *amqp10.Message
	found := false
	// The read goes a window further than the first one, since requeuing may have moved the culprit back. It replaces
	// each message that this function returns.
	n, _, err = b.scanAMQP10(ctx, queue, limit+scanWindow, target, func(m *amqp10.Message) *amqp10.Message {
		switch {
		case found: // one replacement is enough
			return nil
		case m == nil: // the end of the read
			if suspect != nil && othersAreDeliverable() {
				return suspect
			}
			return nil
		}
		// The two protocols share no delivery id, so recognize the deliverable messages by their bodies.
		if body := sha256.Sum256(m.Body); deliverable[body] > 0 {
			deliverable[body]--
			return nil
		}
		switch {
		case m.FirstDelivery: // never delivered, so it has ended no connection
		case m.AcquiredCount() == 0: // no count: it is the culprit if connections survive while we hold it
			found = othersAreDeliverable()
			if found {
				return m
			}
		case suspect == nil || m.AcquiredCount() > suspect.AcquiredCount(): // delivered most often so far
			suspect = m
		}
		return nil
	})
	return n, err
}

// endedWithoutReason reports whether err may hide an [errBrokerInternal]. One of our writes can fail before the broker's
// reason for closing the connection is read.
func endedWithoutReason(err error) bool {
	return errors.Is(err, broker.ErrUnreachable) && !errors.Is(err, errBrokerInternal) && !isNoAnswer(err)
}

// deliverableBodies is [messageRepairer.receiveUntilClosed], with a second try if the connection ends without a reason.
func (b messageRepairer) deliverableBodies(ctx context.Context, queue string, limit int) (map[[sha256.Size]byte]int, error) {
	bodies, err := b.receiveUntilClosed(ctx, queue, limit)
	if endedWithoutReason(err) {
		return b.receiveUntilClosed(ctx, queue, limit)
	}
	return bodies, err
}

// lockRepair lets one process at a time search, because a search keeps messages unacknowledged, including the one that
// another would look for. The lock is an exclusive queue, which ends with the given connection. Callers give it the
// name of the searched queue's replay exchange: that is unique to the queue, and queues and exchanges do not share
// their names.
func lockRepair(ctx context.Context, own *lazyConn, name string) error {
	c, err := own.get(ctx)
	if err != nil {
		return err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return err
	}
	return callErr(ctx, c, func() error {
		_, err := ch.QueueDeclare(name, notDurable, noAutoDelete, exclusive, awaitReply, nil)
		return err
	})
}

// receiveUntilClosed takes up to limit messages from queue and requeues them. It returns how often each body came, by
// its hash, also if the connection ends. It has a connection of its own. It takes one message at a time, because good
// messages that the broker sent together with a bad one would be lost with the connection.
func (b messageRepairer) receiveUntilClosed(ctx context.Context, queue string, limit int) (bodies map[[sha256.Size]byte]int, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	c, err := own.get(ctx)
	if err != nil {
		return nil, err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return nil, err
	}
	bodies = map[[sha256.Size]byte]int{}
	taken := 0
	for ; taken < limit; taken++ {
		m, err := takeOne(ctx, c, ch, queue, taken)
		if err != nil {
			return bodies, err
		}
		if m == nil {
			break
		}
		bodies[sha256.Sum256(m.Body)]++
	}
	// takeOne has left its last consumer running. That has the number taken if it got no message, and limit-1
	// otherwise.
	lastConsumer := probeConsumerTag(min(taken, limit-1))
	return bodies, callEach(ctx, c,
		func() error { return ch.Cancel(lastConsumer, awaitReply) },
		func() error { return ch.Nack(everyTag, andEarlier, withRequeue) }, // a close would count as a delivery
		ch.Close)
}

// probeConsumerTag is the name of the consumer that takes message number i, from 0. An operator may see it in the
// broker's list of consumers.
func probeConsumerTag(i int) string { return fmt.Sprintf("holdfast looks %06d", i) }

// singleDeliveryWait is how long the broker may take to give out one message.
const singleDeliveryWait = time.Second

// takeOne takes the next message, or nil if none comes. i is how many were taken before. Each message gets its own
// consumer, which starts before the previous one ends and has priority over other clients. So on a queue with a single
// active consumer, it is next in line.
//
// The first consumer has no priority, so that it does not displace the active consumer, whose connection the culprit
// may end. That avoids a bug of quorum queues in RabbitMQ 4.3: if a displaced consumer dies with unacknowledged
// messages, the queue later makes it the active one again, and never delivers another message.
func takeOne(ctx context.Context, c *conn, ch *amqp.Channel, queue string, i int) (*amqp.Delivery, error) {
	priority := int32(min(i, 1)) // 0 for the first, and then 1
	var feed <-chan amqp.Delivery
	err := callEach(ctx, c,
		func() error { return ch.Qos(1, noByteLimit, perConsumer) },
		func() (err error) {
			feed, err = ch.Consume(queue, probeConsumerTag(i), manualAck, notExclusive, allowLocal, awaitReply, amqp.Table{"x-priority": priority})
			return err
		},
		func() error { return ch.Cancel(probeConsumerTag(i-1), awaitReply) }) // harmless if there is none (i == 0)
	if err != nil {
		return nil, err
	}
	late := time.NewTimer(singleDeliveryWait)
	defer late.Stop()
	select {
	case m, ok := <-feed:
		if !ok {
			return nil, c.preferConnError(amqp.ErrClosed)
		}
		return &m, nil
	case <-late.C:
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// The repair's read over AMQP 1.0 can itself end at a message that RabbitMQ cannot convert to 1.0, a blocker. This
// section gets past a blocker, and removes one that neither protocol can deliver. Asked for such a message, the broker
// closes the connection with [errBrokerInternal].

// placeholderText is the fault that a placeholder reports. It takes the place of a list of what could not be read,
// hence "all of it".
const placeholderText = "all of it: RabbitMQ cannot give it out over AMQP 1.0 either, so that this note is all that is left of it"

// skipBlocker moves the first messages of queue to its end over AMQP 0.9.1. The last of them is the blocker. If the
// broker cannot deliver that one either, it would block the queue for good, so a placeholder replaces it. It returns
// how many messages it replaced: 1 or 0.
func (b messageRepairer) skipBlocker(ctx context.Context, queue string, messages int, target broker.Target) (n int, err error) {
	step := max(1, messages-1) // those before the blocker can move together
	for left, lostConns := messages, 0; left > 0 && lostConns < maxConnectionLosses; {
		moved, err := b.moveToTail(ctx, queue, min(step, left))
		left -= moved
		switch {
		case errors.Is(err, errBrokerInternal) && step == 1:
			// This one message has ended the connection. But a quorum queue puts a requeued message behind earlier
			// ones, so the head may be another message now. Replace it only if it blocks AMQP 1.0 too.
			replaceNone := func(*amqp10.Message) *amqp10.Message { return nil }
			if _, blockedAt, _ := b.scanAMQP10(ctx, queue, 1, target, replaceNone); blockedAt > 0 {
				return b.replaceWithPlaceholder(ctx, queue, target)
			}
			lostConns++
		case endedWithoutReason(err) && lostConns+1 < maxConnectionLosses:
			lostConns++
		case err != nil && !errors.Is(err, errBrokerInternal): // no message is to blame
			return 0, err
		case err == nil && moved == 0: // the queue is empty, or no copy was stored
			return 0, nil
		case err != nil || left == 1: // a message among these has ended the connection, or only the blocker is left
			step = 1
		}
	}
	return 0, nil
}

// maxConnectionLosses limits how many connections the search for an undeliverable message may lose.
const maxConnectionLosses = 5

// moveToTail moves the first messages of queue to its end, and returns how many. It may end the
// connection, and so has its own.
func (b messageRepairer) moveToTail(ctx context.Context, queue string, messages int) (int, error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	moved, err := b.scanOnce(ctx, own, queue, broker.SiftOptions{Limit: messages}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		return moveToTailAction(queue, m), nil
	})
	return moved.Copied, err
}

// replaceWithPlaceholder replaces the first message of queue, which nobody can receive, by a placeholder: an empty
// message with a fault, for which a consumer will park it. The placeholder is stored before the message is removed. It
// returns 1 if the message is gone.
//
// Only a read with automatic acknowledgement removes such a message: the broker forgets it, and then fails with an
// internal error. If another client has the message just then, that read takes the next one instead, which is published
// again at once.
func (b messageRepairer) replaceWithPlaceholder(ctx context.Context, queue string, target broker.Target) (n int, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	// The lock is a queue that is named like the queue's replay exchange.
	if err := lockRepair(ctx, own, namesOf(b.conf.Namespace).Replay(queue)); err != nil {
		if amqpErr := serverError(err); amqpErr != nil && amqpErr.Code == amqp.ResourceLocked {
			// Another process is repairing the queue.
			return 0, nil
		}
		return 0, err
	}
	copier, err := b.openCopier(ctx, target)
	if err != nil {
		return 0, err
	}
	defer copier.close()
	placeholder := &amqp10.Message{Delivery: amqp.Delivery{RoutingKey: queue, Headers: amqp.Table{}}, Faults: []string{placeholderText}}
	if err := copier.replace(placeholder, queue, target); err != nil {
		return 0, err
	}
	// The read may remove an innocent message, of which we then have the only copy. So go on for a moment
	// (broker.Parting) even if ctx ends.
	graceCtx, end := wait.GracePeriod(ctx, broker.Parting)
	defer end()
	taken, err := b.getAutoAck(graceCtx, queue)
	for _, m := range taken {
		err = errors.Join(err, b.republish(graceCtx, &amqp10.Message{Delivery: m}, queue, target))
	}
	if errors.Is(err, errBrokerInternal) { // the expected end: the message is gone
		return 1, nil
	}
	return 0, err
}

// openCopier returns a publisher for copies, which parks in the parked queue of target. The caller must close it.
func (b messageRepairer) openCopier(ctx context.Context, target broker.Target) (repairCopier, error) {
	c, err := b.consume.get(ctx)
	if err != nil {
		return repairCopier{}, err
	}
	parked, _ := b.ParkedPlace(target.Queue)
	return repairCopier{syncPublisher: b.openSyncPublisher(ctx, c), parked: parked}, nil
}

// republish republishes a message of which we have the only copy. It keeps trying until ctx ends, and
// parks the message if its queue is full.
func (b messageRepairer) republish(ctx context.Context, f *amqp10.Message, queue string, target broker.Target) error {
	for {
		out, err := b.openCopier(ctx, target)
		if err == nil {
			if err = out.publishCopy(f, queue, target); errors.Is(err, broker.ErrRefused) {
				err = out.park(f, target.Queue)
			}
			out.close()
		}
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// getAutoAck takes the first message of queue with automatic acknowledgement, which removes it. The error is
// [errBrokerInternal] if the broker failed to deliver it.
func (b messageRepairer) getAutoAck(ctx context.Context, queue string) (taken []amqp.Delivery, err error) {
	own := b.consume.newPrivate()
	defer b.consume.closePrivate(own)
	c, err := own.get(ctx)
	if err != nil {
		return nil, err
	}
	found, err := b.queueInfos.get(ctx, c, queue)
	if err != nil {
		return nil, err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return nil, err
	}
	if found.queueType == queueQuorum && found.singleActive { // such a queue refuses basic.get
		return consumeAutoAck(ctx, c, ch, queue)
	}
	return call(ctx, c, func() ([]amqp.Delivery, error) {
		m, there, err := ch.Get(queue, autoAck)
		if !there {
			return nil, err
		}
		return []amqp.Delivery{m}, err
	})
}

// consumeAutoAck is getAutoAck for a queue with a single active consumer. More than one message can come before the
// consumer ends, because a prefetch limit does not hold back messages that need no acknowledgement.
func consumeAutoAck(ctx context.Context, c *conn, ch *amqp.Channel, queue string) (taken []amqp.Delivery, err error) {
	var feed <-chan amqp.Delivery
	err = callEach(ctx, c,
		func() error { return ch.Qos(1, noByteLimit, perConsumer) },
		func() (err error) {
			feed, err = ch.Consume(queue, probeConsumerTag(0), autoAck, notExclusive, allowLocal, awaitReply, nil)
			return err
		})
	if err != nil {
		return nil, err
	}
	late := time.NewTimer(singleDeliveryWait)
	defer late.Stop()
	select {
	case m, there := <-feed:
		if !there {
			return nil, c.preferConnError(amqp.ErrClosed)
		}
		taken = append(taken, m)
	case <-late.C:
	}
	err = callErr(ctx, c, func() error { return ch.Cancel(probeConsumerTag(0), awaitReply) })
	for err == nil { // collect what came before the cancel, which closes feed
		m, there := <-feed
		if !there {
			break
		}
		taken = append(taken, m)
	}
	return taken, err
}
