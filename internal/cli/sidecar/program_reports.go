package sidecar

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// ProgramHealth is the answer to a program that asks for its health.
type ProgramHealth struct {
	Live   bool   `json:"live"`
	Ready  bool   `json:"ready"`
	Reason string `json:"reason,omitempty"`
}

type healthLine struct {
	ID string `json:"health"`
	ProgramHealth
}

// ReportStarted tells the program that its settings are valid.
func (p *Program) ReportStarted() { p.send(map[string]bool{"started": true}) }

// ReportAttached tells the program that all its queues are being consumed.
func (p *Program) ReportAttached() { p.send(map[string]bool{"attached": true}) }

// ReportAway tells the program not to wait for ReportAttached.
func (p *Program) ReportAway(why error) { p.send(map[string]string{"away": textOf(why)}) }

// ReportParked tells the program that the broker has confirmed a parked copy.
func (q *ProgramQueue) ReportParked(m *holdfast.Message, reason holdfast.Reason, err error) {
	q.program.send(map[string]any{"parked": map[string]any{
		"queue": q.cfg.Name, "message": newWorkerRequest(rand.Text(), m), "reason": reason, "error": textOf(err),
	}})
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return textfmt.WithoutPasswords(err.Error())
}

// maxDeadConnections is more than a pool has. Each may fail once after a restart of the database.
const maxDeadConnections = 100

// CheckHealth is a [Probe] that calls the program's own health check. If that keeps using a dead connection, the program
// is broken. It is no outage, or the message that has caused it would never spend an attempt.
func (p *Program) CheckHealth(ctx context.Context) error {
	for range maxDeadConnections {
		err := p.askHealthCheck(ctx)
		if err == nil {
			p.wasHealthy.Store(true)
		}
		if err == nil || !p.wasHealthy.Load() || !deadConnectionError.MatchString(err.Error()) {
			p.hasDeadConnection.Store(false)
			return err
		}
	}
	p.hasDeadConnection.Store(true)
	return nil
}

func (p *Program) askHealthCheck(ctx context.Context) error {
	id := rand.Text()
	answer := make(chan *programInput, 1)
	p.mu.Lock()
	p.checks[id] = answer
	p.mu.Unlock()
	defer p.endCheck(id, nil)
	p.send(map[string]string{"check": id})
	select {
	case resp := <-answer:
		if resp.Error != "" {
			return withText(errors.New("the health check has failed"), textfmt.WithoutPasswords(resp.Error))
		}
		return resp.parseErr
	case <-time.After(healthTimeout):
		return fmt.Errorf("the health check has not answered within %v", healthTimeout)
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
