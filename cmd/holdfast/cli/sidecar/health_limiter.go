package sidecar

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A consumer asks for its service's health often, and each second during an outage. A check usually takes a connection
// from the service's database pool, so checks that hang would soon fill that pool. checkLimiter therefore limits the
// checks that are "open": begun, and not yet answered.
//
// It also tells a slow service from an outage, because a slow database must not stop the consumer. A check that passes
// after healthTimeout (a "late pass") still counts, and excuses later checks that are about as slow.

const (
	// healthTimeout is how long a check may take before it counts as failed, unless the service is known to be slow.
	healthTimeout = 5 * time.Second

	// maxSlowCheck is the longest late pass that excuses later checks. A longer one is the end of a hang, and says
	// nothing about how long the next check will take.
	maxSlowCheck = time.Minute

	// slowCheckWait is how long a caller waits for the answer of a service that is known to be slow. After that, a
	// check that is still excused counts as passed. The consumer itself would give up after 10 s.
	slowCheckWait = 9 * time.Second

	// slowCheckMemory is how long a late pass goes on excusing slow checks.
	slowCheckMemory = 5 * time.Minute

	// hungCheckAfter is how long a check may stay open before it counts as hung. A health URL's request is then
	// cancelled, and a [Program] needs a restart. The time is long enough to keep a program below twelve restarts an
	// hour while its database does not answer.
	hungCheckAfter = 5 * time.Minute

	// hungCheckAfterPass replaces hungCheckAfter for a program whose check has passed before. A database failover may
	// have left that process with connections that never answer, which a restart cures. A program that has no check
	// is restarted after about the same time, because its calls hang.
	hungCheckAfterPass = 2 * time.Minute
)

// nextCheckAfter says how old the newest open check must be before a second one begins, and then before a third. There
// is no fourth. A limit of one would let a single connection that never answers stop the consumer for minutes.
var nextCheckAfter = []time.Duration{healthTimeout, 2 * time.Minute}

var errCheckUnanswered = fmt.Errorf("the health check has not answered within %v", healthTimeout)

// checkLimiter runs the health checks of one service. Set run before the first call of check.
type checkLimiter struct {
	// run makes one check. It returns when the service has answered, or when its context ends.
	run Probe

	mu   sync.Mutex
	open []*openCheck // oldest first

	// nextPass is closed and replaced when an open check passes, unless that check is outdated.
	nextPass chan struct{}

	// latePass describes the check that ended last, if that was a late pass. Otherwise its field at is zero.
	latePass struct {
		at   time.Time
		took time.Duration
	}
}

type openCheck struct {
	began   time.Time
	abandon context.CancelFunc // ends the context of run
	ended   chan struct{}
	err     error // set before ended is closed

	outdated bool // a check that began later has failed, so a pass of this one no longer shows that the service works
}

// check is the [Probe]. Concurrent callers share an open check. A failure counts at once. Without an answer, check
// fails after healthTimeout, unless a late pass excuses the delay.
func (l *checkLimiter) check(ctx context.Context) error {
	if l.hasFreshLatePass() {
		return nil
	}
	asked := time.Now()
	c, nextPass := l.joinOrBeginCheck()
	usualDeadline := c.began.Add(healthTimeout)
	slowDeadline := asked.Add(slowCheckWait)
	// Wait until the usual deadline. If the service is known to be slow, wait on until the second.
	for _, deadline := range []time.Time{usualDeadline, slowDeadline} {
		select {
		case <-c.ended:
			return c.err
		case <-nextPass:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Until(deadline)):
		}
		if !l.isExcusedAsSlow() {
			return errCheckUnanswered
		}
	}
	return nil // there is no answer yet, but the service is only slow
}

// hasFreshLatePass reports whether a late pass has only just ended. The callers that waited for that check may have
// given up by then, so its result goes to the callers that come next.
func (l *checkLimiter) hasFreshLatePass() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.latePass.at) < healthTimeout
}

// isExcusedAsSlow reports whether a recent late pass excuses the open checks. The excuse ends when an open check has
// taken twice as long as that pass did.
func (l *checkLimiter) isExcusedAsSlow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.latePass.took > maxSlowCheck || time.Since(l.latePass.at) > slowCheckMemory {
		return false
	}
	return len(l.open) == 0 || time.Since(l.open[0].began) < 2*l.latePass.took
}

// joinOrBeginCheck begins a check if nextCheckAfter allows that. It returns the newest open check.
func (l *checkLimiter) joinOrBeginCheck() (_ *openCheck, nextPass <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nextPass == nil {
		l.nextPass = make(chan struct{})
	}
	if n := len(l.open); n > 0 {
		atLimit := n > len(nextCheckAfter)
		if atLimit || time.Since(l.open[n-1].began) < nextCheckAfter[n-1] {
			return l.open[n-1], l.nextPass
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &openCheck{began: time.Now(), abandon: cancel, ended: make(chan struct{})}
	l.open = append(l.open, c)
	go func() {
		defer cancel()
		err := l.run(ctx)
		l.end(c, err)
	}()
	return c, l.nextPass
}

// end records the result of c. A pass also abandons the checks that began before c, because the service evidently works
// without their connections.
func (l *checkLimiter) end(c *openCheck, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.err = err
	close(c.ended)
	i := slices.Index(l.open, c)
	if i < 0 { // it was abandoned
		return
	}
	firstToDrop := i            // the checks from here up to c leave l.open
	l.latePass.at = time.Time{} // notePassLocked sets it again if c is a late pass
	switch {
	case err != nil:
		for _, earlier := range l.open[:i] {
			earlier.outdated = true
		}
	case !c.outdated:
		firstToDrop = 0
		l.notePassLocked(c)
	}
	for _, earlier := range l.open[firstToDrop:i] {
		earlier.abandon()
	}
	l.open = slices.Delete(l.open, firstToDrop, i+1)
}

func (l *checkLimiter) notePassLocked(c *openCheck) {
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
