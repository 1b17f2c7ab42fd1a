package lease

import (
	"maps"
	"slices"
	"time"
)

// A lease can end while a copy is being stored, because renewals share the link with a large body. The broker then delivers
// the original again, and running it would store a second copy. So a redelivery waits for the outcome of the copy, and is
// acknowledged if the copy exists.

// rememberedLeases is how many leases long a session expects the redelivery of a message that it has copied.
const rememberedLeases = 10

// scopedRef identifies a message within a session.
type scopedRef struct {
	scope int
	ref   string
}

func (l *Loan[T]) fullRef() scopedRef { return scopedRef{l.RefScope, l.Ref} }

// TooLate reports whether a settlement must not be sent any more. A message that has a copy may be acknowledged even after
// its lease: nothing is lost, whoever holds it by now.
func (l *Loan[T]) TooLate() bool { return l.Over() && !l.replaced() }

// replaced reports whether the message has a copy, and the session can recognize its redeliveries.
func (l *Loan[T]) replaced() bool { return l.copied && l.Ref != "" }

// beginCopy makes redeliveries of l wait.
func (s *Session[T]) beginCopy(l *Loan[T]) {
	if l.Ref == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copying[l.fullRef()] = l
}

// endCopy acknowledges the waiting redeliveries of l if it has a copy, and otherwise lets them run. They also run if the
// settlement failed, or the caller would never report a fate. The lock is held.
func (s *Session[T]) endCopy(l *Loan[T]) {
	if s.copying[l.fullRef()] == l {
		delete(s.copying, l.fullRef())
	}
	if l.replaced() && !l.again && (l.expired || l.over(time.Now())) {
		s.copied[l.fullRef()] = time.Now()
		s.ackCopied()
	}
}

// hasCopy reports whether l is a redelivery of a message that this session has copied. The lock is held.
func (s *Session[T]) hasCopy(l *Loan[T]) bool {
	_, ok := s.copied[l.fullRef()]
	return ok
}

// ackCopied acknowledges the unread messages that have a copy. The lock is held.
func (s *Session[T]) ackCopied() {
	if len(s.copied) == 0 {
		return
	}
	s.unread = slices.DeleteFunc(s.unread, func(l *Loan[T]) bool {
		if !s.hasCopy(l) {
			return false
		}
		l.state, l.copied = settling, true
		s.settling++
		s.work.Add(1)
		s.Go(func() { l.ack(func(error) {}) }) // if it fails, the message comes again
		return true
	})
}

// forgetCopies drops the records of messages that did not come again. The lock is held.
func (s *Session[T]) forgetCopies(now time.Time) {
	maps.DeleteFunc(s.copied, func(_ scopedRef, at time.Time) bool { return now.Sub(at) > rememberedLeases*s.terms.Lease })
}
