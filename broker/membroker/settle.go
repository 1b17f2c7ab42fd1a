package membroker

// This file settles deliveries. A settlement's Fate is the outcome that the consumer has chosen. To delay, hold or park
// a message, the broker stores a copy in another queue, and then removes the original. The copy carries the failure
// headers, [broker.Capture]. A reply is stored in the same way. What the broker can do depends on the session's
// capabilities, by which it imitates different real brokers. A "crash" is a delivery that is counted against its
// message.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// pendingSettlement is a settlement that has not been carried out yet. Its copy is made at once, because a driver must
// not keep a reference to the caller's failure headers.
type pendingSettlement struct {
	delivery       *delivery
	fate           broker.Fate
	copy           *entry // the copy or the reply to store first; may be nil
	target         broker.Target
	redeliverAfter time.Duration // for a retry on a broker that hides the original, and needs no copy
	replyTo        string        // the reply's address, for the notice if no queue takes it
	done           func(error)
}

// Settle implements [broker.Delivery]. If it must store a copy while the broker is blocked, the settlement waits for
// [Broker.Unblock].
func (d *delivery) Settle(s broker.Settlement, done func(error)) {
	server := d.session.server
	server.lock()
	defer server.unlock()
	p := &pendingSettlement{delivery: d, fate: s.Fate, done: done}
	switch err := d.prepare(p, s); {
	case err != nil:
		p.complete(err)
	case p.copy != nil && server.faults.blocked != "": // blocked is the reason that a test has given to Broker.Block
		d.state = stateWaiting
		d.session.waiting++
		server.faults.waiting = append(server.faults.waiting, p)
	default:
		p.execute()
	}
}

// prepare checks that s is possible, and fills in p with the copy that s needs, if any.
func (d *delivery) prepare(p *pendingSettlement, s broker.Settlement) error {
	switch {
	case d.state != stateOpen:
		return fmt.Errorf("membroker: settle: %w", broker.ErrSettled)
	case d.session.err != nil:
		return fmt.Errorf("membroker: settle: %w", broker.ErrClosed)
	}
	queue := d.session.queue.name
	switch s.Fate {
	case broker.FateDone:
		return d.prepareReply(p, s.Reply)
	case broker.FateDelay:
		return d.prepareDelay(p, s)
	case broker.FateHold:
		wait := optional.HoldTime(s, d.session.sub) // usually the subscription's Hold
		return d.prepareWait(p, s, d.session.caps.Hold, HoldQueue(queue), wait)
	case broker.FatePark:
		const supported = true // every broker can park
		return d.prepareCopy(p, s, supported, ParkedQueue(queue))
	case broker.FateRelease: // the message goes back to its queue
		if s.Capture != nil { // as a copy with failure headers, if the broker can do that (Stamp)
			return d.prepareCopy(p, s, d.session.caps.Stamp, queue)
		}
	case broker.FateDiscard: // needs no copy
	default:
		return unsupported("fate %d", s.Fate)
	}
	return nil
}

// prepareDelay prepares a retry. Each of the subscription's delays (its Rungs) has a delay queue, in which a copy waits
// with the number of attempts in its headers. A broker like SQS needs no copy: its own delivery count is that number
// (caps.Attempts), so it hides the original and redelivers it.
func (d *delivery) prepareDelay(p *pendingSettlement, s broker.Settlement) error {
	if !slices.Contains(d.session.sub.Rungs, s.Delay) {
		return unsupported("a delay of %v, which is not one of the subscription's delays", s.Delay)
	}
	if caps := d.session.caps; caps.Delay && caps.Attempts {
		if s.NeedsCopy {
			s = optional.InOneWait(s)
			return d.prepareWait(p, s, caps.Hold, HoldQueue(d.session.queue.name), s.Delay)
		}
		// A copy serves a long wait as several of the subscription's delays, and its headers carry the rest. Without a
		// copy, the wait must be made in one piece.
		p.redeliverAfter = s.WholeDelay()
		return nil
	}
	return d.prepareWait(p, s, d.session.caps.Delay, rungQueue(s.Delay), s.Delay)
}

// prepareCopy prepares a copy for the queue named to. supported says whether the broker has the capability for s.
func (d *delivery) prepareCopy(p *pendingSettlement, s broker.Settlement, supported bool, to string) error {
	if !supported {
		return unsupported("%v", s.Fate)
	}
	p.target = broker.Target{Queue: to}
	p.copy = newEntry(d.message, p.target)
	p.copy.trusted = true // Holdfast has written its failure headers, so no producer has forged them
	if s.Capture != nil {
		p.copy.message.Headers = withCapture(d.message.Headers, s.Capture)
	}
	return nil
}

// prepareWait prepares a copy that stays in waitQueue for wait, and then returns to the delivery's queue.
func (d *delivery) prepareWait(p *pendingSettlement, s broker.Settlement, supported bool, waitQueue string, wait time.Duration) error {
	if err := d.prepareCopy(p, s, supported, waitQueue); err != nil {
		return err
	}
	p.copy.returnTo = d.session.queue.name
	p.copy.wait = wait
	return nil
}

// prepareReply prepares r, which may be nil, for the request's reply address. A request without an address is not
// refused here: see publish for a reply that no queue takes.
func (d *delivery) prepareReply(p *pendingSettlement, r *broker.Reply) error {
	switch {
	case r == nil:
		return nil
	case !d.session.caps.Replies:
		return unsupported("a reply")
	case d.message.ReplyTo != "" && !d.session.sub.MayReplyTo(d.message.ReplyTo):
		return unsupported("a reply to %.200q, which the consumer does not allow (ConsumerConfig.ReplyTo)", d.message.ReplyTo)
	}
	p.replyTo = d.message.ReplyTo
	p.target = broker.Target{Queue: p.replyTo}
	p.copy = newEntry(replyMessage(r, d.message), p.target)
	return nil
}

func replyMessage(r *broker.Reply, request *broker.Message) *broker.Message {
	return &broker.Message{
		Body: r.Body, Headers: r.Headers, ContentType: r.ContentType, Type: r.Type,
		CorrelationID: request.CorrelationID,
	}
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf("membroker: %s: %w", fmt.Sprintf(format, args...), broker.ErrUnsupported)
}

// execute stores the copy, if there is one, and then settles the original.
func (p *pendingSettlement) execute() {
	err := p.publish()
	switch {
	case err == nil && p.redeliverAfter > 0:
		p.delivery.redeliverAfter(p.redeliverAfter)
	case err == nil:
		requeue := p.fate == broker.FateRelease && p.copy == nil // with a copy, that has gone back in its place
		p.delivery.ackOrRequeue(requeue)
	case errors.Is(err, broker.ErrUnknown):
		// The copy's confirm was lost, as if the connection had broken. Ending the session requeues the original.
		p.delivery.state = stateSettled
		p.delivery.session.end(err, countAsCrash)
	default:
		p.delivery.state = stateOpen // the copy was not stored, so the consumer may settle again
	}
	p.complete(err)
}

// publish stores the copy or the reply. A reply that no queue takes is only reported, and does not fail the settlement.
func (p *pendingSettlement) publish() error {
	if p.copy == nil {
		return nil
	}
	session := p.delivery.session
	err := session.server.store(p.copy, p.target)
	if p.fate == broker.FateDone && errors.Is(err, broker.ErrUnrouted) {
		session.notify(broker.NoticeReplyUnrouted, p.replyTo)
		return nil
	}
	return err
}

// complete reports the outcome once the lock is free.
func (p *pendingSettlement) complete(err error) {
	p.delivery.session.server.afterUnlock(func() { p.done(err) })
}

// ackOrRequeue ends an open delivery. A requeue counts as a crash, unless the broker takes messages back without
// counting (FreeRelease).
func (d *delivery) ackOrRequeue(requeue bool) {
	s, q := d.session, d.session.queue
	d.removeFromSession()
	if requeue {
		q.requeue(d.entry, !s.caps.FreeRelease)
	} else {
		delete(q.unacked, d.entry)
	}
	q.dispatch() // the session may have room for another message
}

// removeFromSession marks a delivery as settled. That frees a place in the prefetch, unless the session has been paused
// and resumed since the delivery.
func (d *delivery) removeFromSession() {
	s := d.session
	d.state = stateSettled
	delete(s.unsettled, d)
	if d.generation == s.generation {
		s.sent--
	}
}

// redeliverAfter keeps the message hidden for wait, by leaving it among the queue's unacknowledged ones. It then
// requeues it as a counted delivery: on such a broker, that count is what advances the attempt.
func (d *delivery) redeliverAfter(wait time.Duration) {
	s, q, e := d.session, d.session.queue, d.entry
	d.removeFromSession()
	time.AfterFunc(wait, func() {
		s.server.lock()
		defer s.server.unlock()
		// Meanwhile the message may have been removed, or the queue deleted, and perhaps declared anew.
		if _, hidden := q.unacked[e]; hidden && s.server.queues[q.name] == q {
			q.requeue(e, countAsCrash)
			q.dispatch()
		}
	})
	q.dispatch()
}

// resumeWaiting carries out the settlements that have waited while the broker was blocked.
func (s *server) resumeWaiting() {
	waiting := s.faults.waiting
	s.faults.waiting = nil
	for _, p := range waiting {
		if p.delivery.session.err != nil { // an earlier settlement of this loop has ended the session
			p.complete(fmt.Errorf("membroker: settle: %w", broker.ErrClosed))
			continue
		}
		p.delivery.session.waiting--
		p.execute()
		p.delivery.session.wake() // Close may be waiting for this settlement
	}
}

// failWaiting fails the waiting settlements of a session that has ended.
func (s *server) failWaiting(ended *session) {
	s.faults.waiting = slices.DeleteFunc(s.faults.waiting, func(p *pendingSettlement) bool {
		if p.delivery.session != ended {
			return false
		}
		p.complete(fmt.Errorf("membroker: settle: %w", broker.ErrClosed))
		return true
	})
}
