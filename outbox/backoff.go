package outbox

import (
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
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
	delay := wait.Backoff(b.failures, first, limit)
	b.failures++
	return rand.N(delay) + 1
}

func (b *backoff) reset() { b.failures = 0 }
