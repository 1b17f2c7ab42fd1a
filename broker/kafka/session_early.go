package kafka

// A record that is held in place blocks its key, so the consumer has it run before its hold is over, to learn whether the
// service works again.

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ optional.HeldInPlace = (*session)(nil)

// RunOneEarly implements [optional.HeldInPlace].
func (s *session) RunOneEarly() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var oldest *entry
	for _, e := range s.heldInPlace() {
		if e.isEarly {
			return
		}
		if oldest == nil || e.notedAt.Before(oldest.notedAt) {
			oldest = e
		}
	}
	if oldest != nil {
		oldest.isEarly = true
		s.commits.dueNow()
	}
}

// RunAllEarly implements [optional.HeldInPlace].
func (s *session) RunAllEarly() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.heldInPlace() {
		e.isEarly = true
		s.commits.dueNow()
	}
}

// heldInPlace returns the records whose hold is under way, and may be cut short. The lock is held.
func (s *session) heldInPlace() (held []*entry) {
	now := time.Now()
	for _, p := range s.assigned.partitions {
		for e := range p.failedRecords() {
			isWaiting := e.deliveries == 0 || e.pagedAt != "" // otherwise it runs, and a call that hangs must not keep the others from their turn
			if e.failure.mayRunEarly && e.due.After(now) && isWaiting && !e.waitsInConsumer() {
				held = append(held, e)
			}
		}
	}
	return held
}

// nextDue returns when the record runs again after the failure f. An early run that has spent no further hold goes on
// with the old one, which otherwise would never end.
func (d *delivery) nextDue(f *failure, delay time.Duration) time.Time {
	if !d.heldUntil.IsZero() && f.mayRunEarly && f.capture.Lap == d.failure.capture.Lap {
		return d.heldUntil
	}
	return time.Now().Add(delay)
}
