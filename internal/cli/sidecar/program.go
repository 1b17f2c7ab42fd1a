package sidecar

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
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
	ErrLineTooLong  = fmt.Errorf("the program wrote a line of more than %d MiB", inputfile.Line>>20)
)

// Program is a worker that has started the sidecar itself. It handles many messages of several queues at once, and cannot
// be replaced. docs/consume/workers.md has the protocol.
//
// If it dies, the handlers of the messages that it had never return. The sidecar must then exit without settling
// them, so that the broker counts a crash.
type Program struct {
	input  *bufio.Scanner
	output io.Writer

	// Set by Start.
	cfg       ProgramConfig
	startedAt time.Time
	sender    *programSender

	// isolation is shared by the running calls. A message near the crash limit has it alone.
	isolation sync.RWMutex

	checkLimiter checkLimiter
	checkHistory checkHistory

	hasUnsent chan struct{} // has room for one
	ended     chan struct{}
	endOnce   sync.Once

	mu      sync.Mutex
	unsent  []byte
	pending map[string]pendingCall        // by id
	cancels map[string]*programLine       // by id, until the program confirms
	checks  map[string]chan *programInput // by id, until the program answers
	err     error                         // why it has ended
}

// NewProgram also returns the program's first line, which has the settings.
func NewProgram(input io.Reader, output io.Writer) (p *Program, settings []byte, err error) {
	p = &Program{
		input: newLineScanner(input, int(inputfile.Line)), output: output,
		hasUnsent: make(chan struct{}, 1), ended: make(chan struct{}),
		pending: map[string]pendingCall{}, cancels: map[string]*programLine{}, checks: map[string]chan *programInput{},
	}
	p.checkLimiter.run = p.runHealthCheck
	if !p.input.Scan() {
		return nil, nil, fmt.Errorf("stdin has no line with settings (see docs/consume/workers.md): %w", cmp.Or(p.inputError(), io.EOF))
	}
	return p, []byte(p.input.Text()), nil
}

// ProgramConfig has what a [Program] needs to answer its lines.
type ProgramConfig struct {
	// AnswersEveryCall says that the program sends a verdict when a cancelled call ends, as in protocol 2.
	AnswersEveryCall bool

	Publisher *Publisher
	Replier   *Replier
	Stop      func()
	Health    func() ProgramHealth

	// ShowsFailure reports whether the sidecar's log prints a handler's stack trace for a person. It may be nil.
	ShowsFailure func(programHasLog bool) bool
}

// Start reads until the input ends. finish waits for the messages that are being published, and writes the last lines.
func (p *Program) Start(cfg ProgramConfig) (finish func()) {
	p.cfg = cfg
	p.startedAt = time.Now()
	p.sender = &programSender{publisher: cfg.Publisher, answer: p.send, latest: map[sendOrder]chan struct{}{}}
	ctx, cancel := context.WithCancel(context.Background())
	written := make(chan struct{})
	go p.read()
	go func() {
		defer close(written)
		p.write(ctx)
	}()
	return func() {
		p.sender.close()
		cancel()
		select {
		case <-written:
		case <-time.After(exitWait): // nobody reads
		}
	}
}

func (p *Program) read() {
	for p.input.Scan() {
		switch in := parseProgramInput(p.input.Bytes()); {
		case in.Stop:
			p.cfg.Stop()
		case in.Cancelled != "":
			p.confirmCancel(in)
		case in.Verdict != "":
			p.deliver(&in.workerResponse)
		case in.Send != "" && in.When != "":
			p.sender.beginReply(in, p.reply)
		case in.Send != "":
			p.sender.begin(in)
		case in.Health != "":
			p.send(healthLine{in.Health, p.cfg.Health()})
		case in.Checked != "":
			p.endCheck(in.Checked, in)
		case in.Mask != "":
			p.mask(&in.maskRequest)
		}
	}
	p.End(cmp.Or(p.inputError(), ErrProgramEnded))
}

func (p *Program) inputError() error {
	if errors.Is(p.input.Err(), bufio.ErrTooLong) {
		return ErrLineTooLong
	}
	return p.input.Err()
}

// write sends all waiting lines at once. Calls never wait for the pipe, so they time out even if nobody reads it.
func (p *Program) write(ctx context.Context) {
	for last := false; !last; {
		select {
		case <-p.hasUnsent:
		case <-ctx.Done():
			last = true
		}
		p.mu.Lock()
		lines := p.unsent
		p.unsent = nil
		p.mu.Unlock()
		if len(lines) > 0 {
			_, _ = p.output.Write(lines) // read notices its end, after the last verdicts
		}
	}
}

func (p *Program) send(line any) {
	text, _ := json.Marshal(line) // strings, numbers and bytes cannot fail
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sendLocked(text)
}

func (p *Program) sendLocked(line []byte) {
	p.unsent = append(append(p.unsent, line...), '\n')
	select {
	case p.hasUnsent <- struct{}{}:
	default:
	}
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
	unanswered := 0
	for _, c := range p.pending {
		if !c.line.abandoned {
			unanswered++
		}
	}
	return unanswered, p.err
}
