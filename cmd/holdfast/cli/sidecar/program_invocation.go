package sidecar

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// invocation is one run of a program's handler, with one message or a batch. A queue has as many "slots" as its
// concurrency, and an invocation takes up one until each of its messages has a verdict. Program.mu guards the fields.
type invocation struct {
	queue      *ProgramQueue
	ids        []string // of its messages; the first also names the invocation
	deadline   time.Time
	unanswered int           // how many messages have no verdict yet
	answered   chan struct{} // closed when unanswered reaches 0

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
	ctx := calls[0].ctx                    // the oldest call's context ends first
	if handlercall.IsNearCrashLimit(ctx) { // run alone, so that another crash blames no other message
		p.isolation.Lock()
		defer p.isolation.Unlock()
	} else {
		p.isolation.RLock()
		defer p.isolation.RUnlock()
	}
	inv := p.sendCalls(q, calls, timeout)
	if inv == nil {
		<-q.slots // frees the slot
		for _, c := range calls {
			c.result <- callResult{} // not sent; the handler sees that its context or the program has ended
		}
		return
	}
	timeoutTimer := time.NewTimer(timeout)
	defer timeoutTimer.Stop()
	select {
	case <-inv.answered:
	case <-p.ended:
	case <-timeoutTimer.C:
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
	inv := &invocation{queue: q, deadline: time.Now().Add(timeout), unanswered: len(calls), answered: make(chan struct{})}
	var requests [][]byte
	for _, c := range calls {
		c.shared = len(calls) > 1
		p.pending[c.id] = pendingCall{c, inv}
		inv.ids = append(inv.ids, c.id)
		requests = append(requests, c.request)
		c.request = nil // if c is sent again, it gets a new id
	}
	p.sendLocked(slices.Concat([]byte(`{"queue":`), q.nameAsJSON, []byte(`,"messages":[`), bytes.Join(requests, []byte(",")), []byte("]}")))
	return inv
}

// deliver ends the pending call that resp answers, if there is one. The last call of an invocation frees its slot.
func (p *Program) deliver(resp *workerResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, isPending := p.pending[resp.ID]
	if !isPending {
		return
	}
	delete(p.pending, resp.ID)
	c.invocation.unanswered--
	if c.invocation.unanswered == 0 {
		<-c.invocation.queue.slots
		close(c.invocation.answered)
	}
	if c.invocation.abandoned {
		c.invocation.queue.late.add(c.call, resp)
	} else {
		c.giveResult(resp)
	}
}

// giveResult passes resp to the handler that waits for c. After a cancellation, the verdict done still counts, and so
// may one with DespiteTimeout. Any other is replaced by the reason for the cancellation.
func (c pendingCall) giveResult(resp *workerResponse) {
	c.reportInboxUse(resp.Inbox)
	stillRuns := c.invocation.abandoned
	wasCancelled := c.invocation.cancelled != nil
	switch {
	case !wasCancelled, resp.Verdict == string(done), resp.DespiteTimeout && errors.Is(c.invocation.cancelled, errTimeout):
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

// findRunningCall looks for an invocation that is still running with the message m, as after a timeout or a reconnect.
// ended is nil if there is none.
//
// Two messages with the same body and no id may be different messages. They count as the same only if the earlier call
// was cancelled.
func (p *Program) findRunningCall(q *ProgramQueue, m *holdfast.Message) (ended <-chan struct{}, abandoned bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.pending {
		if c.invocation.queue != q || c.message.ID != m.ID {
			continue
		}
		mayBeSame := m.ID != "" || c.invocation.cancelled != nil
		if mayBeSame && bytes.Equal(c.message.Body, m.Body) {
			return c.invocation.answered, c.invocation.abandoned
		}
	}
	return nil, false
}
