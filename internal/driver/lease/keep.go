package lease

// A retry or a hold normally waits in the broker. If that would cost a message its position in its group, or its last delivery,
// the consumer may keep the delivery open instead, and the session goes on renewing its lease. A kept delivery stops
// counting against the prefetch, so that messages with other keys still flow.

import (
	"math"
	"time"
)

// maxOutsidePrefetch bounds the memory of kept deliveries. Further ones stay in the prefetch, and so stop the flow.
const maxOutsidePrefetch = 1000

// noGeneration is that of a delivery which counts against no prefetch.
const noGeneration = -1

// KeepableFor implements optional.KeepableDelivery. A delivery may wait for the first half of the time in which its
// lease can be renewed. The second half is left for the handler's next call.
func (d *Delivery[T]) KeepableFor() time.Duration {
	if d.RenewUntil.IsZero() {
		return math.MaxInt64
	}
	return time.Until(d.RenewUntil) - d.RenewUntil.Sub(d.FetchedAt)/2
}

// Keep implements optional.KeepableDelivery. The unread messages with the same key leave the prefetch too.
func (d *Delivery[T]) Keep() {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	d.kept = true
	s.leavePrefetch(d)
	for _, behind := range s.unread {
		if d.Key != "" && behind.Key == d.Key {
			s.leavePrefetch(behind)
		}
	}
	s.broadcast()
}

// Behind implements optional.KeepableDelivery.
func (d *Delivery[T]) Behind() (n int) {
	s := d.session
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.unread {
		if d.Key != "" && other.Key == d.Key {
			n++
		}
	}
	return n
}

// KeptFillPrefetch implements optional.Keeper. It first uses the room that has become free outside the prefetch.
func (s *Session[T]) KeptFillPrefetch() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.prefetch == 0 || s.prefetchUsed < s.prefetch {
		return false
	}
	onlyKept := true
	for d := range s.unsettled {
		if d.state == stateOpen && (d.kept || s.isBehindKept(d)) {
			s.leavePrefetch(d)
		} else if d.generation == s.generation {
			onlyKept = false
		}
	}
	if s.prefetchUsed < s.prefetch {
		s.broadcast()
		return false
	}
	return onlyKept
}

// isBehindKept reports whether d waits for a kept delivery of its key. The lock is held.
func (s *Session[T]) isBehindKept(d *Delivery[T]) bool {
	first := s.activeByKey[d.Key]
	return first != nil && first != d && first.kept && first.state == stateOpen
}

// leavePrefetch stops counting d against the prefetch. The lock is held.
func (s *Session[T]) leavePrefetch(d *Delivery[T]) {
	inPrefetch := d.state == stateOpen && d.generation == s.generation
	outside := len(s.unsettled) - s.prefetchUsed
	if inPrefetch && outside < maxOutsidePrefetch {
		d.generation = noGeneration
		s.prefetchUsed--
	}
}
