package sidecar

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// maxDeadConnections is more than a pool has. Each may fail once after a restart of the database.
const maxDeadConnections = 100

// checkHistory is what a program's own health check has shown.
type checkHistory struct {
	mu             sync.Mutex
	hasPassed      bool
	deadConnection bool
	lastError      error
	failingSince   time.Time // with errors that a restart may cure
	broken         string    // why the program needs a restart
}

// CheckHealth is a [Probe] that calls the program's own health check. If that keeps using a dead connection, the program
// is broken. It is no outage, or the message that has caused it would never spend an attempt.
func (p *Program) CheckHealth(ctx context.Context) error {
	err := p.checkLimiter.ask(ctx)
	for tries := 1; p.checkHistory.isDeadConnection(err) && tries < maxDeadConnections; tries++ {
		err = p.checkLimiter.ask(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return err
	}
	dead := p.checkHistory.isDeadConnection(err)
	if dead {
		err = nil
	}
	hangs := p.checkLimiter.hasCheckOpenFor(p.checkHistory.hangLimit())
	if why := p.checkHistory.add(err, dead, hangs); why != "" && p.cfg.AnswersEveryCall {
		p.reportBroken(why)
	}
	return err
}

// CheckError is the last error of the program's own health check, or nil if that has passed.
func (p *Program) CheckError() error {
	p.checkHistory.mu.Lock()
	defer p.checkHistory.mu.Unlock()
	return p.checkHistory.lastError
}

func (h *checkHistory) isDeadConnection(err error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return err != nil && h.hasPassed && deadConnectionError.MatchString(err.Error())
}

// hangLimit is how long a check may be open.
func (h *checkHistory) hangLimit() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hasPassed {
		return firstHungCheckAfter
	}
	return hungCheckAfter
}

// add returns a reason for a restart, if that is new.
func (h *checkHistory) add(err error, deadConnection, hangs bool) (why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastError = err
	h.deadConnection = deadConnection
	h.hasPassed = h.hasPassed || err == nil
	// A pool whose connections have leaked fails each check. After a useless restart, the check has never passed.
	restartMayCure := err != nil && h.hasPassed && !unreachableError.MatchString(err.Error())
	if !restartMayCure {
		h.failingSince = time.Time{}
	} else if h.failingSince.IsZero() {
		h.failingSince = time.Now()
	}
	switch {
	case hangs:
		why = "its health check has not ended for minutes"
	case restartMayCure && time.Since(h.failingSince) >= restartWithoutFactAfter:
		why = "its health check has failed for 30 minutes, and not for a failed connection"
	}
	before := h.broken
	h.broken = why
	if before != "" {
		return ""
	}
	return why
}

func (h *checkHistory) view() (broken string, deadConnection bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.broken, h.deadConnection
}

func (p *Program) runHealthCheck(ctx context.Context) error {
	id := rand.Text()
	answer := make(chan *programInput, 1)
	p.mu.Lock()
	p.checks[id] = answer
	p.mu.Unlock()
	defer p.endCheck(id, nil)
	p.send(map[string]string{"check": id})
	var givenUp <-chan time.Time
	if !p.cfg.AnswersEveryCall {
		givenUp = time.After(healthTimeout)
	}
	select {
	case resp := <-answer:
		if resp.Error != "" {
			return withText(errors.New("the health check has failed"), textfmt.WithoutCredentials(resp.Error))
		}
		return resp.parseErr
	case <-givenUp:
		return errCheckUnanswered
	case <-p.ended:
		return ErrProgramEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *Program) endCheck(id string, resp *programInput) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if answer := p.checks[id]; answer != nil {
		answer <- resp
		delete(p.checks, id)
	}
}
