package jetstream

import "github.com/holdfast-mq/holdfast/internal/driver/prefetch"

// grownPulls is how many requests share a grown prefetch.
const grownPulls = 5

var (
	_ prefetch.Adaptive = (*session)(nil)
	_ prefetch.Resizer  = (*session)(nil)
)

// Link implements [prefetch.Adaptive]. A session grows into half of what others leave of MaxAckPending. The messages of a
// dead process count there until their ack wait ends, and must not stop its successor.
func (s *session) Link() prefetch.Link {
	l := prefetch.Link{RoundTrip: s.roundTrips.Average(), Ceiling: prefetch.Max}
	if f := s.current.Load(); f.maxAckPending > 0 {
		l.Ceiling = min(l.Ceiling, (f.maxAckPending-f.pendingElsewhere)/2)
	}
	return l
}

// Resize implements [prefetch.Resizer].
func (s *session) Resize(size, base int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.prefetch > 0 {
		s.prefetch = size
		s.basePrefetch = base
		signal(s.slotsFreed)
	}
}

// maxOwnPending is the most unacknowledged messages that this session can have. It exceeds a prefetch that has just shrunk.
func (s *session) maxOwnPending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.prefetch, s.prefetchUsed+s.requested)
}

func (w *prefetchWindow) grown() bool { return w.prefetch > w.basePrefetch }

// limit is the prefetch, without its growth while bodies are large.
func (w *prefetchWindow) limit() int {
	if w.prefetchBytes >= prefetch.MaxBytes {
		return min(w.prefetch, w.basePrefetch)
	}
	return w.prefetch
}

// maxPullBytes bounds a request of a grown prefetch, whose messages may be larger than those before. Any one message fits.
// It is 0 for no bound. The lock is held.
func (s *session) maxPullBytes(batch int) int {
	if !s.grown() {
		return 0
	}
	n := max(prefetch.MaxBytes, 2*s.maxPayload)
	if batch*grownPulls < 2*s.prefetch {
		n = n / grownPulls * 3 // all pending requests together stay within three times the bound
	}
	if allowed := s.current.Load().maxBytes; allowed > 0 && allowed < n {
		return 0 // the server would refuse the request
	}
	return n
}
