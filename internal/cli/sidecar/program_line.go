package sidecar

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// programLine is one call of a program's handler, with a message or a batch. The program's lock guards it.
type programLine struct {
	ids       []string
	left      int           // how many have no verdict
	answered  chan struct{} // closed when none is left
	cancelled error         // why
}

type pendingCall struct {
	*call
	line *programLine
}

// roundTrip gives each call its result, unless the program dies on it. queue is a JSON string.
func (p *Program) roundTrip(queue []byte, calls []*call, timeout time.Duration) {
	ctx := calls[0].ctx // the oldest ends first
	if handlercall.IsNearCrashLimit(ctx) {
		p.isolation.Lock()
		defer p.isolation.Unlock()
	} else {
		p.isolation.RLock()
		defer p.isolation.RUnlock()
	}
	line := p.sendCalls(queue, calls)
	if line == nil {
		for _, c := range calls {
			c.result <- callResult{}
		}
		return
	}
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case <-line.answered:
	case <-p.ended:
	case <-late.C:
		p.cancel(line, errTimeout)
	case <-ctx.Done():
		p.cancel(line, cancelReason(ctx))
	}
}

// sendCalls returns nil if it is too late for that.
func (p *Program) sendCalls(queue []byte, calls []*call) *programLine {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || calls[0].ctx.Err() != nil {
		return nil
	}
	line := &programLine{left: len(calls), answered: make(chan struct{})}
	var requests [][]byte
	for _, c := range calls {
		c.shared = len(calls) > 1
		p.pending[c.id] = pendingCall{c, line}
		line.ids = append(line.ids, c.id)
		requests = append(requests, c.request)
		c.request = nil // another line gets another id
	}
	p.sendLocked(slices.Concat([]byte(`{"queue":`), queue, []byte(`,"messages":[`), bytes.Join(requests, []byte(",")), []byte("]}")))
	return line
}

func (p *Program) deliver(resp *workerResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finishLocked(resp.ID, resp)
}

// finishLocked takes a nil resp for a cancelled call that has no verdict. After a cancellation, only a success counts.
func (p *Program) finishLocked(id string, resp *workerResponse) {
	c, waits := p.pending[id]
	if !waits {
		return
	}
	delete(p.pending, id)
	switch {
	case c.line.cancelled == nil, resp != nil && resp.Verdict == string(done):
		c.result <- callResult{response: resp}
	case c.shared:
		c.repeated = true
		c.result <- callResult{}
	default:
		c.result <- callResult{err: fmt.Errorf("the handler was cancelled: %w", c.line.cancelled)}
	}
	c.line.left--
	if c.line.left == 0 {
		close(c.line.answered)
	}
}

// cancel leaves behind a handler that goes on, as the library does. Ending the program would interrupt all the others.
func (p *Program) cancel(line *programLine, why error) {
	confirmed := make(chan struct{})
	p.mu.Lock()
	line.cancelled = why
	p.cancels[line.ids[0]] = confirmed
	p.sendLocked(fmt.Appendf(nil, `{"cancel":%q}`, line.ids[0]))
	p.mu.Unlock()

	if !errors.Is(why, context.Canceled) { // a stop has no time left
		p.awaitCancelled(line, confirmed)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.cancels, line.ids[0])
	if p.err != nil {
		return
	}
	for _, id := range line.ids {
		p.finishLocked(id, nil)
	}
}

func (p *Program) awaitCancelled(line *programLine, confirmed <-chan struct{}) {
	select {
	case <-confirmed:
	case <-line.answered:
	case <-p.ended:
	case <-time.After(p.stuckAfter):
		p.End(ErrProgramStuck)
	}
	select {
	case <-line.answered:
	case <-p.ended:
	case <-time.After(p.cancelWait):
	}
}

func (p *Program) confirmCancel(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if confirmed := p.cancels[id]; confirmed != nil {
		close(confirmed)
		delete(p.cancels, id)
	}
}
