package rabbitmq

// This file is a session's view of one delivery. Each delivery that ends unsettled counts as a crash of that message.

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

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
