package holdfast

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	initialBackoff = 100 * time.Millisecond
	maxBackoff     = 30 * time.Second

	// maxUnavailableBackoff limits the wait when the broker is unreachable or refuses a permission, or the queue is missing or in exclusive
	// use. Such a try costs little, and a consumer should be back within seconds once the problem is gone. Refused
	// credentials are not among them, because many failed logins can lock an account.
	maxUnavailableBackoff = 3 * time.Second

	// minFlappingBackoff is the minimum wait after two or more short sessions in a row. So a message that ends every session arrives
	// at most twice a second.
	minFlappingBackoff = 500 * time.Millisecond

	// healthyAfter is how long a session must last to reset the backoff. steadyAfter applies instead if a failed settlement
	// ended the session.
	healthyAfter = 10 * time.Second
	steadyAfter  = 5 * time.Minute
)

// reconnectBackoff doubles its ceiling from initialBackoff, with full jitter, so that a fleet does not reconnect all at once. It
// carries on across settlement failures.
//
// It counts failed opens and short sessions separately: a broker that restarts once more after a long outage is not
// flapping.
type reconnectBackoff struct{ failedOpens, shortSessions int }

// afterFailedOpen is the wait after a session could not be opened.
func (b *reconnectBackoff) afterFailedOpen(err error) time.Duration {
	limit := maxBackoff
	if errors.Is(err, broker.ErrUnreachable) || errors.Is(err, broker.ErrPermission) || queueUnavailable(err) {
		limit = maxUnavailableBackoff
	}
	b.failedOpens++
	return rand.N(backoffCeiling(b.failedOpens-1, initialBackoff, limit))
}

// afterSession is the wait after the end of a session, given how long it lasted.
func (b *reconnectBackoff) afterSession(err error, lasted time.Duration) time.Duration {
	least, limit := healthyAfter, maxBackoff
	switch {
	case errors.Is(err, broker.ErrUnknown):
		least = steadyAfter
	case queueUnavailable(err):
		limit = maxUnavailableBackoff
	}
	if lasted >= least {
		b.shortSessions = 0
	}
	b.failedOpens = 0
	b.shortSessions++
	if lasted >= initialBackoff && least == healthyAfter { // it did some work, and need not wait for longer than that took
		for b.shortSessions > 1 && backoffCeiling(b.shortSessions-1, initialBackoff, maxBackoff) > lasted {
			b.shortSessions--
		}
	}
	wait := rand.N(backoffCeiling(b.shortSessions-1, initialBackoff, limit))
	if b.shortSessions > 1 {
		wait = max(wait, minFlappingBackoff)
	}
	return wait
}

func queueUnavailable(err error) bool {
	return errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrDetached)
}

// backoffCeiling doubles first n times, up to limit.
func backoffCeiling(n int, first, limit time.Duration) time.Duration {
	for range n {
		if first >= limit/2 {
			return limit
		}
		first *= 2
	}
	return min(first, limit)
}
