package plancmd

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// planWait bounds how long holdfast replay or edit waits for the plan that it has started. --wait=TIME sets a deadline
// for the whole wait. A bare --wait sets none, and the command follows the plan for as long as that makes progress. The
// subcommands of holdfast plan never set a deadline: their --wait=TIME is the longest time without progress.
type planWait struct {
	deadline time.Time             // zero if there is none
	onPoll   func(context.Context) // see [Action.WhileWaiting]; may be nil
}

// setDeadline sets the deadline if --wait has an explicit time, unless it is set already. limit is the value of --wait,
// and args is the command line.
func (w *planWait) setDeadline(limit time.Duration, args []string) {
	if limit > 0 && cmdutil.HasWaitTime(args) && !w.hasDeadline() {
		w.deadline = time.Now().Add(limit)
	}
}

func (w *planWait) hasDeadline() bool { return !w.deadline.IsZero() }

func (w *planWait) isOver() bool { return w.hasDeadline() && time.Now().After(w.deadline) }

// runOnPoll calls onPoll within the deadline, because onPoll asks a broker, which may be slow.
func (w *planWait) runOnPoll(ctx context.Context) {
	if w.onPoll == nil {
		return
	}
	if w.hasDeadline() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, w.deadline)
		defer cancel()
	}
	w.onPoll(ctx)
}
