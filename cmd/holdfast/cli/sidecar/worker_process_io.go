package sidecar

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// This file has the exchange with one worker process. roundTrip writes a line and waits, while readStdout passes each
// verdict to its call. The worker's other output is logged.

// roundTrip sends the calls in one line, as an array if batch is set, and waits for their verdicts. After the timeout
// it kills the worker. It returns the calls without a verdict, and if there are any, the worker is dead. wasRead says
// whether the worker has read any part of the line.
func (p *process) roundTrip(calls []*call, batch bool, timeout time.Duration) (unanswered []*call, wasRead bool) {
	line := joinLine(p.registerCalls(calls), batch)
	killReason := errTimeout
	if loweredTimeout := handlercall.BatchTimeout(calls[0].ctx, timeout); batch && loweredTimeout < timeout {
		// The broker's own timeout leaves less time for a batch.
		timeout = loweredTimeout
		killReason = errLoweredTimeout
	}
	killTimer := time.AfterFunc(timeout, func() { p.kill(killReason) })
	written, _ := p.lines.Write(line) // fails only if it is dead
	select {
	case <-p.answered:
	case <-p.exited:
	}
	if inTime := killTimer.Stop(); !inTime {
		// The timer has fired, perhaps just after the last verdict. The next line must not go to this worker.
		<-p.exited
	}
	p.mu.Lock()
	for _, c := range p.pending {
		unanswered = append(unanswered, c)
	}
	p.mu.Unlock()
	if len(unanswered) == 0 {
		return nil, true
	}
	unread, _ := io.Copy(io.Discard, p.stdinReadEnd) // what the dead worker has left in its stdin
	return unanswered, unread < int64(written)
}

// registerCalls makes the calls pending and returns their requests.
func (p *process) registerCalls(calls []*call) (requests [][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answered = make(chan struct{})
	p.output = excerpt{}
	for _, c := range calls {
		c.encode()
		c.shared = len(calls) > 1
		// The worker must not work on after the message has gone back to the broker.
		c.unwatch = context.AfterFunc(c.ctx, func() { p.kill(cancelReason(c.ctx)) })
		p.pending[c.id] = c
		requests = append(requests, c.request)
		c.request = nil // if c is sent again, it gets a new id
	}
	return requests
}

// readStdout takes the worker's verdicts and its "ready", and logs all other output.
func (p *process) readStdout(r io.Reader) {
	lines := newLineScanner(r, maxLine)
	ready := false
	for lines.Scan() {
		outputBefore, resp := splitResponse(lines.Bytes())
		if resp.Ready && !ready {
			ready = true
			close(p.ready)
		} else {
			delivered := p.deliver(&resp)
			if !delivered { // the whole line is ordinary output
				p.logOutput("stdout", lines.Bytes())
				continue
			}
		}
		if len(outputBefore) > 0 {
			p.logOutput("stdout", outputBefore)
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		p.kill(errLongLine)
		return
	}
	// Without stdout the worker can give no verdict. But usually it is exiting, and its own exit code says more.
	time.AfterFunc(exitWait, func() { p.kill(errClosed) })
}

// deliver gives a verdict to the call with its id. It returns false if resp is no verdict, or if no such call is
// pending.
func (p *process) deliver(resp *workerResponse) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.pending[resp.ID]
	if c == nil || resp.Verdict == "" {
		return false
	}
	if resp.reportsOutage() {
		p.reportedOutage.Store(true)
	}
	p.answers.add(c, resp)
	c.finish(callResult{response: resp})
	delete(p.pending, resp.ID)
	if len(p.pending) == 0 {
		close(p.answered)
	}
	return true
}

func (p *process) readStderr(r io.Reader) {
	lines := bufio.NewReaderSize(r, maxLoggedBytes)
	for {
		line, isPartial, err := lines.ReadLine()
		switch {
		case err != nil:
			return
		case isPartial && p.rawOutput != nil: // a part of a long line, to which logOutput would add a line break
			_, _ = p.rawOutput.Write(line) // a log that fails must not stop the work
			p.keepOutput(string(line))
		default:
			p.logOutput("stderr", line)
		}
	}
}

// logOutput logs a line that is not a verdict, and keeps it for the error if the worker dies.
func (p *process) logOutput(stream string, line []byte) {
	text := broker.CutText(string(line), maxLoggedBytes)
	if p.rawOutput == nil {
		p.log.Info("holdfast: worker", stream, textfmt.WithoutCredentials(text))
	} else {
		_, _ = fmt.Fprintf(p.rawOutput, "%s\n", line)
	}
	p.keepOutput(text + "\n")
}

func (p *process) keepOutput(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, _ = p.output.Write([]byte(text))
}
