package movecmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/triage"
)

// runInStore replays by a plan if a failure store has the messages, and then returns the held ones, which no store takes.
// A plan's limit and schedule cannot cover those, so it only names them then.
func (f *replayFlags) runInStore(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queues []string, o triage.ReplayOptions) (done bool, err error) {
	takesHeld := false
	request := f.moveRequest(queues)
	if o.Limit == 0 && !f.schedule.Unattended() && len(f.detourArgs()) == 0 && request.NoPlanReason == "" {
		request.AnnounceHeld = func() bool {
			takesHeld = len(f.location.HoldsFor(o.Select)) > 0
			return takesHeld
		}
	}
	done, err = f.location.Broker.RedirectToPlan(ctx, request)
	if !done || !takesHeld || err != nil {
		return done, err
	}
	f.onlyHeld = true
	return true, f.run(ctx, r, b, queues, o)
}
