package sidecar

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	healthTimeout = 5 * time.Second

	// hungCheckAfter keeps a program below twelve restarts an hour, while its database does not answer.
	hungCheckAfter = 5 * time.Minute

	// firstHungCheckAfter is for a process whose check has passed before. A failover may have left it silent connections,
	// and without a check, its hung calls would end it as soon.
	firstHungCheckAfter = 2 * time.Minute
)

// nextCheckAfter is how old the newest of one or two open checks must be before another begins. No fourth does.
// Refused: a single one, because one silent connection would then stop the consumer for minutes.
var nextCheckAfter = []time.Duration{healthTimeout, 2 * time.Minute}

var errCheckUnanswered = fmt.Errorf("the health check has not answered within %v", healthTimeout)

// checkLimiter keeps unanswered health checks from filling the service's pool, in which each has a connection.
type checkLimiter struct {
	// run returns when the check has really ended, or when its context has.
	run Probe

	mu   sync.Mutex
	open []*openCheck // oldest first
}

type openCheck struct {
	began   time.Time
	abandon context.CancelFunc
	ended   chan struct{}
	err     error // set before ended is closed
}

// ask is a [Probe]. Callers that come together share a check.
func (l *checkLimiter) ask(ctx context.Context) error {
	c := l.latest()
	left := healthTimeout - time.Since(c.began)
	if left <= 0 {
		return errCheckUnanswered
	}
	select {
	case <-c.ended:
		return c.err
	case <-time.After(left):
		return errCheckUnanswered
	case <-ctx.Done():
		return ctx.Err()
	}
}

// latest begins a check if it may.
func (l *checkLimiter) latest() *openCheck {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.open); n > len(nextCheckAfter) || n > 0 && time.Since(l.open[n-1].began) < nextCheckAfter[n-1] {
		return l.open[n-1]
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &openCheck{began: time.Now(), abandon: cancel, ended: make(chan struct{})}
	l.open = append(l.open, c)
	go func() {
		defer cancel()
		l.end(c, l.run(ctx))
	}()
	return c
}

// end forgets the checks before one that has passed: the service works without their connections.
func (l *checkLimiter) end(c *openCheck, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.err = err
	close(c.ended)
	i := slices.Index(l.open, c)
	if i < 0 {
		return
	}
	first := i
	if err == nil {
		first = 0
	}
	for _, earlier := range l.open[first:i] {
		earlier.abandon()
	}
	l.open = slices.Delete(l.open, first, i+1)
}

func (l *checkLimiter) hasCheckOpenFor(limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open) > 0 && time.Since(l.open[0].began) >= limit
}
