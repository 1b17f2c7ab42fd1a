package sidecar

import (
	"cmp"
	"context"
	"sync"
	"time"
)

const (
	// minProgramUptime keeps restarts below the rate at which systemd gives up on a service.
	minProgramUptime = 3 * time.Second

	// brokenCallInterval is how often a broken program that nobody restarts can show that it works.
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
	hungCalls int

	// These last until the next success.
	deadPart   string // a pool or a connection, as a reason
	failsLong  bool
	nextCallAt time.Time
}

// reason is empty while the program is live. A long failure is a guess, which a health check outranks.
func (l *programLiveness) reason() string {
	checkReason, _ := l.program.checkHistory.view()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.hungCalls > 0:
		return hungCallReason
	case l.failsLong && l.healthCheck == nil:
		return cmp.Or(l.deadPart, longFailureReason)
	}
	return cmp.Or(l.deadPart, checkReason)
}

// waitBefore returns how long c should wait for a restart, so that it spends no attempt on a broken program.
func (l *programLiveness) waitBefore(c *call) time.Duration {
	why, known := l.findDeadPart(c)
	if !known && (why == "" || l.outageExplains(c.ctx)) {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deadPart == "" && why != "" && l.evidence.answers.lastFailed {
		l.deadPart = why
		l.nextCallAt = time.Now().Add(brokenCallInterval)
		l.report()
	}
	wait := time.Until(l.nextCallAt)
	if wait <= 0 && l.deadPart != "" && why != "" {
		l.nextCallAt = time.Now().Add(brokenCallInterval)
	}
	return wait
}

// findDeadPart returns a reason or "". known says that one was reported before.
func (l *programLiveness) findDeadPart(c *call) (why string, known bool) {
	_, deadConnection := l.program.checkHistory.view()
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

func (l *programLiveness) record(c *call, resp *workerResponse) {
	if !l.program.cfg.AnswersEveryCall { // it would not understand that it is broken
		return
	}
	l.mu.Lock()
	overdue := l.evidence.add(c, resp, time.Now()) && !l.failsLong
	if !l.evidence.answers.lastFailed {
		l.deadPart = ""
		l.failsLong = false
		l.nextCallAt = time.Time{}
	}
	l.mu.Unlock()
	if !overdue || l.outageExplains(c.ctx) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.failsLong && l.evidence.answers.lastFailed {
		l.failsLong = true
		l.program.reportBroken(l.queue + ": " + longFailureReason) // only a program without other work exits by itself
	}
}

// outageExplains asks the health check, and forgets the failures if that fails too.
func (l *programLiveness) outageExplains(ctx context.Context) bool {
	if l.healthCheck == nil || l.healthCheck(ctx) == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.evidence.endRun()
	return true
}

// watchHungCall counts the program as broken until the call ends. An outage is no excuse: the check may fail only
// because hung calls have all connections, and a new process makes no call until its check passes.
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
	if l.hungCalls == 0 {
		l.report()
	}
	l.hungCalls += change
}

func (l *programLiveness) report() {
	time.AfterFunc(minProgramUptime-time.Since(l.program.startedAt), func() {
		if why := l.reason(); why != "" {
			l.program.reportBroken(l.queue + ": " + why)
		}
	})
}
