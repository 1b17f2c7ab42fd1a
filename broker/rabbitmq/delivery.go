package rabbitmq

import (
	"errors"
	"math"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file is a session's view of one delivery. Each delivery that ends unsettled counts as a crash of that message.

// The states of a delivery.
const (
	stateOpen int32 = iota // not settled yet, or its settlement has failed
	stateSettling
	stateSettled
)

// delivery is one delivery of a message. It is the driver's only allocation on the way to the handler.
type delivery struct {
	rawMessage
	session *session
	tag     uint64
	state   atomic.Int32
}

// Message implements [broker.Delivery].
func (d *delivery) Message() *broker.Message { return &d.msg }

// Facts implements [broker.Delivery]. Unstamped asks the consumer to requeue the message as a copy that records its
// crashes, before it runs. That is needed if the broker keeps no count, or if its count is near the delivery limit.
// Capture is the failure headers that an earlier copy has added, and Oversize says that there is no room for them.
func (d *delivery) Facts() broker.Facts {
	crashes, notRecorded := crashCount(&d.rawMessage, d.session.queueType, d.session.capabilities.FreeRelease)
	noRoom := len(d.msg.Headers) > 0 && oversize(d.copiedHeaderSize())
	shouldResetCount := !notRecorded && !noRoom && d.nearDeliveryLimit(crashes)
	return broker.Facts{
		Redelivered: d.msg.Redelivered, Crashes: crashes, Unstamped: notRecorded || shouldResetCount,
		Capture: d.capture, CaptureErr: d.captureErr, Unreadable: d.unreadable, Oversize: noRoom,
	}
}

// spareDeliveries is how many deliveries before the limit a message is copied. It may need several to be copied,
// because another message can crash the process during each of them.
const spareDeliveries = 4

// nearDeliveryLimit reports whether a message with so many crashes should be replaced by a copy, because the queue's
// delivery limit (NativeLimit) may soon drop it. The copy records the crashes in its headers, and the queue counts its
// deliveries from the start.
func (d *delivery) nearDeliveryLimit(crashes int) bool {
	if d.capture != nil {
		crashes -= d.capture.Crashes // the queue has not counted these
	}
	caps := &d.session.capabilities
	near := crashes > 0 && caps.NativeLimit > 0 && caps.NativeLimit-crashes <= spareDeliveries
	if !near { // a policy may set a limit that the session cannot see
		near = crashes >= assumedPolicyLimit && d.session.guardsAgainstPolicyLimit()
	}
	return near && d.session.mayRequeueAsCopy()
}

// mayRequeueAsCopy reports whether a copy at the end of the queue would do no harm. With a single active consumer it
// would break the order. While copies cannot be published, waiting for one would keep the message from running.
func (s *session) mayRequeueAsCopy() bool {
	if !s.returnRoute.mayPublish() || s.capabilities.SingleActive {
		return false
	}
	blocked := s.copies.isBlocked() || s.urgentCopies.isBlocked()
	return !blocked
}

// assumedPolicyLimit is the lowest delivery limit that a policy may set without harm to innocent messages. AMQP does not
// show policies. Assuming 1 would send a whole prefetch to the end of the queue after each lost connection.
const assumedPolicyLimit = 2

// guardsAgainstPolicyLimit reports whether to assume a delivery limit that the session cannot see. That is so if
// messages are prefetched, so that the crash of one can spend the last delivery of another, and if a copy would break
// no order that the caller asked for.
func (s *session) guardsAgainstPolicyLimit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.prefetch > 1 && !s.sub.CallerOrders && !s.sub.StrictOrder
}

// Lapsed implements [broker.Delivery]: it reports whether the broker may have taken the delivery back. After a consumer
// timeout it also requeues the delivery, since the caller will not settle it.
func (d *delivery) Lapsed() bool {
	if d.mayBeOverdue() {
		d.giveBack()
		return true
	}
	return d.session.ctx.Err() != nil
}

// Settle implements [broker.Delivery].
func (d *delivery) Settle(s broker.Settlement, done func(error)) {
	if !d.state.CompareAndSwap(stateOpen, stateSettling) {
		done(broker.ErrSettled)
		return
	}
	d.session.settling.add()
	d.settle(s, done)
}

// onSettled records the outcome of a settlement and passes it to done. After an error, the delivery may be settled
// again.
func (d *delivery) onSettled(err error, done func(error)) {
	if err == nil {
		d.state.Store(stateSettled)
	} else {
		d.state.Store(stateOpen)
	}
	done(err)
	d.session.settling.done()
}

// A message that crashes its consumer comes back unacknowledged, again and again. Holdfast counts those deliveries as
// crashes, so that it can take the message out of the queue. A copy carries the count so far in its failure headers,
// and the broker's own counter adds the crashes since then.

// crashCount returns how many deliveries of the message ended without a settlement. notRecorded means that only the
// redelivered flag shows the last of them, so the next delivery would forget it unless a copy records it.
//
// Only a quorum queue counts deliveries. Its counter is trusted only on a redelivery, since a first delivery shows
// whatever a client sent. It is not trusted on a message that the broker dead-lettered here from another client's
// queue, which carries that queue's counter. On other queues, and on those of unknown type, all counters are somebody
// else's.
//
// nackIsFree says that the broker counts plain requeues only in x-acquired-count. Then a real x-delivery-count cannot
// exceed that.
func crashCount(raw *rawMessage, source queueType, nackIsFree bool) (crashes int, notRecorded bool) {
	if raw.capture != nil { // it has failure headers
		crashes = raw.capture.Crashes
	}
	if !raw.msg.Redelivered {
		return crashes, false
	}
	if source == queueQuorum {
		delivered, hasDelivered := readCounter(raw.msg.Headers[headerDeliveryCount])
		acquired, hasAcquired := readCounter(raw.msg.Headers[headerAcquiredCount])
		if nackIsFree && hasAcquired && delivered > acquired {
			delivered = 0 // this count came with the message: the broker has not overwritten it yet
		}
		_, deadLettered := raw.msg.Headers[headerDeath]
		hasCounter := hasDelivered || hasAcquired
		countedHere := raw.viaOwnExchange || !deadLettered // Holdfast's copies carry no counter of an earlier queue
		if hasCounter && countedHere {
			return saturatingAdd(crashes, delivered), false
		}
	}
	return saturatingAdd(crashes, 1), true
}

// saturatingAdd does not overflow, whatever a counter says.
func saturatingAdd(a, b int) int { return min(a+b, math.MaxInt32) }

// readCounter reads a counter that the broker wrote. A value that is negative or not an integer was
// written by somebody else.
func readCounter(v any) (int, bool) {
	var n int64
	switch v := v.(type) {
	case int64:
		n = v
	case int32:
		n = int64(v)
	case int16:
		n = int64(v)
	case int8:
		n = int64(v)
	case byte:
		n = int64(v)
	case uint16:
		n = int64(v)
	case uint32:
		n = int64(v)
	default:
		return 0, false
	}
	if n < 0 {
		return 0, false
	}
	return int(min(n, math.MaxInt32)), true
}

// From RabbitMQ 4.3 on, a consumer timeout cancels the consumer and takes back only the overdue deliveries. The broker
// does not say which they are. An acknowledgement or a nack is safe for all of them. Replacing one by a copy, as
// for a retry, is not: the message could then exist twice.

// allTags is the value of session.maybeOverdueUpTo from the broker's cancel until the next consumer starts. It makes every
// delivery count as possibly overdue.
const allTags = math.MaxUint64

// pausesOnTimeout reports whether the session only pauses after a consumer timeout. That needs a caller who has asked
// for it (OnOverdue), a queue on which a nack counts no delivery (FreeRelease), and no order to keep.
func (s *session) pausesOnTimeout() bool {
	return s.sub.OnOverdue != nil && s.capabilities.FreeRelease && !s.closesWithoutCancel()
}

// onCancelled pauses or ends the session after the broker has cancelled its consumer.
func (s *session) onCancelled(tag string) {
	err := s.cancelledError()
	if !errors.Is(err, broker.ErrOverdue) || !s.pausesOnTimeout() {
		s.end(err)
		return
	}
	pauseErr := s.withChannelLock(s.ctx, func() error { return s.pauseOverdue(tag) })
	if pauseErr != nil {
		s.end(err)
	}
}

// pauseOverdue pauses the session after a consumer timeout, and notifies the caller.
func (s *session) pauseOverdue(tag string) error {
	// The queue has only suspended the consumer, and would serve it again once the overdue deliveries are settled.
	if err := callErr(s.ctx, s.conn, func() error { return s.ch.Cancel(tag, awaitReply) }); err != nil {
		return err
	}
	// A queue that was deleted and declared again can look like a timeout. It has lost the binding by which retries
	// return to it, so restore that.
	if err := s.returnRoute.bindSource(s.ctx); err != nil {
		return err
	}
	s.sub.OnOverdue()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tag == "" {
		s.confirmedTag = ""
		s.paused = true
		s.wakeReceivers()
	}
	return nil
}

// requeueDropped gives back the deliveries between two tags. The client silently drops deliveries that follow the
// broker's cancel, so they show only as a gap in the tags.
func (s *session) requeueDropped(after, before uint64) {
	for tag := after + 1; tag < before; tag++ {
		(&delivery{session: s, tag: tag}).giveBack()
	}
}

func (d *delivery) mayBeOverdue() bool { return d.tag <= d.session.maybeOverdueUpTo.Load() }

// giveBack requeues the delivery. It ignores the outcome: a nack that fails ends the session, which requeues it too.
func (d *delivery) giveBack() { d.Settle(broker.Settlement{Fate: broker.FateRelease}, func(error) {}) }

// requeueUncopied gives the delivery back instead of copying it, and passes the consumer timeout's error to done.
func (d *delivery) requeueUncopied(done func(error)) {
	d.session.acks.settle(pendingAck{tag: d.tag, requeue: true, observer: d, done: func(error) { done(d.session.consumerTimeoutError()) }})
}
