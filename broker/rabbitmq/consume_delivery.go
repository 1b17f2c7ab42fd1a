package rabbitmq

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// The states of a delivery.
const (
	stateOpen int32 = iota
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

// Facts implements [broker.Delivery].
func (d *delivery) Facts() broker.Facts {
	n, unstamped := crashCount(&d.rawMessage, d.session.queueType, d.session.capabilities.FreeRelease)
	noRoom := len(d.msg.Headers) > 0 && oversize(d.copiedHeaderSize())
	return broker.Facts{
		Redelivered: d.msg.Redelivered, Crashes: n, Unstamped: unstamped || !noRoom && d.nearDeliveryLimit(n),
		Capture: d.capture, CaptureErr: d.captureErr, Unreadable: d.unreadable, Oversize: noRoom,
	}
}

// spareDeliveries is how many deliveries a message keeps for being copied or parked. Each of them can end in the crash of
// another message.
const spareDeliveries = 4

// nearDeliveryLimit reports whether the queue may soon drop a message with so many crashes. A stamped
// copy keeps the crashes, and the queue counts its deliveries from the start. With a single active
// consumer that would break the order. While the broker takes no copies, it would keep the message
// from running.
func (d *delivery) nearDeliveryLimit(crashes int) bool {
	if d.capture != nil {
		crashes -= d.capture.Crashes // the queue has not counted these
	}
	caps := &d.session.capabilities
	near := crashes > 0 && caps.NativeLimit > 0 && caps.NativeLimit-crashes <= spareDeliveries
	near = near || crashes >= assumedPolicyLimit && d.session.guardsAgainstPolicyLimit()
	return near && d.session.returnRoute.mayPublish() && !caps.SingleActive && !d.session.copies.watchdog.isPaused() && !d.session.urgentCopies.watchdog.isPaused()
}

// assumedPolicyLimit is the lowest delivery limit that a policy may set without harm to innocent messages. AMQP does not
// show policies. Assuming 1 would send a whole prefetch to the end of the queue after each lost connection.
const assumedPolicyLimit = 2

// guardsAgainstPolicyLimit reports whether another message could spend a suspect's last delivery, and a copy would
// break no order that the caller asked for.
func (s *session) guardsAgainstPolicyLimit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.prefetch > 1 && !s.sub.CallerOrders && !s.sub.StrictOrder
}

// Lapsed implements [broker.Delivery]. It gives back a delivery that may be overdue, since the caller will not settle it.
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

// onSettled completes every settlement.
func (d *delivery) onSettled(err error, done func(error)) {
	if err == nil {
		d.state.Store(stateSettled)
	} else {
		d.state.Store(stateOpen)
	}
	done(err)
	d.session.settling.done()
}
