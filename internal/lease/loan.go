package lease

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// state is where a loan is in its life. The session's lock guards it.
type state uint8

const (
	open     state = iota // it waits in hand, or its handler runs
	settling              // a copy is being stored, and the lease is renewed meanwhile
	leaving               // the settlement is being sent; no more renewals
	gone                  // settled, or back with the broker
	lapsed                // the lease ended before it was settled
)

// Loan implements [broker.Delivery]. The driver fills in the exported fields before it arrives.
type Loan[T any] struct {
	Raw   T // identifies the message to the broker
	Body  broker.Message
	Known broker.Facts

	// Key is the ordering key or message group. The next message of a key waits until the previous one is finished.
	Key string

	// Ref is the broker's id of the message: the same on each delivery, and different on each copy. A driver that sets it
	// must be able to acknowledge after the lease has ended. It may be empty.
	Ref string

	// RefScope tells apart the topics of one session, where a Ref is unique only within its topic.
	RefScope int

	// Since is the start of the request that fetched the message. The lease began later.
	Since time.Time

	// Ends is when renewals stop; zero for never.
	Ends time.Time

	session *Session[T]
	state   state
	round   int  // of Consume
	begun   bool // work on it has begun
	order   int
	until   time.Time // the lease can be relied on until then
	renewal bool      // a renewal is in flight, so either lease may apply
	after   func()    // runs when the renewal ends
	expired bool      // the broker may have redelivered it, even if a renewal has succeeded since
	copied  bool      // there is a copy already
	again   bool      // the broker should redeliver it
	tries   int       // attempts to send the settlement
}

// Message implements [broker.Delivery].
func (l *Loan[T]) Message() *broker.Message { return &l.Body }

// Facts implements [broker.Delivery].
func (l *Loan[T]) Facts() broker.Facts { return l.Known }

// Lapsed implements [broker.Delivery]. On true the caller drops the message and will never settle it, so the loan stays
// lapsed even if a renewal succeeds later. On false the caller starts work.
func (l *Loan[T]) Lapsed() bool {
	s := l.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil || l.lapse() {
		return true
	}
	l.begun = true
	return false
}

// lapse reports whether the lease of a loan may have ended, and if so drops the loan if it is open. The lock is held.
func (l *Loan[T]) lapse() bool {
	s := l.session
	over := l.over(time.Now())
	if over && l.state == open {
		s.drop(l, lapsed)
	}
	return over
}

// Over reports whether the lease may have ended. The broker would silently accept a settlement for a message that another
// consumer holds by now.
func (l *Loan[T]) Over() bool {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	return l.over(time.Now())
}

// Until is the time up to which the lease can be relied on.
func (l *Loan[T]) Until() time.Time {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	return l.until
}

// over is Over with the lock held.
func (l *Loan[T]) over(now time.Time) bool { return l.state == lapsed || !now.Before(l.until) }

// Span is the longest lease that may start now.
func (l *Loan[T]) Span(now time.Time) time.Duration {
	lease := l.session.terms.Lease
	if l.Ends.IsZero() {
		return lease
	}
	return min(lease, l.Ends.Sub(now).Truncate(time.Second))
}

// Settle implements [broker.Delivery].
func (l *Loan[T]) Settle(set broker.Settlement, done func(error)) {
	s := l.session
	if err := s.possible(set); err != nil {
		done(err)
		return
	}
	if err := l.begin(); err != nil {
		done(err)
		return
	}
	switch {
	case set.Reply != nil:
		l.store(Copy{To: Caller, Reply: set.Reply}, done)
	case set.Fate == broker.FateDone, set.Fate == broker.FateDiscard:
		l.ack(done)
	case set.Fate == broker.FatePark:
		l.store(Copy{To: Parked, Capture: set.Capture}, done)
	case set.Fate == broker.FateHold:
		l.store(Copy{To: Hold, Wait: s.sub.Hold, Capture: set.Capture}, done)
	case set.Fate == broker.FateDelay && !s.terms.Capabilities.Attempts:
		l.store(Copy{To: Rung, Wait: set.Delay, Capture: set.Capture}, done)
	case set.Fate == broker.FateDelay:
		l.handOut(l.cut(set.WholeDelay()), done)
	case set.Capture != nil:
		l.store(Copy{To: Source, Capture: set.Capture}, done)
	default:
		l.handOut(0, done)
	}
}

// possible rejects a settlement that needs something the session did not declare.
func (s *Session[T]) possible(set broker.Settlement) error {
	can := s.terms.Capabilities
	switch {
	case set.Fate < broker.FateDone || set.Fate > broker.FateRelease:
		return s.unsupported("fate %d", set.Fate)
	case set.Reply != nil && !can.Replies:
		return s.unsupported("a reply")
	case set.Fate == broker.FateDelay && !slices.Contains(s.sub.Rungs, set.Delay):
		return s.unsupported("a delay of %v, which is not one of the subscription's rungs", set.Delay)
	}
	return nil
}

func (s *Session[T]) unsupported(format string, args ...any) error {
	return fmt.Errorf("%s: %s: %w", s.terms.Driver, fmt.Sprintf(format, args...), broker.ErrUnsupported)
}

// begin lets one settlement of a loan begin.
func (l *Loan[T]) begin() error {
	s := l.session
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return fmt.Errorf("%s: settle: %w", s.terms.Driver, broker.ErrClosed)
	case l.state == lapsed, l.state == open && l.lapse():
		return l.late()
	case l.state != open:
		return fmt.Errorf("%s: settle: %w", s.terms.Driver, broker.ErrSettled)
	}
	l.state, l.begun = settling, true
	s.settling++
	s.work.Add(1)
	return nil
}

// late is the error for a settlement that came after the lease ended. The session continues.
func (l *Loan[T]) late() error {
	s := l.session
	class := broker.ErrClosed
	if l.copied {
		class = broker.ErrUnknown // the message now exists twice
	}
	return fmt.Errorf("%s: settle: the lease of message %.100s is over, and it comes again: %w", s.terms.Driver, l.Body.ID, class)
}

// store makes a copy durable and then lets the broker forget the original.
func (l *Loan[T]) store(c Copy, done func(error)) {
	s := l.session
	s.beginCopy(l)
	s.lender.Store(l, c, func(err error) {
		if c.To == Caller && errors.Is(err, broker.ErrUnrouted) {
			s.Notify(broker.NoticeReplyUnrouted, l.Body.ReplyTo)
			err = nil
		}
		switch {
		case err == nil:
			l.copied = c.To != Caller
			l.ack(done)
		case errors.Is(err, broker.ErrUnknown):
			s.End(err)
			l.finish(done, err)
		case errors.Is(err, broker.ErrClosed):
			l.cutOff(done, err)
		default:
			l.reopen()
			done(err)
		}
	})
}

func (l *Loan[T]) ack(done func(error)) {
	l.leave(done, func(told func(error)) { l.session.lender.Ack(l, told) })
}

// handOut lets the broker hand a message out again.
func (l *Loan[T]) handOut(wait time.Duration, done func(error)) {
	l.again = true
	l.leave(done, func(told func(error)) { l.session.lender.Return(l, wait, told) })
}

// leave stops renewing the lease before it sends the settlement: a renewal that arrived later would undo it.
func (l *Loan[T]) leave(done func(error), ask func(told func(error))) {
	s := l.session
	tell := func() { l.tell(done, ask) }
	s.mu.Lock()
	l.state = leaving
	if l.renewal {
		l.after, tell = tell, nil
	}
	s.mu.Unlock()
	if tell != nil {
		tell()
	}
}

// The pauses between retries while the broker is busy.
const (
	firstPause   = 50 * time.Millisecond
	longestPause = 2 * time.Second
)

func pause(tries int) time.Duration { return min(firstPause<<min(tries, 10), longestPause) }

// tell sends the settlement to the broker. If the broker is busy, it retries while the lease lasts.
func (l *Loan[T]) tell(done func(error), ask func(told func(error))) {
	s := l.session
	overdue := l.Over()
	if overdue && !l.replaced() {
		l.finish(done, l.late())
		return
	}
	ask(func(err error) {
		if overdue && err != nil { // a broker may refuse it, which says nothing about the session
			err = fmt.Errorf("%w: %w", ErrGone, err)
		}
		wait := pause(l.tries)
		l.tries++
		if errors.Is(err, ErrBusy) && time.Until(l.until) > wait && s.Err() == nil {
			time.AfterFunc(wait, func() { l.tell(done, ask) })
			return
		}
		l.told(done, err)
	})
}

// told finishes a settlement that was sent. If the broker did not apply it, this session can settle nothing more.
func (l *Loan[T]) told(done func(error), err error) {
	s := l.session
	switch {
	case errors.Is(err, ErrGone):
		err = fmt.Errorf("%w: %s", l.late(), err.Error()) // drop the class: a refusal would be settled again
	case errors.Is(err, broker.ErrClosed):
		l.cutOff(done, err)
		return
	case errors.Is(err, ErrUnheard):
		err = nil // a lost connection ends the session anyway
	case err != nil:
		err = fmt.Errorf("%s: the broker did not confirm the end of a delivery, and the message may come again: %w: %w", s.terms.Driver, broker.ErrUnknown, err)
		s.End(err)
	}
	l.finish(done, err)
}

// cutOff finishes a settlement that was never sent because the connection was lost.
func (l *Loan[T]) cutOff(done func(error), err error) {
	s := l.session
	s.End(err)
	s.giveBack([]*Loan[T]{l})
	l.finish(done, fmt.Errorf("%s: settle: %w", s.terms.Driver, err))
}

// reopen takes back a settlement that was not carried out.
func (l *Loan[T]) reopen() {
	s := l.session
	s.mu.Lock()
	l.state = open
	s.endCopy(l)
	s.settling--
	over := s.err != nil
	if over { // End skipped this loan
		s.drop(l, gone)
	}
	s.wake()
	s.mu.Unlock()
	if over {
		s.giveBack([]*Loan[T]{l})
	}
	s.work.Done()
}

// finish ends a settlement.
func (l *Loan[T]) finish(done func(error), err error) {
	s := l.session
	s.mu.Lock()
	s.settling--
	l.again = l.again || err != nil
	s.endCopy(l)
	s.drop(l, gone)
	s.mu.Unlock()
	done(err)
	s.work.Done()
}

// cut caps a wait at the broker's limit, and warns once per session.
func (l *Loan[T]) cut(wait time.Duration) time.Duration {
	s := l.session
	longest := s.terms.Longest
	if s.terms.Wall {
		longest = min(longest, time.Until(l.Ends).Truncate(time.Second))
	}
	if s.terms.Longest == 0 || wait <= longest {
		return wait
	}
	s.cutOnce.Do(func() {
		s.Notify(broker.NoticeWarning, fmt.Sprintf("a delay of %v is cut to %v: %s", wait, longest, s.terms.Why))
	})
	return max(longest, 0)
}
