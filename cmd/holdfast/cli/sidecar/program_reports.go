package sidecar

import (
	"crypto/rand"
	"encoding/json"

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

// ReportAway tells the program that the broker cannot be reached for now, so that its start need not wait for
// ReportAttached.
func (p *Program) ReportAway(why error) {
	p.send(map[string]string{"away": textWithoutCredentials(why)})
}

// reportBroken tells the program that a restart could cure it.
func (p *Program) reportBroken(why string) { p.send(map[string]string{"broken": why}) }

// ReportParked tells the program that m was parked: the broker has confirmed its copy in the queue for failed messages.
func (q *ProgramQueue) ReportParked(m *holdfast.Message, reason holdfast.Reason, err error) {
	line, _ := json.Marshal(map[string]any{"parked": map[string]any{ // as in send, that cannot fail
		"queue": q.cfg.Name, "message": newWorkerRequest(rand.Text(), m), "reason": reason, "error": textWithoutCredentials(err),
	}})
	p := q.program
	p.mu.Lock()
	defer p.mu.Unlock()
	p.parked++
	p.sendLocked(line)
}

func (p *Program) unwrittenParked() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.parked
}

func textWithoutCredentials(err error) string {
	if err == nil {
		return ""
	}
	return textfmt.WithoutCredentials(err.Error())
}
