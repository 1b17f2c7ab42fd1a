package movecmd

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/triage"
)

// loopLookInterval is how long copies are without news before a wait looks for a consumer that fails on them in a loop.
const loopLookInterval = 15 * time.Second

// watchForLoops looks for copies that block their consumer, and so reach no failure queue. Call end after the wait.
func (p *replayWatcher) watchForLoops(ctx context.Context, b app.Broker) (end func()) {
	if !parking.Supports(b) {
		return func() {}
	}
	return watchUntilWarned(ctx, loopLookInterval, func(ctx context.Context) bool { return p.warnOfLoops(ctx, b) })
}

func (p *replayWatcher) warnOfLoops(ctx context.Context, b app.Broker) (warned bool) {
	var silent []string
	for _, f := range p.Fates() {
		if f.End == triage.EndUnknown && !slices.Contains(silent, f.Queue) {
			silent = append(silent, f.Queue)
		}
	}
	parker := parking.Parker{Checker: moves.New(moves.Config{Driver: b, Rules: p.QueueRules(b, p.api)})}
	for _, queue := range silent {
		report := parker.Look(ctx, queue, parking.DefaultObserve)
		if len(report.Evidence) == 0 {
			continue
		}
		warned = true
		p.Warnf("there is no news, but the consumers of %s may be failing on a copy: %s", queue, report.Evidence[0])
		p.Notef("  to see it:   %s", queuesession.SuggestedCommand(p.Runtime, "parked", queuesession.Flags{}, queue))
	}
	return warned
}
