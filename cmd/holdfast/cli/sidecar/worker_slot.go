package sidecar

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// workerSlot is one position in the pool, in which one worker process runs after another. It has the state that passes
// from each to the next.
type workerSlot struct {
	// unstable is set if a worker said that it was ready, and then failed before it had read a message. The next
	// workers count as ready only after Workers.minUptime. Otherwise the consumer would resume at each start, and pause
	// again. Each such pause can send the waiting messages back to the broker, and the consumer gives up on a message
	// if that happens too often.
	unstable bool

	// carriedOver is a call that a worker read while it was exiting on purpose, and did not answer. The next worker of
	// this slot gets it as its first message, and a failure there counts. It does not go back to the pool, because any
	// other worker may be exiting too.
	carriedOver *call

	budget replacementBudget
}

// supervise runs one worker after another in one slot, until ctx ends. It backs off while they fail to start.
func (w *Workers) supervise(ctx context.Context) {
	slot := new(workerSlot)
	var wait time.Duration
	for {
		err := w.run(ctx, slot)
		if err == nil && ctx.Err() == nil {
			wait = 0
			slot.unstable = false
			continue
		}
		for _, c := range slot.takeCarriedOver() {
			c.finish(callResult{}) // this slot has no worker for it; an empty result makes Handle queue it again
		}
		if ctx.Err() != nil {
			return
		}
		wait = min(max(2*wait, minRestartDelay), maxRestartDelay)
		w.updateReadiness(0, err)
		w.cfg.Logger.Warn("holdfast: a worker could not start", "error", err, "wait", wait)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// run starts a worker, and gives it messages until it ends or must be replaced. It returns an error if the worker never
// got to work.
func (w *Workers) run(ctx context.Context, slot *workerSlot) error {
	p, err := startProcess(w.cfg, w.env)
	if err != nil {
		return err
	}
	defer p.stop()
	if err := p.awaitReady(ctx, w.cfg.StartTimeout); err != nil {
		return err
	}
	if slot.unstable {
		select {
		case <-time.After(w.minUptime):
		case <-p.exited:
			slot.unstable = !p.exitedCleanly
			return p.err
		case <-ctx.Done():
			return nil
		}
	}
	w.updateReadiness(+1, nil)
	defer w.updateReadiness(-1, nil)
	slot.budget.workerIsReady(time.Now())
	worked := w.serve(ctx, p, slot)
	switch {
	case ctx.Err() != nil:
		return nil
	case !slot.budget.replacedAt.IsZero(): // serve has returned because beginReplacementIfDue wants a new worker
		p.log.Warn("holdfast: a worker's last messages have failed; another takes its place, in case one of them has broken it")
		return nil
	case p.reportedOutage.Load():
		p.log.Warn("holdfast: a worker has reported an outage; another takes its place once it is ready")
		return nil
	case errors.Is(p.err, context.Canceled): // the sidecar stops; a timeout would be errTimeout
		p.log.Warn("holdfast: a busy worker was killed, because the grace period is over")
		return nil
	case !worked:
		slot.unstable = !p.exitedCleanly
		return p.err
	}
	p.log.Warn("holdfast: a worker has ended; another takes its place", "error", p.err)
	return nil
}

// serve gives p one message or batch after another, until p or ctx ends, or p must be replaced. It reports whether p
// has worked: it has read a message, or has stayed alive for minUptime without getting one.
func (w *Workers) serve(ctx context.Context, p *process, slot *workerSlot) (worked bool) {
	began := time.Now()
	for {
		calls := slot.takeCarriedOver()
		if calls == nil {
			calls = w.calls.Next(ctx, p.exited)
		}
		if calls == nil {
			return worked || time.Since(began) >= w.minUptime
		}
		if calls[0].repeated && batching.MustGiveBack(calls[0].ctx) {
			// This message is from a failed batch, and would now run alone. But MustGiveBack says that every call hangs
			// at present, so the consumer returns the message to the broker instead.
			calls[0].result <- callResult{err: handlercall.ErrNotStarted}
			continue
		}
		replacing := slot.beginReplacementIfDue(p, calls)
		if replacing {
			for _, c := range calls {
				c.result <- callResult{} // their handlers queue them again
			}
			return true
		}
		sent := time.Now()
		unanswered, wasRead := p.roundTrip(calls, w.cfg.Batch > 0, w.cfg.Timeout)
		for _, c := range unanswered {
			toBlame := false
			if wasRead {
				toBlame = len(calls) == 1 && c.isToBlame(sent) // in a larger batch, any message may be the cause
				c.repeated = true
			}
			slot.settleUnanswered(c, p, toBlame, worked)
		}
		worked = worked || wasRead
		if len(unanswered) > 0 || p.reportedOutage.Load() {
			return worked
		}
	}
}

// isToBlame reports whether c should fail because its worker has given no verdict. sent is when the worker got c. There
// are two excuses: the sidecar stops, or c has timed out after spending most of its time waiting for a free worker.
func (c *call) isToBlame(sent time.Time) bool {
	if c.ctx.Err() == nil {
		return true
	}
	waited := sent.Sub(c.arrived)
	return errors.Is(cancelReason(c.ctx), errTimeout) && time.Since(sent) > waited
}

// settleUnanswered decides about a call that the dead worker p has left without a verdict. worked says that p had read
// an earlier message.
func (slot *workerSlot) settleUnanswered(c *call, p *process, toBlame, worked bool) {
	switch {
	case !toBlame:
		c.finish(callResult{}) // its handler queues it again
	case worked && p.exitedCleanly:
		// A worker may exit after any verdict. It may have read c by accident: Node reads ahead even while it exits.
		slot.carryOver(c)
	default:
		c.finish(callResult{err: p.err})
	}
}

// finish stops watching the context of c, and hands the result to the Handle that waits for it.
func (c *call) finish(result callResult) {
	c.unwatch()
	c.result <- result
}

// carryOver keeps c for the next worker. If the context of c ends first, c goes back to its handler.
func (slot *workerSlot) carryOver(c *call) {
	c.unwatch()
	slot.carriedOver = c
	c.unwatch = context.AfterFunc(c.ctx, func() { c.result <- callResult{} })
}

// takeCarriedOver returns the call that was carried over, as a batch of one. It returns nil if no such call still
// waits.
func (slot *workerSlot) takeCarriedOver() []*call {
	c := slot.carriedOver
	slot.carriedOver = nil
	if c == nil {
		return nil
	}
	if stillWaits := c.unwatch(); !stillWaits {
		return nil
	}
	return []*call{c}
}
