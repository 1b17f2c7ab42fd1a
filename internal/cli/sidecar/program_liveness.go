package sidecar

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// minProgramUptime keeps restarts below the rate at which systemd gives up on a service.
	minProgramUptime = 3 * time.Second

	// brokenCallInterval is how often a broken program that nobody restarts can show that it works.
	brokenCallInterval = 30 * time.Second

	hungCallReason = "a handler has not ended after its timeout"
)

// programLiveness knows whether one queue needs a restart of its program, and tells the program.
type programLiveness struct {
	program     *Program
	queue       string
	healthCheck Probe // may be nil

	mu         sync.Mutex
	evidence   restartEvidence
	hungCalls  int
	failing    string // why its answers count as broken, until the next success
	nextCallAt time.Time
}

// reason is empty while the program is live.
func (l *programLiveness) reason() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hungCalls > 0 {
		return hungCallReason
	}
	return l.failing
}

// waitBefore returns how long c should wait for a restart, so that it spends no attempt on a broken program.
func (l *programLiveness) waitBefore(c *call) time.Duration {
	l.mu.Lock()
	why := l.evidence.reasonBefore(c)
	if l.program.hasDeadConnection.Load() {
		why = "its health check uses a connection that is closed or aborted, and opens no new one"
	}
	wasFailing := l.failing != ""
	l.mu.Unlock()
	if !wasFailing {
		if why == "" {
			return 0
		}
		l.suspect(c.ctx, why)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := time.Until(l.nextCallAt)
	if wait <= 0 && l.failing != "" && why != "" { // a run of equal errors may only be bad messages, so it stops the queue just once
		l.nextCallAt = time.Now().Add(brokenCallInterval)
	}
	return wait
}

func (l *programLiveness) record(c *call, resp *workerResponse) {
	if !l.program.cfg.AnswersEveryCall { // it would not understand that it is broken
		return
	}
	l.mu.Lock()
	why := l.evidence.add(c, resp, time.Now())
	if !l.evidence.answers.lastFailed {
		l.failing = ""
		l.nextCallAt = time.Time{}
	}
	l.mu.Unlock()
	if why != "" {
		l.suspect(c.ctx, why)
	}
}

// suspect marks the program as broken, unless an outage explains its failures.
func (l *programLiveness) suspect(ctx context.Context, why string) {
	inOutage := l.hasOutage(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case inOutage:
		l.evidence.endRun()
	case l.failing == "" && l.evidence.answers.lastFailed:
		l.failing = why
		l.nextCallAt = time.Now().Add(brokenCallInterval)
		l.report()
	}
}

func (l *programLiveness) hasOutage(ctx context.Context) bool {
	return l.healthCheck != nil && l.healthCheck(ctx) != nil
}

// watchHungCall counts the program as broken until the call ends. It waits out an outage first, in which a new process would hang too.
func (l *programLiveness) watchHungCall(ended <-chan struct{}) {
	for l.hasOutage(context.Background()) {
		select {
		case <-ended:
			return
		case <-l.program.ended:
			return
		case <-time.After(minHangsAfter):
		}
	}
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
			l.program.send(map[string]string{"broken": fmt.Sprintf("%s: %s", l.queue, why)})
		}
	})
}
