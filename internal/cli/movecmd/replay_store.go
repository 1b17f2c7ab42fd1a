package movecmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
)

// runInStore replays by a plan if a failure store has the messages.
func (f *replayFlags) runInStore(ctx context.Context, queues []string) (done bool, err error) {
	return f.location.Broker.RedirectToPlan(ctx, f.storeRequest(queues))
}

// storeRequest lets the plan take all failed messages of the queues. A held message is on its way to its queue, and its
// consumer tries it again, so a plan that changes, redirects or waits leaves it.
func (f *replayFlags) storeRequest(queues []string) queuesession.MoveRequest {
	w := f.moveRequest(queues)
	w.TakesOwnLetters = true
	w.Action.IncludeHeld = len(f.detourArgs()) == 0 && !f.schedule.Unattended() && w.NoPlanReason == ""
	return w
}
