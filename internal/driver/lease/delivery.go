package lease

// A delivery is settled in one of three ways: by an ack, by a nack with a delay, or by publishing a copy and then
// acknowledging the original. The lease is renewed while the copy is stored, and must not have ended when the ack or
// nack is sent, because the message may then belong to another consumer.
//
// There is one exception. If a copy is stored, and the broker's id of the message is known (Ref), the ack is sent even
// after the lease has ended: the copy has taken the message's place, so the ack loses nothing.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// deliveryState tracks the settlement of a delivery. The session's lock guards it.
type deliveryState uint8

const (
	stateOpen     deliveryState = iota // it is buffered, or its handler runs
	stateSettling                      // a copy is being stored, and the lease is renewed meanwhile
	stateSending                       // the settlement is being sent; no more renewals
	stateSettled                       // settled, or back with the broker
	stateExpired                       // the lease ended before it was settled
)

// Delivery implements [broker.Delivery]. The driver fills in the exported fields, and passes it to
// [Session.Enqueue].
type Delivery[T any] struct {
	Raw      T // identifies the message to the broker
	Msg      broker.Message
	Metadata broker.Facts

	// Key is the ordering key or message group. The next message of a key waits until the previous one is finished.
	Key string

	// Ref is the broker's id of the message: the same on each delivery, and different on each copy. A driver that sets it
	// must be able to acknowledge after the lease has ended. It may be empty.
	Ref string

	// RefScope tells apart the topics of one session, where a Ref is unique only within its topic.
	RefScope int

	// Uncounted says that the broker's delivery count, which normally serves as the attempt, does not work for this
	// message. A retry is then a copy, whose headers have the count.
	Uncounted bool

	// FetchedAt is the start of the request that fetched the message. The lease began later.
	FetchedAt time.Time

	// RenewUntil is when renewals stop; zero for never.
	RenewUntil time.Time

	session          *Session[T]
	state            deliveryState
	generation       int       // each call of Consume restarts the count against the prefetch; its call's number
	started          bool      // work on it has begun
	kept             bool      // it has waited in the consumer: see keep.go
	arrivalSeq       int       // its place in the order in which the session's deliveries arrived
	expiresAt        time.Time // the lease can be relied on until then
	renewing         bool      // a renewal is in flight, so the old or the new lease may apply
	afterRenewal     func()    // runs when the renewal ends
	maybeRedelivered bool      // the broker may have redelivered it, even if a renewal has succeeded since
	copied           bool      // there is a copy already
	redeliver        bool      // it was nacked, or its settlement failed, so the message is expected to come again
	tries            int       // attempts to send the settlement
}

// Message implements [broker.Delivery].
func (d *Delivery[T]) Message() *broker.Message { return &d.Msg }

// Facts implements [broker.Delivery].
func (d *Delivery[T]) Facts() broker.Facts { return d.Metadata }

// Lapsed implements [broker.Delivery]: it reports whether the broker may have taken the message back. On true the
// caller drops the message and will never settle it, so the delivery stays lapsed even if a renewal succeeds later. On
// false the caller starts work, and the delivery records that.
func (d *Delivery[T]) Lapsed() bool {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil || d.dropIfExpired() { // s.err is set once the session has ended
		return true
	}
	d.started = true
	return false
}

// dropIfExpired reports whether the lease of a delivery may have ended, and if so drops the delivery if it is open. The
// lock is held.
func (d *Delivery[T]) dropIfExpired() bool {
	s := d.session
	over := d.expiredLocked(time.Now())
	if over && d.state == stateOpen {
		s.drop(d, stateExpired)
	}
	return over
}

// Expired reports whether the lease may have ended. Check it before sending a settlement: the broker may silently
// accept one for a message that another consumer holds by now.
func (d *Delivery[T]) Expired() bool {
	d.session.mu.Lock()
	defer d.session.mu.Unlock()
	return d.expiredLocked(time.Now())
}

// ExpiresAt is the time up to which the lease can be relied on.
func (d *Delivery[T]) ExpiresAt() time.Time {
	d.session.mu.Lock()
	defer d.session.mu.Unlock()
	return d.expiresAt
}

// expiredLocked is Expired with the lock held.
func (d *Delivery[T]) expiredLocked(now time.Time) bool {
	return d.state == stateExpired || !now.Before(d.expiresAt)
}

// NextLease is the length of a lease that starts now: the usual one, or the whole seconds that are left until
// RenewUntil.
func (d *Delivery[T]) NextLease(now time.Time) time.Duration {
	lease := d.session.config.Lease
	if d.RenewUntil.IsZero() {
		return lease
	}
	return min(lease, d.RenewUntil.Sub(now).Truncate(time.Second))
}

// Settle implements [broker.Delivery].
func (d *Delivery[T]) Settle(set broker.Settlement, done func(error)) {
	s := d.session
	if err := s.checkSupported(set); err != nil {
		done(err)
		return
	}
	if err := d.beginSettlement(); err != nil {
		done(err)
		return
	}
	switch {
	case set.Reply != nil:
		d.copyThenAck(Copy{To: ToReplyAddress, Reply: set.Reply}, done)
	case set.Fate == broker.FateDone, set.Fate == broker.FateDiscard:
		d.ack(done)
	case set.Fate == broker.FatePark: // give up, and keep the message for a person
		d.copyThenAck(Copy{To: ToParkedQueue, Capture: set.Capture}, done)
	case set.Fate == broker.FateHold: // a long wait that spends no attempt
		d.copyThenAck(Copy{To: ToHoldQueue, Wait: optional.HoldTime(set, s.sub), Capture: set.Capture}, done)
	case set.Fate == broker.FateDelay && (d.Uncounted || !s.config.Capabilities.Attempts):
		// The broker would not count a redelivery as an attempt, so a copy must carry the count.
		d.copyThenAck(Copy{To: ToDelayQueue, Wait: set.Delay, Capture: set.Capture}, done)
	case set.Fate == broker.FateDelay && set.NeedsCopy: // a redelivery would lack the new failure headers
		set = optional.InOneWait(set)
		d.copyThenAck(Copy{To: ToHoldQueue, Wait: set.Delay, Capture: set.Capture}, done)
	case set.Fate == broker.FateDelay: // a retry
		// A long wait is normally split over several copies. A nack makes no copy, so it waits for the whole of it.
		d.nack(d.capDelay(set.WholeDelay()), done)
	// The remaining fate is FateRelease, which gives the message back without a wait.
	case set.Capture != nil: // its failure headers (Capture) must be kept
		d.copyThenAck(Copy{To: ToSource, Capture: set.Capture}, done)
	default: // a plain release
		d.nack(0, done)
	}
}

// checkSupported rejects a settlement that needs something the session did not declare.
func (s *Session[T]) checkSupported(set broker.Settlement) error {
	can := s.config.Capabilities
	switch {
	case set.Fate < broker.FateDone || set.Fate > broker.FateRelease: // outside the range of known outcomes
		return s.unsupported("fate %d", set.Fate)
	case set.Reply != nil && !can.Replies:
		return s.unsupported("a reply")
	case set.Fate == broker.FateDelay && !slices.Contains(s.sub.Rungs, set.Delay):
		return s.unsupported("a delay of %v, which is not in the subscription's backoff schedule", set.Delay)
	}
	return nil
}

func (s *Session[T]) unsupported(format string, args ...any) error {
	return fmt.Errorf("%s: %s: %w", s.config.Driver, fmt.Sprintf(format, args...), broker.ErrUnsupported)
}

// beginSettlement claims the delivery, so that it is settled only once. After a success, either finishSettlement or
// abortSettlement must follow.
func (d *Delivery[T]) beginSettlement() error {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return fmt.Errorf("%s: settle: %w", s.config.Driver, broker.ErrClosed)
	case d.state == stateExpired:
		return d.expiredError()
	case d.state != stateOpen:
		return fmt.Errorf("%s: settle: %w", s.config.Driver, broker.ErrSettled)
	}
	if expired := d.dropIfExpired(); expired {
		return d.expiredError()
	}
	d.state = stateSettling
	d.started = true
	s.settling++
	s.goroutines.Add(1) // Session.Wait waits for the settlement too
	return nil
}

// expiredError is the error for a settlement that came after the lease ended. It has the class [broker.ErrClosed], or
// [broker.ErrUnknown] if a copy is stored. But only this delivery is over: the session continues.
func (d *Delivery[T]) expiredError() error {
	s := d.session
	class := broker.ErrClosed
	if d.copied {
		class = broker.ErrUnknown // the message now exists twice
	}
	return fmt.Errorf("%s: settle: the lease of message %.100s is over, and it comes again: %w", s.config.Driver, d.Msg.ID, class)
}

// copyThenAck makes a copy durable and then acknowledges the original.
func (d *Delivery[T]) copyThenAck(c Copy, done func(error)) {
	s := d.session
	s.beginCopy(d) // a redelivery of the message waits until endCopy, so that it is not copied twice
	s.transport.StoreCopy(d, c, func(err error) {
		if c.To == ToReplyAddress && errors.Is(err, broker.ErrUnrouted) {
			s.Notify(broker.NoticeReplyUnrouted, d.Msg.ReplyTo)
			err = nil // nobody is at the reply address, but the request is done
		}
		switch {
		case err == nil:
			d.copied = c.To != ToReplyAddress // a reply does not take the place of its request
			d.ack(done)
		case errors.Is(err, broker.ErrUnknown): // the copy may exist, and this session cannot find out
			s.End(err)
			d.finishSettlement(done, err)
		case errors.Is(err, broker.ErrClosed): // the connection was lost before the copy was sent
			d.failUnsent(done, err)
		default: // nothing was stored, so the caller may settle again
			d.abortSettlement()
			done(err)
		}
	})
}

func (d *Delivery[T]) ack(done func(error)) {
	d.stopRenewingAndSend(done, func(respond func(error)) { d.session.transport.Ack(d, respond) })
}

// AckMayWait reports whether the driver may delay the acknowledgement for a moment, to send it with others. It may only
// if another delivery is still open, half of the lease is left, and the wait holds up neither a fetch nor the next
// message of its key. The acknowledgement of a copied message never waits, since a kill would leave both the original
// and the copy.
func (d *Delivery[T]) AckMayWait() bool {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	paused := s.prefetch == 0
	if d.Key != "" || d.copied || paused {
		return false
	}
	if time.Until(d.expiresAt) < s.config.Lease/2 { // a wait would risk the lease
		return false
	}
	othersOpen := len(s.unsettled) > s.settling
	// An unacknowledged message occupies a slot of the prefetch. Spare slots are the free ones, and those of messages
	// that the consumer has not read yet. While they amount to a whole request (MaxFetch), this slot is not missed.
	spareSlots := s.prefetch - s.prefetchUsed + len(s.unread)
	return othersOpen && spareSlots >= s.config.MaxFetch
}

// nack makes the broker redeliver the message after wait.
func (d *Delivery[T]) nack(wait time.Duration, done func(error)) {
	d.redeliver = true
	d.stopRenewingAndSend(done, func(respond func(error)) { d.session.transport.Nack(d, wait, respond) })
}

// stopRenewingAndSend stops renewing the lease before it sends the settlement: a renewal that arrived later would undo it.
func (d *Delivery[T]) stopRenewingAndSend(done func(error), request func(respond func(error))) {
	s := d.session
	send := func() { d.sendSettlement(done, request) }
	s.mu.Lock()
	d.state = stateSending
	if d.renewing {
		d.afterRenewal = send
		send = nil
	}
	s.mu.Unlock()
	if send != nil {
		send()
	}
}

// The pauses between retries while the broker is busy.
const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
)

func backoff(tries int) time.Duration { return wait.Backoff(tries, minBackoff, maxBackoff) }

// sendSettlement sends the settlement to the broker. If the broker is busy, it retries while the lease lasts.
func (d *Delivery[T]) sendSettlement(done func(error), request func(respond func(error))) {
	s := d.session
	overdue := d.Expired()
	if overdue && !d.hasTrackedCopy() { // a stored copy and a Ref are the exception at the top of this file
		d.finishSettlement(done, d.expiredError())
		return
	}
	request(func(err error) {
		if overdue && err != nil { // a broker may refuse a late request, which says nothing about the session
			err = fmt.Errorf("%w: %w", ErrLeaseLost, err)
		}
		wait := backoff(d.tries)
		d.tries++
		if errors.Is(err, ErrTemporary) && time.Until(d.expiresAt) > wait && s.Err() == nil {
			time.AfterFunc(wait, func() { d.sendSettlement(done, request) })
			return
		}
		d.onSettlementResponse(done, err)
	})
}

// onSettlementResponse finishes a settlement, given the transport's last result for it. A lost lease fails just this
// delivery, and a lost response counts as success. Any other error ends the session.
func (d *Delivery[T]) onSettlementResponse(done func(error), err error) {
	s := d.session
	switch {
	case errors.Is(err, ErrLeaseLost):
		// Keep only the text of err. If the result matched broker.ErrRefused, the caller would try to settle again.
		err = fmt.Errorf("%w: %s", d.expiredError(), err.Error())
	case errors.Is(err, broker.ErrClosed):
		d.failUnsent(done, err)
		return
	case errors.Is(err, ErrNoResponse):
		// The request was sent. Reporting a failure would promise a redelivery, which never comes if the broker got it.
		err = nil
	case err != nil:
		err = fmt.Errorf("%s: the broker did not confirm the end of a delivery, and the message may come again: %w: %w", s.config.Driver, broker.ErrUnknown, err)
		s.End(err)
	}
	d.finishSettlement(done, err)
}

// failUnsent finishes a settlement that was never sent because the connection was lost. It ends the session, and
// tries to release the message.
func (d *Delivery[T]) failUnsent(done func(error), err error) {
	s := d.session
	s.End(err)
	s.releaseAsync([]*Delivery[T]{d})
	d.finishSettlement(done, fmt.Errorf("%s: settle: %w", s.config.Driver, err))
}

// abortSettlement reopens a delivery whose settlement was not carried out.
func (d *Delivery[T]) abortSettlement() {
	s := d.session
	s.mu.Lock()
	d.state = stateOpen
	s.endCopy(d)
	s.settling--
	over := s.err != nil
	if over { // Session.End has released only the deliveries that were open
		s.drop(d, stateSettled)
	}
	s.broadcast()
	s.mu.Unlock()
	if over {
		s.releaseAsync([]*Delivery[T]{d})
	}
	s.goroutines.Done()
}

// finishSettlement removes the delivery from the session, and calls done. After an error, the message may come again.
func (d *Delivery[T]) finishSettlement(done func(error), err error) {
	s := d.session
	s.mu.Lock()
	s.settling--
	d.redeliver = d.redeliver || err != nil
	s.endCopy(d)
	s.drop(d, stateSettled)
	s.mu.Unlock()
	done(err)
	s.goroutines.Done()
}

// capDelay caps a wait at the broker's limit, and warns once per session.
func (d *Delivery[T]) capDelay(wait time.Duration) time.Duration {
	s := d.session
	longest := s.config.MaxDelay
	if s.config.HardDeadline { // the broker allows no wait beyond RenewUntil
		longest = min(longest, time.Until(d.RenewUntil).Truncate(time.Second))
	}
	if s.config.MaxDelay == 0 || wait <= longest { // 0 is no limit
		return wait
	}
	s.warnDelayCapped.Do(func() {
		s.Notify(broker.NoticeWarning, fmt.Sprintf("a delay of %v is cut to %v: %s", wait, longest, s.config.MaxDelayReason))
	})
	return max(longest, 0) // RenewUntil may have passed
}
