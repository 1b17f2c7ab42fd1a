package jetstream

// Over a slow network, handlers would wait for messages. Package prefetch then grows a session's prefetch beyond its
// base size. This section gives it the measurements, and bounds the memory that a grown prefetch can take.

import "github.com/holdfast-mq/holdfast/internal/driver/prefetch"

// grownPulls is how many pull requests share a grown prefetch.
const grownPulls = 5

var (
	_ prefetch.Adaptive = (*session)(nil)
	_ prefetch.Resizer  = (*session)(nil)
)

// Link reports the round trip and the largest useful prefetch, and implements [prefetch.Adaptive]. A session grows into
// only half of what other sessions leave of MaxAckPending: if the process dies, its messages count against that limit
// until their ack wait ends, and the process that replaces it needs room.
func (s *session) Link() prefetch.Link {
	link := prefetch.Link{RoundTrip: s.roundTrips.Average(), Ceiling: prefetch.Max}
	if settings := s.current.Load(); settings.maxAckPending > 0 {
		link.Ceiling = min(link.Ceiling, (settings.maxAckPending-settings.pendingElsewhere)/2)
	}
	return link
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

// limit returns the prefetch that applies now: no more than the base size while the unsettled bodies are large.
func (w *prefetchWindow) limit() int {
	if w.prefetchBytes >= prefetch.MaxBytes {
		return min(w.prefetch, w.basePrefetch)
	}
	return w.prefetch
}

// maxPullBytes returns the max_bytes for a pull of batch messages, or 0 for no bound. Only a grown prefetch has a
// bound, since its messages may be larger than those before. Any one message fits. The lock is held.
func (s *session) maxPullBytes(batch int) int {
	if !s.grown() {
		return 0
	}
	bound := max(prefetch.MaxBytes, 2*s.maxPayload)
	// A share is a fifth of the prefetch. Five requests for less than two shares can be pending at once, so each gets
	// three fifths of the bound. That still exceeds the largest message, and keeps their sum at three times the bound.
	if batch*grownPulls < 2*s.prefetch {
		bound = bound / grownPulls * 3
	}
	if allowed := s.current.Load().maxBytes; allowed > 0 && allowed < bound {
		return 0 // the server would refuse the request
	}
	return bound
}
