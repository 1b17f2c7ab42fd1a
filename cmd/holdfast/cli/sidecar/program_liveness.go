package sidecar

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// The sidecar cannot replace a [Program], which is its parent. If a restart could cure the program, it counts as
// "broken": the sidecar's liveness probe fails, and the program is told, so that it can exit. A queue finds its program
// broken if:
//
//   - a cancelled call does not end (watchHungCall);
//   - a part of the process is dead for good, such as its thread pool (waitBefore);
//   - new messages have failed with one error for a long time (record).
//
// program_restart.go weighs the handler's errors for this, and program_health.go adds the results of the health check.

const (
	// minProgramUptime delays the report to a program that has just started. That keeps restarts below the rate at
	// which systemd gives up on a service.
	minProgramUptime = 3 * time.Second

	// brokenCallInterval is how often a program with a dead part still gets a message. If nobody restarts the program,
	// that lets it show that it works again.
	brokenCallInterval = 30 * time.Second

	hungCallReason    = "a handler has not ended after its timeout"
	longFailureReason = "new messages have failed with the same error for 30 minutes"
)

// programLiveness knows whether one queue needs a restart of its program, and tells the program.
type programLiveness struct {
	program     *Program
	queue       string
	healthCheck Probe // may be nil

	mu        sync.Mutex
	evidence  restartEvidence
	hungCalls int // cancelled invocations that have not ended in time, and still run

	// The next success resets these.
	deadPart         string    // says which pool or connection is dead, or is empty
	hasFailedTooLong bool      // see longFailureReason
	nextCallAt       time.Time // while deadPart is set, calls wait until then
}

// reason returns why the program needs a restart, or "". A long run of failures is weak evidence, so it counts here
// only for a queue that has no health check.
func (l *programLiveness) reason() string {
	checkReason, _ := l.program.checkHistory.state()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.hungCalls > 0:
		return hungCallReason
	case l.hasFailedTooLong && l.healthCheck == nil:
		return cmp.Or(l.deadPart, longFailureReason)
	}
	return cmp.Or(l.deadPart, checkReason)
}

// waitBefore returns how long c should wait before it is sent, so that it spends no attempt on a program with a dead
// part. A result of zero or less lets it go. waitBefore also records and reports a dead part when it first finds one.
func (l *programLiveness) waitBefore(c *call) time.Duration {
	why, wasReported := l.findDeadPart(c)
	looksDead := why != ""
	if !wasReported {
		if !looksDead {
			return 0
		}
		// Before the first report, rule out that an outage has caused the failures.
		if excused := l.excuseIfOutage(c.ctx); excused {
			return 0
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	isNewlyDead := looksDead && l.deadPart == "" && l.evidence.answers.lastFailed
	if isNewlyDead {
		l.deadPart = why
		l.nextCallAt = time.Now().Add(brokenCallInterval)
		l.report()
	}
	wait := time.Until(l.nextCallAt)
	isStillDead := looksDead && l.deadPart != ""
	if wait <= 0 && isStillDead { // c goes through to test the program, and the next call waits again
		l.nextCallAt = time.Now().Add(brokenCallInterval)
	}
	return wait
}

// findDeadPart says which part of the program looks dead now, or returns "". wasReported says that a dead part was
// reported since the last success.
func (l *programLiveness) findDeadPart(c *call) (why string, wasReported bool) {
	_, deadConnection := l.program.checkHistory.state()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case deadConnection:
		why = "its health check uses a connection that is closed or aborted, and opens no new one"
	case l.evidence.hasBrokenPoolFor(c):
		why = "its pool of processes or threads is broken"
	}
	return why, l.deadPart != ""
}

// record takes note of the verdict for c, and tells the program if its failures have lasted too long.
func (l *programLiveness) record(c *call, resp *workerResponse) {
	l.mu.Lock()
	overdue := l.evidence.add(c, resp, time.Now())
	newlyOverdue := overdue && !l.hasFailedTooLong
	if succeeded := !l.evidence.answers.lastFailed; succeeded {
		l.deadPart = ""
		l.hasFailedTooLong = false
		l.nextCallAt = time.Time{}
	}
	l.mu.Unlock()
	if !newlyOverdue {
		return
	}
	if excused := l.excuseIfOutage(c.ctx); excused {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasFailedTooLong && l.evidence.answers.lastFailed { // other verdicts may have come during the health check
		l.hasFailedTooLong = true
		// Tell the program even if it has a health check, and so stays live (see reason). A program that only consumes
		// then exits. One that also does other work, such as serving HTTP, goes on.
		l.program.reportBroken(l.queue + ": " + longFailureReason)
	}
}

// excuseIfOutage runs the health check. If that fails, an outage explains the recent failures, so it forgets them and
// returns true.
func (l *programLiveness) excuseIfOutage(ctx context.Context) bool {
	if l.healthCheck == nil || l.healthCheck(ctx) == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.evidence.forgetFailures()
	return true
}

// watchHungCall counts the program as broken until the call ends. A failing health check is no excuse here: the hung
// calls may have taken all connections, and so be the reason why the check fails. A useless restart costs little, since
// a new process makes no call until its check passes.
func (l *programLiveness) watchHungCall(ended <-chan struct{}) {
	l.addHungCalls(+1)
	select {
	case <-ended:
		l.addHungCalls(-1)
	case <-l.program.ended:
	}
}

func (l *programLiveness) addHungCalls(change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hungCalls == 0 { // change is +1; the report reads the count later, once l.mu is free
		l.report()
	}
	l.hungCalls += change
}

// report tells the program in the background why it is broken, unless it has recovered by then. The caller may hold
// l.mu.
func (l *programLiveness) report() {
	delay := minProgramUptime - time.Since(l.program.startedAt) // negative, and so none, for an older program
	time.AfterFunc(delay, func() {
		if why := l.reason(); why != "" {
			l.program.reportBroken(l.queue + ": " + why)
		}
	})
}
