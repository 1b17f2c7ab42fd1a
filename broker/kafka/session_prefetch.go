package kafka

import "github.com/holdfast-mq/holdfast/internal/driver/prefetch"

// The consumer adapts the prefetch to the speed of its handlers. A record reaches a handler only after a commit has
// counted its delivery.

var (
	_ prefetch.Adaptive = (*session)(nil)
	_ prefetch.Resizer  = (*session)(nil)
)

// Link implements [prefetch.Adaptive]: it says what the prefetch must cover to keep the handlers busy. Here they wait
// for commits, not for fetches. Handlers and commits take turns, so the ceiling is twice the usual one.
func (s *session) Link() prefetch.Link {
	return prefetch.Link{RoundTrip: s.commits.roundTrips.Average(), Ceiling: 2 * prefetch.Max}
}

// Resize implements [prefetch.Resizer]. base limits the prefetch while its records take prefetch.MaxBytes or more.
func (s *session) Resize(size, base int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.prefetch > 0 {
		s.prefetch = size
		s.basePrefetch = base
		s.commits.schedule()
	}
}

// freeSlots is how many more records may be claimed. The lock is held.
func (s *session) freeSlots() int {
	size := s.prefetch
	if s.prefetchBytes >= prefetch.MaxBytes {
		size = min(size, s.basePrefetch)
	}
	return max(size-s.prefetchUsed, 0)
}
