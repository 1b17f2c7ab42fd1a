package holdfast

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	firstWait = 100 * time.Millisecond
	longWait  = 30 * time.Second

	// awayWait limits the wait when the broker is unreachable or refuses a permission, or the queue is missing or in exclusive
	// use. Such a try costs little, and a consumer should be back within seconds once the problem is gone. Refused
	// credentials are not among them, because many failed logins can lock an account.
	awayWait = 3 * time.Second

	// flapWait is the minimum wait after two or more short sessions in a row. So a message that ends every session arrives
	// at most twice a second.
	flapWait = 500 * time.Millisecond

	// healthyAfter is how long a session must last to reset the backoff. steadyAfter applies instead if a failed settlement
	// ended the session.
	healthyAfter = 10 * time.Second
	steadyAfter  = 5 * time.Minute
)

// backoff doubles its ceiling from firstWait, with full jitter, so that a fleet does not reconnect all at once. It
// carries on across settlement failures.
//
// It counts failed opens and short sessions separately: a broker that restarts once more after a long outage is not
// flapping.
type backoff struct{ refused, short int }

// notOpened is the wait after a session could not be opened.
func (b *backoff) notOpened(err error) time.Duration {
	limit := longWait
	if errors.Is(err, broker.ErrUnreachable) || errors.Is(err, broker.ErrPermission) || queueAway(err) {
		limit = awayWait
	}
	b.refused++
	return rand.N(ceilingAfter(b.refused-1, firstWait, limit))
}

// ended is the wait after the end of a session, given how long it lasted.
func (b *backoff) ended(err error, lasted time.Duration) time.Duration {
	least, limit := healthyAfter, longWait
	switch {
	case errors.Is(err, broker.ErrUnknown):
		least = steadyAfter
	case queueAway(err):
		limit = awayWait
	}
	if lasted >= least {
		b.short = 0
	}
	b.refused = 0
	b.short++
	if lasted >= firstWait && least == healthyAfter { // it did some work, and need not wait for longer than that took
		for b.short > 1 && ceilingAfter(b.short-1, firstWait, longWait) > lasted {
			b.short--
		}
	}
	wait := rand.N(ceilingAfter(b.short-1, firstWait, limit))
	if b.short > 1 {
		wait = max(wait, flapWait)
	}
	return wait
}

func queueAway(err error) bool {
	return errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrDetached)
}

// ceilingAfter doubles first n times, up to limit.
func ceilingAfter(n int, first, limit time.Duration) time.Duration {
	for range n {
		if first >= limit/2 {
			return limit
		}
		first *= 2
	}
	return min(first, limit)
}
