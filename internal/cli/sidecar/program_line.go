package sidecar

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// A cancelled call gets its timeout once more to end, within these bounds. After that, it hangs.
const (
	minHangsAfter = 15 * time.Second
	maxHangsAfter = time.Minute
)

// programLine is one call of a program's handler, with a message or a batch. It has a slot of its queue until it ends.
// The program's lock guards it.
type programLine struct {
	queue    *ProgramQueue
	ids      []string
	deadline time.Time
	left     int           // how many have no verdict
	answered chan struct{} // closed when none is left

	cancelled error            // why
	stack     *workerException // where the handler was then
	confirm   func()           // takes the program's answer to the cancellation
	abandoned bool             // its messages have their results, although it goes on
}

type pendingCall struct {
	*call
	line *programLine
}

// roundTrip gives each call its result, unless the program dies on it. The caller has taken a slot of q.
func (p *Program) roundTrip(q *ProgramQueue, calls []*call, timeout time.Duration) {
	ctx := calls[0].ctx // the oldest ends first
	if handlercall.IsNearCrashLimit(ctx) {
		p.isolation.Lock()
		defer p.isolation.Unlock()
	} else {
		p.isolation.RLock()
		defer p.isolation.RUnlock()
	}
	line := p.sendCalls(q, calls, timeout)
	if line == nil {
		<-q.slots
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
		p.cancel(ctx, line, errTimeout)
	case <-ctx.Done():
		p.cancel(ctx, line, cancelReason(ctx))
	}
}

// sendCalls returns nil if it is too late for that.
func (p *Program) sendCalls(q *ProgramQueue, calls []*call, timeout time.Duration) *programLine {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || calls[0].ctx.Err() != nil {
		return nil
	}
	line := &programLine{queue: q, deadline: time.Now().Add(timeout), left: len(calls), answered: make(chan struct{})}
	var requests [][]byte
	for _, c := range calls {
		c.shared = len(calls) > 1
		p.pending[c.id] = pendingCall{c, line}
		line.ids = append(line.ids, c.id)
		requests = append(requests, c.request)
		c.request = nil // another line gets another id
	}
	p.sendLocked(slices.Concat([]byte(`{"queue":`), q.name, []byte(`,"messages":[`), bytes.Join(requests, []byte(",")), []byte("]}")))
	return line
}

func (p *Program) deliver(resp *workerResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finishLocked(resp.ID, resp)
}

func (p *Program) finishLocked(id string, resp *workerResponse) {
	c, waits := p.pending[id]
	if !waits {
		return
	}
	delete(p.pending, id)
	c.line.left--
	if c.line.left == 0 {
		<-c.line.queue.slots
		close(c.line.answered)
	}
	if !c.line.abandoned {
		c.giveResult(resp)
	}
}

// giveResult lets only a success count after a cancellation. The messages of a batch run again alone, unless it hangs.
func (c pendingCall) giveResult(resp *workerResponse) {
	stillRuns := c.line.abandoned && c.line.queue.program.cfg.AnswersEveryCall
	switch {
	case c.line.cancelled == nil, resp.Verdict == string(done):
		c.result <- callResult{response: resp}
	case c.shared && !stillRuns:
		c.repeated = true
		c.result <- callResult{}
	default:
		err := fmt.Errorf("the handler was cancelled: %w", c.line.cancelled)
		if stillRuns && errors.Is(err, errTimeout) {
			err = handlercall.WithHint(err, handlercall.Hung)
		}
		c.result <- callResult{err: withText(err, resp.cancelledText(c.line.stack))}
	}
}

// cancel waits for the call to end, and abandons one that hangs. Ending the program would interrupt all the others.
func (p *Program) cancel(ctx context.Context, line *programLine, why error) {
	confirmed := make(chan struct{})
	p.mu.Lock()
	line.cancelled = why
	line.confirm = func() { close(confirmed) }
	p.cancels[line.ids[0]] = line
	p.sendLocked(fmt.Appendf(nil, `{"cancel":%q}`, line.ids[0]))
	p.mu.Unlock()
	defer p.abandon(line)
	if errors.Is(why, context.Canceled) { // a stop has no time left
		return
	}
	waited := make(chan struct{})
	go func() {
		hangs := p.awaitCancelled(line, confirmed)
		close(waited)
		if hangs && p.cfg.AnswersEveryCall {
			line.queue.liveness.watchHungCall(line.answered)
		}
	}()
	select {
	case <-waited:
	case <-ctx.Done():
	}
	if ctx.Err() != nil && errors.Is(cancelReason(ctx), errTimeout) { // the consumer waits only a little longer
		select {
		case <-waited:
		case <-time.After(exitWait):
		}
	}
}

func (p *Program) awaitCancelled(line *programLine, confirmed <-chan struct{}) (hangs bool) {
	select {
	case <-confirmed:
	case <-line.answered:
	case <-p.ended:
	case <-time.After(p.untilOthersAreLate(line) + stuckAfter):
		p.End(ErrProgramStuck)
	}
	patience := exitWait
	if p.cfg.AnswersEveryCall {
		patience = min(max(line.queue.cfg.Timeout, minHangsAfter), maxHangsAfter)
	}
	select {
	case <-line.answered:
	case <-p.ended:
	case <-time.After(patience):
		return true
	}
	return false
}

// untilOthersAreLate is how long a running call of another queue may still block the program.
func (p *Program) untilOthersAreLate(line *programLine) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.pending {
		if c.line.queue != line.queue {
			longest = max(longest, time.Until(c.line.deadline))
		}
	}
	return longest
}

// abandon fails the messages of a cancelled call that have no verdict.
func (p *Program) abandon(line *programLine) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.cancels, line.ids[0])
	if p.err != nil {
		return
	}
	line.abandoned = true
	for _, id := range line.ids {
		if c, waits := p.pending[id]; waits {
			c.giveResult(&workerResponse{})
		}
		if !p.cfg.AnswersEveryCall { // nothing would ever free the slot
			p.finishLocked(id, nil)
		}
	}
}

func (p *Program) confirmCancel(resp *programInput) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if line := p.cancels[resp.Cancelled]; line != nil {
		line.stack = resp.Exception
		line.confirm()
		delete(p.cancels, resp.Cancelled)
	}
}

// earlierCall finds a call that still runs with m, and returns nil if there is none. Without an id, equal messages may be
// different ones, so only a cancelled call counts.
func (p *Program) earlierCall(q *ProgramQueue, m *holdfast.Message) (ended <-chan struct{}, abandoned bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.pending {
		if c.line.queue == q && c.message.ID == m.ID && (m.ID != "" || c.line.cancelled != nil) && bytes.Equal(c.message.Body, m.Body) {
			return c.line.answered, c.line.abandoned
		}
	}
	return nil, false
}
