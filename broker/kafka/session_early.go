package kafka

// A record that is held in place blocks its key, so the consumer has it run before its hold is over, to learn whether the
// service works again.

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ optional.HeldInPlace = (*session)(nil)

// EachHeld implements [optional.HeldInPlace]. It leaves out the records that wait in the consumer.
func (s *session) EachHeld(visit func(optional.Held) (runEarly bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil { // its partitions have gone to others
		return
	}
	now := time.Now()
	for _, p := range s.assigned.partitions {
		for e := range p.failedRecords() {
			isWaiting := e.deliveries == 0 || e.pagedAt != "" // otherwise it runs, and a call that hangs must not keep the others from their turn
			if !e.failure.isHeld || e.waitsInConsumer() || e.failure.staysOpen && !isWaiting {
				continue
			}
			isInHold := isWaiting && e.due.After(now)
			if visit(optional.Held{
				Since: e.heldSince, LastCall: e.failedAt, MayRunEarly: isInHold && e.failure.mayRunEarly && !e.isEarly, IsChosen: isInHold && e.isEarly,
			}) {
				e.isEarly = true
				s.commits.dueNow()
			}
		}
	}
}

// noteFailure records when e has last failed, after waitAfter.
func (e *entry) noteFailure(at time.Time) {
	e.failedAt, e.notedAt = at, at
	if !e.failure.isHeld {
		e.heldSince = time.Time{}
	} else if e.heldSince.IsZero() {
		e.heldSince = at
	}
}

// nextDue returns when the record runs again after the failure f. An early run that has spent no further hold goes on
// with the old one, which otherwise would never end.
func (d *delivery) nextDue(f *failure, delay time.Duration) time.Time {
	if !d.heldUntil.IsZero() && f.mayRunEarly && f.capture.Lap == d.failure.capture.Lap {
		return d.heldUntil
	}
	return time.Now().Add(delay)
}
