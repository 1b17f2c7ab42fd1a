package movecmd

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

// runInStore replays by a plan if a failure store has the messages, and then returns the held ones, which no store takes.
// A plan's limit and schedule cannot cover those, so it only names them then.
func (f *replayFlags) runInStore(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queues []string, o triage.ReplayOptions) (done bool, err error) {
	var (
		gate    *moves.Gate
		gateErr error
		holds   []queuesession.Hold
	)
	request := f.moveRequest(queues)
	if o.Limit == 0 && !f.schedule.Unattended() && len(f.detourArgs()) == 0 && request.NoPlanReason == "" {
		request.AnnounceHeld = func() bool {
			gate, gateErr = f.newGate(r, b, o)
			if gateErr == nil {
				holds = f.findHeld(ctx, r, gate, o)
			}
			return f.takesHeld
		}
	}
	done, err = f.location.Broker.RedirectToPlan(ctx, request)
	if gateErr != nil {
		r.Warnf("this leaves out any held messages: %v", gateErr)
	}
	if !done || !f.takesHeld {
		return done, err
	}
	return true, f.replayHoldsAfterPlan(ctx, r, b, gate, holds, o, err)
}

func (f *replayFlags) replayHoldsAfterPlan(ctx context.Context, r *cmdutil.Runtime, b app.Broker, gate *moves.Gate, holds []queuesession.Hold, o triage.ReplayOptions, planErr error) error {
	if f.dryRun {
		f.wait = 0
	}
	proof, err := watchReplay(ctx, r, b, &f.location.Management, &o, f.wait)
	if err != nil {
		return errors.Join(planErr, err)
	}
	_, err = f.replayHolds(ctx, b, holds, func(from string) *replayRun { return f.newRun(r, gate, from, o) }, triage.Outcome{}, planErr)
	if err == nil && !f.dryRun {
		err = f.location.CheckComplete()
	}
	for _, h := range holds {
		proof.addParked(b, h.Source)
	}
	return proof.waitAndReport(ctx, b, o.ID, err)
}
