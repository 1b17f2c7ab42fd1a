package sidecar

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A worker that exceeds its timeout is killed. A [Program] is working on other messages too, so the sidecar asks it to
// cancel the one invocation (run of its handler). The program confirms that at once, and the invocation should end soon
// after. The program then sends a verdict.

// stuckAfter is how long a program may take to confirm a cancellation. After that it counts as stuck, and is ended.
const stuckAfter = 10 * time.Second

// confirmWaitAtStop is how long a stop waits for that confirmation, which says whether the handler has committed. The
// consumer gives a cancelled handler only a little longer.
const confirmWaitAtStop = 200 * time.Millisecond

// After its cancellation, an invocation gets the queue's timeout once more to end, within these bounds. If it still
// runs then, it counts as hung.
const (
	minHangsAfter = 15 * time.Second
	maxHangsAfter = time.Minute
)

// cancel asks the program to cancel an invocation, and waits for that to end. It gives up on one that hangs, and lets
// it run on: ending the program would interrupt all its other messages.
func (p *Program) cancel(ctx context.Context, inv *invocation, why error) {
	confirmed := make(chan struct{})
	p.mu.Lock()
	inv.cancelled = why
	inv.confirm = func() { close(confirmed) }
	p.cancels[inv.ids[0]] = inv // an invocation goes by the id of its first message
	p.sendLocked(fmt.Appendf(nil, `{"cancel":%q}`, inv.ids[0]))
	p.mu.Unlock()
	defer p.abandon(inv)
	if errors.Is(why, context.Canceled) { // the sidecar stops, and its grace period is over
		p.awaitConfirmation(inv, confirmed, confirmWaitAtStop)
		return
	}
	// The goroutine can outlive this function. It goes on waiting if ctx ends first. If the invocation hangs, it also
	// marks the program as needing a restart until the invocation ends.
	endedOrHung := make(chan struct{})
	go func() {
		hangs := p.awaitCancelled(inv, confirmed)
		close(endedOrHung)
		if hangs {
			inv.queue.liveness.watchHungCall(inv.answered)
		}
	}()
	select {
	case <-endedOrHung:
	case <-ctx.Done():
	}
	// After its own timeout, the consumer waits only a little longer for its handler. So give the invocation a short
	// time to end.
	if ctx.Err() != nil && errors.Is(cancelReason(ctx), errTimeout) {
		select {
		case <-endedOrHung:
		case <-time.After(exitWait):
		}
	}
}

// confirmCancel takes the program's confirmation. The call may never end, so the consumer learns of its commits now.
func (p *Program) confirmCancel(resp *programInput) {
	p.mu.Lock()
	defer p.mu.Unlock()
	inv := p.cancels[resp.Cancelled]
	if inv == nil {
		return
	}
	for i, id := range inv.ids {
		if c, isPending := p.pending[id]; isPending && i < len(resp.Inboxes) {
			c.reportInboxUse(resp.Inboxes[i])
		}
	}
	inv.stack = resp.Exception
	inv.confirm()
	delete(p.cancels, resp.Cancelled)
}

// awaitConfirmation reports whether the program has confirmed a cancellation in time, or need not do so any more.
func (p *Program) awaitConfirmation(inv *invocation, confirmed <-chan struct{}, within time.Duration) bool {
	select {
	case <-confirmed:
	case <-inv.answered:
	case <-p.ended:
	case <-time.After(within):
		return false
	}
	return true
}

// awaitCancelled first waits for the program to confirm the cancellation, and ends a program that does not. Then it
// waits for the invocation to end, and reports whether that hangs instead.
func (p *Program) awaitCancelled(inv *invocation, confirmed <-chan struct{}) (hangs bool) {
	if !p.awaitConfirmation(inv, confirmed, p.untilOtherQueuesTimeOut(inv)+stuckAfter) {
		p.End(ErrProgramStuck)
	}
	hangsAfter := min(max(inv.queue.cfg.Timeout, minHangsAfter), maxHangsAfter)
	select {
	case <-inv.answered:
	case <-p.ended:
	case <-time.After(hangsAfter):
		return true
	}
	return false
}

// untilOtherQueuesTimeOut returns the time until all running invocations of other queues have reached their timeouts.
// Until then, one of them may be blocking the program's event loop with legitimate work.
func (p *Program) untilOtherQueuesTimeOut(inv *invocation) (longest time.Duration) {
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
			c.giveResult(&workerResponse{}) // without a verdict, the cancellation decides the result
		}
	}
}
