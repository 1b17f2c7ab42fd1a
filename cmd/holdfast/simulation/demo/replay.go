package demo

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// The last part of the demo replays the orders that the service's bug has parked in the failure store. A replay is a
// stored job, called a plan. A plan begins with a trial: it sends one order, waits for the consumer's report on it (a
// receipt), and stops by itself if the order fails again.

const (
	// actor is the author of the demo's plans. It sets them apart from those of a person who has tried the commands.
	actor = "holdfast demo"

	// exhaustedOrders selects the orders that have used up their attempts, and so leaves out the malformed ones.
	exhaustedOrders failures.Filter = "reason:exhausted"

	// receiptTimeout is how long the demo waits for a receipt, which may be lost.
	receiptTimeout = stallTimeout / 2
)

// auditAct returns who acts and why, for the store's audit log.
func auditAct(why string) failures.Act { return failures.Act{By: actor, Why: why} }

// fixAndReplay replays the orders that the bug has parked: first too early, to show a plan that stops by itself, and
// then after the fix.
func (d *Demo) fixAndReplay(ctx context.Context) error {
	groups, err := d.cfg.Store.Groups.List(ctx, "", 1) // no filter, and only the largest group
	if err != nil {
		return err
	}
	if err := d.announceAndWait(ctx, parkedText(groups)); err != nil {
		return err
	}
	if !d.service.isFixed() {
		if err := d.replayTooEarly(ctx); err != nil {
			return err
		}
		if err := d.service.fix(); err != nil {
			return err
		}
	}
	// Continue the stopped plan. The order that failed its trial was parked again as a new message, which that plan does
	// not contain, so a second plan follows.
	for {
		plan, found, err := d.nextPlan(ctx, "parked again before the fix")
		if err != nil || !found {
			return err
		}
		d.announce(replayText(plan))
		if _, err := d.runPlan(ctx, plan.ID, "the bug is fixed"); err != nil {
			return err
		}
		if err := d.awaitIdle(ctx); err != nil {
			return err
		}
	}
}

// replayTooEarly runs a plan while the bug is still there.
func (d *Demo) replayTooEarly(ctx context.Context) error {
	plan, found, err := d.nextPlan(ctx, "the exchange rate should be there by now")
	if err != nil || !found {
		return err
	}
	if plan.Stage != failures.Stopped { // an earlier run may have got that far
		if err := d.announceAndWait(ctx, trialText(plan)); err != nil {
			return err
		}
		if plan, err = d.runPlan(ctx, plan.ID, ""); err != nil {
			return err
		}
	}
	if err := d.announceAndWait(ctx, tooEarlyText(plan)); err != nil {
		return err
	}
	return d.awaitIdle(ctx) // otherwise the fix would race with the retries of the trial's order
}

// nextPlan returns the demo's unfinished plan, or makes a new one for the exhausted orders. found is false if there is
// nothing to replay.
func (d *Demo) nextPlan(ctx context.Context, why string) (plan failures.Plan, found bool, err error) {
	status, err := d.cfg.Store.Status(ctx)
	if err != nil {
		return plan, false, err
	}
	for _, open := range status.Plans {
		if open.Author == actor && !open.Stage.Final() {
			return open, true, nil
		}
	}
	plan, err = d.cfg.Store.Plans.New(ctx, failures.Request{Kind: failures.Replay, Filter: exhaustedOrders, Patience: receiptTimeout}, auditAct(why))
	if errors.Is(err, failures.ErrNotFound) {
		return plan, false, nil
	}
	return plan, plan.Stage == failures.Ready, err
}

// runPlan starts a plan, and returns it when it has ended or stopped and its receipts have arrived.
func (d *Demo) runPlan(ctx context.Context, id int64, why string) (plan failures.Plan, err error) {
	if err := d.cfg.Store.Plans.Start(ctx, id, auditAct(why)); err != nil {
		return plan, err
	}
	replayedBefore := d.replayed.Load()
	err = d.awaitZero(ctx, func(ctx context.Context) (_ int, err error) {
		if plan, err = d.cfg.Store.Plans.Get(ctx, id); err != nil {
			return 0, err
		}
		d.replayed.Store(replayedBefore + plan.Trial.Sent)
		switch {
		case plan.Stage.Active():
			return max(int(plan.ToGo()), 1), nil // keep waiting, even if it has sent its last order
		case time.Since(plan.ChangedAt) > receiptTimeout:
			return 0, nil // give up on the missing receipts
		default:
			return int(plan.Trial.Sent - plan.Trial.Heard), nil // replayed orders, minus those with a receipt
		}
	})
	return plan, err
}
