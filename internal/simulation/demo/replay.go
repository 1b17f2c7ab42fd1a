package demo

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

const (
	// actor tells the demo's plans from those of a person who has tried the commands.
	actor = "holdfast demo"

	exhaustedOrders failures.Filter = "reason:exhausted"

	// receiptTimeout is how long the demo waits for a receipt, which may be lost.
	receiptTimeout = stallTimeout / 2
)

func auditAct(why string) failures.Act { return failures.Act{By: actor, Why: why} }

// repair replays the orders that the bug has parked: first too early, and then after the fix.
func (p *Demo) repair(ctx context.Context) error {
	groups, err := p.cfg.Store.Groups.List(ctx, "", 1)
	if err != nil {
		return err
	}
	if err := p.announceAndWait(ctx, parkedText(groups)); err != nil {
		return err
	}
	if !p.service.fixed() {
		if err := p.replayTooEarly(ctx); err != nil {
			return err
		}
		if err := p.service.fix(); err != nil {
			return err
		}
	}
	// The order that has failed the trial is a new message in the store, and needs a second plan.
	for {
		plan, found, err := p.nextPlan(ctx, "parked again before the fix")
		if err != nil || !found {
			return err
		}
		p.announce(replayText(plan))
		if _, err := p.runPlan(ctx, plan.ID, "the bug is fixed"); err != nil {
			return err
		}
		if err := p.awaitIdle(ctx); err != nil {
			return err
		}
	}
}

func (p *Demo) replayTooEarly(ctx context.Context) error {
	plan, found, err := p.nextPlan(ctx, "the exchange rate should be there by now")
	if err != nil || !found {
		return err
	}
	if plan.Stage != failures.Stopped {
		if err := p.announceAndWait(ctx, trialText(plan)); err != nil {
			return err
		}
		if plan, err = p.runPlan(ctx, plan.ID, ""); err != nil {
			return err
		}
	}
	if err := p.announceAndWait(ctx, tooEarlyText(plan)); err != nil {
		return err
	}
	return p.awaitIdle(ctx) // otherwise the fix would race with the retries of the trial
}

// nextPlan returns the demo's open plan, or makes one if exhausted orders wait.
func (p *Demo) nextPlan(ctx context.Context, why string) (plan failures.Plan, found bool, err error) {
	status, err := p.cfg.Store.Status(ctx)
	if err != nil {
		return plan, false, err
	}
	for _, open := range status.Plans {
		if open.Author == actor && !open.Stage.Final() {
			return open, true, nil
		}
	}
	plan, err = p.cfg.Store.Plans.New(ctx, failures.Request{Kind: failures.Replay, Filter: exhaustedOrders, Patience: receiptTimeout}, auditAct(why))
	if errors.Is(err, failures.ErrNotFound) {
		return plan, false, nil
	}
	return plan, plan.Stage == failures.Ready, err
}

// runPlan starts a plan, and returns it when it has ended or stopped and its receipts have arrived.
func (p *Demo) runPlan(ctx context.Context, id int64, why string) (plan failures.Plan, err error) {
	if err := p.cfg.Store.Plans.Start(ctx, id, auditAct(why)); err != nil {
		return plan, err
	}
	before := p.replayed.Load()
	err = p.awaitZero(ctx, func(ctx context.Context) (_ int, err error) {
		if plan, err = p.cfg.Store.Plans.Get(ctx, id); err != nil {
			return 0, err
		}
		p.replayed.Store(before + plan.Trial.Sent)
		switch {
		case plan.Stage.Active():
			return max(int(plan.ToGo()), 1), nil
		case time.Since(plan.ChangedAt) > receiptTimeout:
			return 0, nil
		default:
			return int(plan.Trial.Sent - plan.Trial.Heard), nil
		}
	})
	return plan, err
}
