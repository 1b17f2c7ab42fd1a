package outbox

import (
	"math/rand/v2"
	"time"
)

const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = 30 * time.Second

	// maxDatabaseBackoff is the longest wait before retrying the database. It is short because the results are ready and others wait
	// for them.
	maxDatabaseBackoff = time.Second
)

// backoff counts consecutive failures. Each wait is random, below a ceiling that doubles, so that relays do not retry
// together.
type backoff struct{ failures int }

func (b *backoff) next(first, limit time.Duration) time.Duration {
	wait := exponentialDelay(first, b.failures, limit)
	b.failures++
	return rand.N(wait) + 1
}

func (b *backoff) reset() { b.failures = 0 }

// exponentialDelay returns first, doubled n times and capped at limit.
func exponentialDelay(first time.Duration, n int, limit time.Duration) time.Duration {
	for range n {
		if first >= limit/2 {
			return limit
		}
		first *= 2
	}
	return min(first, limit)
}
