package outbox

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// breakerThreshold is how many consecutive retries a destination may refuse before the relay pauses them.
	breakerThreshold = 50

	minBreakerPause = 250 * time.Millisecond
	maxBreakerPause = 5 * time.Second
)

// breaker paces the retries of rows that a destination has refused, for example because no queue is bound to the exchange
// yet. It allows one row after the first wait, and more after each further one: rows that would pass by now may be behind
// many others. New rows bypass the breaker. The zero value lets everything pass. now is on the relay's clock.
type breaker struct {
	refusals int           // consecutive, while the breaker is closed
	trips    int           // consecutive; 0 while the breaker is closed
	retryAt  time.Duration // when it is tried again
}

// limit returns how many rows may be retried now, up to maxRows.
func (b *breaker) limit(now time.Duration, maxRows int) int {
	switch {
	case b.trips == 0:
		return maxRows
	case now < b.retryAt:
		return 0
	default:
		return min(1<<min(b.trips-1, 16), maxRows)
	}
}

// recordSuccess records that a retried row was published, and reports whether that closed the breaker.
func (b *breaker) recordSuccess() bool {
	was := b.trips > 0
	*b = breaker{}
	return was
}

// recordRefusal records that a row was refused again. If that opens the breaker, it returns how long retries pause.
func (b *breaker) recordRefusal(now time.Duration) (delay time.Duration, opened bool) {
	if now < b.retryAt { // it was in flight when the others were refused
		return 0, false
	}
	b.refusals++
	if b.trips == 0 && b.refusals < breakerThreshold {
		return 0, false
	}
	delay = wait.Backoff(b.trips, minBreakerPause, maxBreakerPause)
	b.trips++
	b.retryAt = now + delay
	return delay, true
}
