package sidecar

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
)

// stuckAfter is how long a program may take to confirm that a call is cancelled.
const stuckAfter = 10 * time.Second

// The reasons for which a [Program] ends.
var (
	ErrProgramEnded = errors.New("the program has ended")
	ErrProgramStuck = errors.New("the program does not answer after a timeout: does a handler block its event loop?")
)

// Program is a worker that has started the sidecar itself. It handles many messages of several queues at once, and cannot
// be replaced. docs/worker.md has the protocol.
//
// If it dies, the handlers of the messages that it had never return. The sidecar must then exit without settling
// them, so that the broker counts a crash.
type Program struct {
	input  *bufio.Scanner
	output io.Writer

	cancelWait, stuckAfter time.Duration

	// isolation is shared by the running calls. A message near the crash limit has it alone.
	isolation sync.RWMutex

	hasUnsent chan struct{} // has room for one
	ended     chan struct{}
	endOnce   sync.Once

	mu      sync.Mutex
	unsent  []byte
	pending map[string]pendingCall   // by id
	cancels map[string]chan struct{} // by id; closed when the program confirms
	err     error                    // why it has ended
}

// NewProgram also returns the program's first line, which has the settings.
func NewProgram(input io.Reader, output io.Writer) (p *Program, settings []byte, err error) {
	p = &Program{
		input: bufio.NewScanner(input), output: output, cancelWait: exitWait, stuckAfter: stuckAfter,
		hasUnsent: make(chan struct{}, 1), ended: make(chan struct{}),
		pending: map[string]pendingCall{}, cancels: map[string]chan struct{}{},
	}
	p.input.Buffer(nil, int(inputfile.Line))
	if !p.input.Scan() {
		return nil, nil, fmt.Errorf("stdin has no line with settings (see docs/worker.md): %w", cmp.Or(p.input.Err(), io.EOF))
	}
	return p, []byte(p.input.Text()), nil
}

// Start reads until the input ends, and writes until ctx does. It calls stop if the program asks for that.
func (p *Program) Start(ctx context.Context, stop func()) {
	go p.read(stop)
	go p.write(ctx)
}

func (p *Program) read(stop func()) {
	for p.input.Scan() {
		switch resp := parseResponse(p.input.Bytes()); {
		case resp.Stop:
			stop()
		case resp.Cancelled != "":
			p.confirmCancel(resp.Cancelled)
		case resp.Verdict != "":
			p.deliver(&resp)
		}
	}
	p.End(cmp.Or(p.input.Err(), ErrProgramEnded))
}

// write sends all waiting lines at once. Calls never wait for the pipe, so they time out even if nobody reads it.
func (p *Program) write(ctx context.Context) {
	for {
		select {
		case <-p.hasUnsent:
		case <-ctx.Done():
			return
		}
		p.mu.Lock()
		lines := p.unsent
		p.unsent = nil
		p.mu.Unlock()
		_, _ = p.output.Write(lines) // read notices its end, after the last verdicts
	}
}

func (p *Program) sendLocked(line []byte) {
	p.unsent = append(append(p.unsent, line...), '\n')
	select {
	case p.hasUnsent <- struct{}{}:
	default:
	}
}

// ReportAttached tells the program that all its queues are being consumed.
func (p *Program) ReportAttached() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sendLocked([]byte(`{"attached":true}`))
}

// End records that the program will answer no more. The first reason counts.
func (p *Program) End(why error) {
	p.endOnce.Do(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.err = why
		close(p.ended)
	})
}

// Ended is closed by End.
func (p *Program) Ended() <-chan struct{} { return p.ended }

// Unanswered returns how many messages the program has, and why it has ended, if it has.
func (p *Program) Unanswered() (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.pending), p.err
}
