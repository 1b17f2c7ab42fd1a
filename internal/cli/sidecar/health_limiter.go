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

	// A pass after more than maxSlowCheck is the end of a hang, and says nothing about the time of the next check.
	maxSlowCheck = time.Minute

	// slowCheckWait is how long a caller waits for the real answer of a slow check. A consumer gives up after 10 s.
	slowCheckWait = 9 * time.Second

	// slowCheckMemory is how long a late pass makes the limiter patient.
	slowCheckMemory = 5 * time.Minute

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

	nextPass chan struct{} // closed when any open check passes

	// latePass is the check that has ended last, if it has passed after healthTimeout.
	latePass struct {
		at   time.Time
		took time.Duration
	}
}

type openCheck struct {
	began   time.Time
	abandon context.CancelFunc
	ended   chan struct{}
	err     error // set before ended is closed

	outdated bool // a later check has failed
}

// ask is a [Probe]. Callers that come together share a check. A slow service is no outage, so a late pass counts: for
// whoever asks just after it, and for the next checks while they take about as long. A failure counts at once.
func (l *checkLimiter) ask(ctx context.Context) error {
	if l.hasJustPassedLate() {
		return nil
	}
	asked := time.Now()
	c, nextPass := l.latest()
	for _, deadline := range []time.Time{c.began.Add(healthTimeout), asked.Add(slowCheckWait)} {
		select {
		case <-c.ended:
			return c.err
		case <-nextPass:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Until(deadline)):
		}
		if !l.isOnlySlow() {
			return errCheckUnanswered
		}
	}
	return nil
}

func (l *checkLimiter) hasJustPassedLate() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.latePass.at) < healthTimeout
}

// isOnlySlow reports whether no open check has taken twice as long as the last one, which has passed.
func (l *checkLimiter) isOnlySlow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.latePass.took > maxSlowCheck || time.Since(l.latePass.at) > slowCheckMemory {
		return false
	}
	return len(l.open) == 0 || time.Since(l.open[0].began) < 2*l.latePass.took
}

// latest begins a check if it may.
func (l *checkLimiter) latest() (_ *openCheck, nextPass <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nextPass == nil {
		l.nextPass = make(chan struct{})
	}
	if n := len(l.open); n > len(nextCheckAfter) || n > 0 && time.Since(l.open[n-1].began) < nextCheckAfter[n-1] {
		return l.open[n-1], l.nextPass
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &openCheck{began: time.Now(), abandon: cancel, ended: make(chan struct{})}
	l.open = append(l.open, c)
	go func() {
		defer cancel()
		l.end(c, l.run(ctx))
	}()
	return c, l.nextPass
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
	l.latePass.at = time.Time{}
	switch {
	case err != nil:
		for _, earlier := range l.open[:i] {
			earlier.outdated = true
		}
	case !c.outdated:
		first = 0
		l.notePass(c)
	}
	for _, earlier := range l.open[first:i] {
		earlier.abandon()
	}
	l.open = slices.Delete(l.open, first, i+1)
}

// notePass needs the lock.
func (l *checkLimiter) notePass(c *openCheck) {
	if took := time.Since(c.began); took >= healthTimeout {
		l.latePass.at = time.Now()
		l.latePass.took = took
	}
	close(l.nextPass)
	l.nextPass = make(chan struct{})
}

func (l *checkLimiter) hasCheckOpenFor(limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open) > 0 && time.Since(l.open[0].began) >= limit
}
