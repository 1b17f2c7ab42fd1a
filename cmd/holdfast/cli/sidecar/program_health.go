package sidecar

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// A [Program] can offer a health check of its own, such as a query of its database. While that fails, the consumers
// pause. But some failures are the fault of the process and last until it is restarted: a connection that is dead and
// never replaced, a check that hangs, or a pool that has leaked its connections. checkHistory tells those from an
// outage, and the program then counts as "broken" (see program_liveness.go).

// maxDeadConnections is how often in a row a check must find a dead connection to prove that the program opens no new
// one. After a restart of the database, each connection of a healthy pool may fail once, so this is more than a pool
// has.
const maxDeadConnections = 100

// checkHistory is what a program's own health check has shown.
type checkHistory struct {
	mu             sync.Mutex
	hasPassed      bool      // at least once in this process
	deadConnection bool      // the last check kept finding a dead connection
	lastError      error     // the result of the last check
	failingSince   time.Time // since when the check has failed with errors that a restart may cure, or zero
	restartReason  string    // why the program needs a restart, or ""
}

// CheckHealth is a [Probe] that calls the program's own health check, and tells the program if the results show that it
// needs a restart.
func (p *Program) CheckHealth(ctx context.Context) error {
	err := p.checkLimiter.check(ctx)
	// Each check may use up one dead connection of a pool, so repeat it (see maxDeadConnections).
	for tries := 1; p.checkHistory.isDeadConnection(err) && tries < maxDeadConnections; tries++ {
		err = p.checkLimiter.check(ctx)
	}
	if err != nil && ctx.Err() != nil { // the caller has given up, so the error stays out of the history
		return err
	}
	foundDeadConnection := p.checkHistory.isDeadConnection(err)
	if foundDeadConnection {
		// Report no outage. Failures in an outage spend no attempt, so the message that has broken the connection would
		// be retried for ever. programLiveness asks for the restart instead.
		err = nil
	}
	hangs := p.checkLimiter.hasCheckOpenFor(p.checkHistory.hangLimit())
	newReason := p.checkHistory.add(err, foundDeadConnection, hangs)
	if newReason != "" {
		p.reportBroken(newReason)
	}
	return err
}

// CheckError is the last error of the program's own health check, or nil if that has passed.
func (p *Program) CheckError() error {
	p.checkHistory.mu.Lock()
	defer p.checkHistory.mu.Unlock()
	return p.checkHistory.lastError
}

// isDeadConnection reports whether err says that a connection which once worked is closed or aborted.
func (h *checkHistory) isDeadConnection(err error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return err != nil && h.hasPassed && deadConnectionError.MatchString(err.Error())
}

// hangLimit returns how long a check may stay unanswered before the program needs a restart.
func (h *checkHistory) hangLimit() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hasPassed {
		return hungCheckAfterPass
	}
	return hungCheckAfter
}

// add records the result of a check. If the program now needs a restart and did not before, add returns the reason.
func (h *checkHistory) add(err error, deadConnection, hangs bool) (why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastError = err
	h.deadConnection = deadConnection
	h.hasPassed = h.hasPassed || err == nil
	// A restart cures a pool whose connections have leaked, but not a server that cannot be reached. If a restart does
	// not help, the new process never passes its check, so hasPassed prevents a second restart.
	restartMayCure := err != nil && h.hasPassed && !unreachableError.MatchString(err.Error())
	if !restartMayCure {
		h.failingSince = time.Time{}
	} else if h.failingSince.IsZero() {
		h.failingSince = time.Now()
	}
	switch {
	case hangs:
		why = "its health check has not ended for minutes"
	case restartMayCure && time.Since(h.failingSince) >= restartIfFailingFor:
		why = "its health check has failed for 30 minutes, and not for a failed connection"
	}
	wasBroken := h.restartReason != ""
	h.restartReason = why
	if wasBroken {
		return ""
	}
	return why
}

func (h *checkHistory) state() (restartReason string, deadConnection bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.restartReason, h.deadConnection
}

// runHealthCheck asks the program to run its check once, and waits for the answer.
func (p *Program) runHealthCheck(ctx context.Context) error {
	id := rand.Text()
	answer := make(chan *programInput, 1)
	p.mu.Lock()
	p.checks[id] = answer
	p.mu.Unlock()
	defer p.endCheck(id, nil) // forgets the check if no answer has come
	p.send(map[string]string{"check": id})
	select {
	case resp := <-answer:
		if resp.Error != "" {
			return withOutput(errors.New("the health check has failed"), textfmt.WithoutCredentials(resp.Error))
		}
		return resp.parseErr // an answer that is partly unreadable is no pass
	case <-p.ended:
		return ErrProgramEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

// endCheck passes resp to the check with this id, if that is still open, and forgets the check.
func (p *Program) endCheck(id string, resp *programInput) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if answer := p.checks[id]; answer != nil {
		answer <- resp
		delete(p.checks, id)
	}
}
