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
	// After its cancellation, an invocation gets the queue's timeout once more to end, within these bounds. If it still
	// runs then, it counts as hung.
	minHangsAfter = 15 * time.Second
	maxHangsAfter = time.Minute
)

// invocation is one run of a program's handler, with one message or a batch. It takes up one of its queue's slots until
// each message has a verdict. Program.mu guards its fields.
type invocation struct {
	queue    *ProgramQueue
	ids      []string // of its messages; the first also names the invocation
	deadline time.Time
	left     int           // how many messages have no verdict yet
	answered chan struct{} // closed when left reaches 0

	cancelled error            // why it was cancelled, or nil
	stack     *workerException // where the handler was at the cancellation, if the program has said so
	confirm   func()           // called when the program confirms the cancellation
	abandoned bool             // we wait for it no longer: its calls have their results, although it may still run
}

// pendingCall is a call that was sent to the program, and has no verdict yet.
type pendingCall struct {
	*call
	invocation *invocation
}

// roundTrip runs the calls in one invocation, and cancels that after the timeout. Each call gets a result, unless the
// program dies while it has the call. The caller has taken a slot of q, which is freed when the invocation ends.
func (p *Program) roundTrip(q *ProgramQueue, calls []*call, timeout time.Duration) {
	ctx := calls[0].ctx // the oldest call's context ends first
	if handlercall.IsNearCrashLimit(ctx) {
		p.isolation.Lock()
		defer p.isolation.Unlock()
	} else {
		p.isolation.RLock()
		defer p.isolation.RUnlock()
	}
	inv := p.sendCalls(q, calls, timeout)
	if inv == nil {
		<-q.slots
		for _, c := range calls {
			c.result <- callResult{}
		}
		return
	}
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case <-inv.answered:
	case <-p.ended:
	case <-late.C:
		p.cancel(ctx, inv, errTimeout)
	case <-ctx.Done():
		p.cancel(ctx, inv, cancelReason(ctx))
	}
}

// sendCalls makes the calls pending, and sends them as one line. It returns nil if the program or the calls' context
// has already ended.
func (p *Program) sendCalls(q *ProgramQueue, calls []*call, timeout time.Duration) *invocation {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || calls[0].ctx.Err() != nil {
		return nil
	}
	inv := &invocation{queue: q, deadline: time.Now().Add(timeout), left: len(calls), answered: make(chan struct{})}
	var requests [][]byte
	for _, c := range calls {
		c.shared = len(calls) > 1
		p.pending[c.id] = pendingCall{c, inv}
		inv.ids = append(inv.ids, c.id)
		requests = append(requests, c.request)
		c.request = nil // if c is sent again, it gets a new id
	}
	p.sendLocked(slices.Concat([]byte(`{"queue":`), q.name, []byte(`,"messages":[`), bytes.Join(requests, []byte(",")), []byte("]}")))
	return inv
}

func (p *Program) deliver(resp *workerResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finishLocked(resp.ID, resp)
}

// finishLocked ends the pending call with this id, if there is one. The last call of an invocation frees its slot.
func (p *Program) finishLocked(id string, resp *workerResponse) {
	c, isPending := p.pending[id]
	if !isPending {
		return
	}
	delete(p.pending, id)
	c.invocation.left--
	if c.invocation.left == 0 {
		<-c.invocation.queue.slots
		close(c.invocation.answered)
	}
	if !c.invocation.abandoned {
		c.giveResult(resp)
	}
}

// giveResult passes resp to the handler that waits for c. After a cancellation, the verdict done still counts, and any
// other is replaced by the reason for the cancellation.
func (c pendingCall) giveResult(resp *workerResponse) {
	stillRuns := c.invocation.abandoned && c.invocation.queue.program.cfg.AnswersEveryCall
	switch {
	case c.invocation.cancelled == nil, resp.Verdict == string(done):
		c.result <- callResult{response: resp}
	case c.shared && !stillRuns:
		// Any message of the batch may have been the slow one, so each runs again alone. That is impossible while the
		// batch still runs, because a message must not run twice at once.
		c.repeated = true
		c.result <- callResult{}
	default:
		err := fmt.Errorf("the handler was cancelled: %w", c.invocation.cancelled)
		if stillRuns && errors.Is(err, errTimeout) {
			err = handlercall.WithHint(err, handlercall.Hung)
		}
		c.result <- callResult{err: withOutput(err, resp.cancelledText(c.invocation.stack))}
	}
}

// cancel asks the program to cancel an invocation, and waits for that to end. It gives up on one that hangs, and lets
// it run on: ending the program would interrupt all its other messages.
func (p *Program) cancel(ctx context.Context, inv *invocation, why error) {
	confirmed := make(chan struct{})
	p.mu.Lock()
	inv.cancelled = why
	inv.confirm = func() { close(confirmed) }
	p.cancels[inv.ids[0]] = inv
	p.sendLocked(fmt.Appendf(nil, `{"cancel":%q}`, inv.ids[0]))
	p.mu.Unlock()
	defer p.abandon(inv)
	if errors.Is(why, context.Canceled) { // the sidecar stops, and its grace period is over
		return
	}
	// The wait has its own goroutine, because a hang must be noticed even if ctx ends first.
	waited := make(chan struct{})
	go func() {
		hangs := p.awaitCancelled(inv, confirmed)
		close(waited)
		if hangs && p.cfg.AnswersEveryCall {
			inv.queue.liveness.watchHungCall(inv.answered)
		}
	}()
	select {
	case <-waited:
	case <-ctx.Done():
	}
	// If the consumer's own timeout has ended ctx, the consumer waits only a little longer for its handler.
	if ctx.Err() != nil && errors.Is(cancelReason(ctx), errTimeout) {
		select {
		case <-waited:
		case <-time.After(exitWait):
		}
	}
}

// awaitCancelled first waits for the program to confirm the cancellation, and ends a program that does not. Then it
// waits for the invocation to end, and reports whether that hangs instead.
func (p *Program) awaitCancelled(inv *invocation, confirmed <-chan struct{}) (hangs bool) {
	select {
	case <-confirmed:
	case <-inv.answered:
	case <-p.ended:
	case <-time.After(p.untilOthersAreLate(inv) + stuckAfter):
		p.End(ErrProgramStuck)
	}
	hangsAfter := exitWait
	if p.cfg.AnswersEveryCall {
		hangsAfter = min(max(inv.queue.cfg.Timeout, minHangsAfter), maxHangsAfter)
	}
	select {
	case <-inv.answered:
	case <-p.ended:
	case <-time.After(hangsAfter):
		return true
	}
	return false
}

// untilOthersAreLate returns the time until all running invocations of other queues have reached their timeouts. Until
// then, one of them may be blocking the program's event loop with legitimate work.
func (p *Program) untilOthersAreLate(inv *invocation) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.pending {
		if c.invocation.queue != inv.queue {
			longest = max(longest, time.Until(c.invocation.deadline))
		}
	}
	return longest
}

// abandon stops waiting for a cancelled invocation, and gives a result to each of its calls that has no verdict. If the
// program has ended, they get none, so that their messages count a crash.
func (p *Program) abandon(inv *invocation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.cancels, inv.ids[0])
	if p.err != nil {
		return
	}
	inv.abandoned = true
	for _, id := range inv.ids {
		if c, isPending := p.pending[id]; isPending {
			c.giveResult(&workerResponse{})
		}
		if !p.cfg.AnswersEveryCall { // no verdict will come to free the slot
			p.finishLocked(id, nil)
		}
	}
}

func (p *Program) confirmCancel(resp *programInput) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if inv := p.cancels[resp.Cancelled]; inv != nil {
		inv.stack = resp.Exception
		inv.confirm()
		delete(p.cancels, resp.Cancelled)
	}
}

// earlierCall looks for an invocation that is still running with the message m, as after a timeout or a reconnect.
// ended is nil if there is none.
//
// Two messages with the same body and no id may be different messages. They count as the same only if the earlier call
// was cancelled.
func (p *Program) earlierCall(q *ProgramQueue, m *holdfast.Message) (ended <-chan struct{}, abandoned bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.pending {
		if c.invocation.queue == q && c.message.ID == m.ID && (m.ID != "" || c.invocation.cancelled != nil) && bytes.Equal(c.message.Body, m.Body) {
			return c.invocation.answered, c.invocation.abandoned
		}
	}
	return nil, false
}
