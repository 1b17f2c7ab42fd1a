package movecmd

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
	"github.com/holdfast-mq/holdfast/triage"
)

// A consumer of another library may fail on a replayed copy again and again, and never dead-letter it. --wait would
// then only say "no news". So while it waits, it also checks for such a loop, as holdfast park does.

// loopCheckInterval is the pause before each check.
const loopCheckInterval = 15 * time.Second

// watchForLoops starts the checks, on brokers that support them. Call end after the wait.
func (w *replayWatcher) watchForLoops(ctx context.Context, driver app.Broker) (end func()) {
	if !parking.Supports(driver) {
		return func() {}
	}
	return watchUntilWarned(ctx, loopCheckInterval, func(ctx context.Context) bool { return w.warnOfLoops(ctx, driver) })
}

// warnOfLoops checks each queue that has got a copy whose result is still unknown.
func (w *replayWatcher) warnOfLoops(ctx context.Context, driver app.Broker) (warned bool) {
	var silent []string
	for _, fate := range w.Fates() {
		if fate.End == triage.EndUnknown && !slices.Contains(silent, fate.Queue) {
			silent = append(silent, fate.Queue)
		}
	}
	parker := parking.Parker{Checker: moves.New(moves.Config{Driver: driver, Rules: w.QueueRules(driver, w.api)})}
	for _, queue := range silent {
		report := parker.Look(ctx, queue, parking.DefaultObserve) // It searches for a loop, and takes no message.
		if len(report.Evidence) == 0 {
			continue
		}
		warned = true
		w.Warnf("there is no news, but the consumers of %s may be failing on a copy: %s", queue, report.Evidence[0])
		w.Notef("  to see it:   %s", queuesession.SuggestedCommand(w.Runtime, "parked", queuesession.Flags{}, queue))
	}
	return warned
}
