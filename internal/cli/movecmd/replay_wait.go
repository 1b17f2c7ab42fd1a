package movecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/triage"
)

func addWait(cmd *cobra.Command, wait *time.Duration) {
	cmd.Flags().DurationVar(wait, "wait", 0, "wait for this `TIME` at most, and report each message's result in the output and the exit code; --wait alone means 5m, or as long as another library takes to fail")
	cmd.Flags().Lookup("wait").NoOptDefVal = cmdutil.DefaultWait.String()
}

// replayWatcher waits for the results of replayed messages, for --wait.
type replayWatcher struct {
	*cmdutil.Runtime
	*triage.Following
	api               *cmdutil.ManagementFlags
	wait              time.Duration
	queues            []string // where copies may end up if they fail again
	allowsSideEffects bool     // the user has accepted the side effects of browsing them
	delays            delayWatch
}

// watchReplay begins to follow the replay with the id of o, if somebody wants to wait.
func watchReplay(ctx context.Context, session *queuesession.Session, o *triage.ReplayOptions, wait time.Duration) (*replayWatcher, error) {
	r := session.Runtime
	p := &replayWatcher{Runtime: r, wait: wait, api: &session.Flags.Management, delays: delayWatch{runtime: r, catalog: session.Catalog}}
	if wait <= 0 {
		return p, nil
	}
	following, err := triage.Follow(ctx, session.Driver, o.ID)
	o.Follow = following
	p.Following = following
	return p, err
}

// addQueues records where copies that were replayed from place to queue may end up if they fail again.
func (p *replayWatcher) addQueues(ctx context.Context, b broker.Places, place triage.Place, queue string) {
	if p.wait > 0 {
		p.delays.add(ctx, queue)
	}
	parked, _ := b.ParkedPlace(queue)
	places := []string{parked, place.Queue}
	if queuesession.OnKafka(p.Runtime) {
		places = append(places, queuename.AfterReplayTopic(place.Queue, queue))
	}
	for _, where := range places {
		if !slices.Contains(p.queues, where) {
			p.queues = append(p.queues, where)
		}
	}
}

// addParked is addQueues for copies of held messages. queue may be empty.
func (p *replayWatcher) addParked(b broker.Places, queue string) {
	if parked, _ := b.ParkedPlace(queue); queue != "" && !slices.Contains(p.queues, parked) {
		p.queues = append(p.queues, parked)
	}
}

// waitAndReport waits for the result of each message, and prints it. done is the error of the replay
// itself.
func (p *replayWatcher) waitAndReport(ctx context.Context, b app.Broker, id string, done error) error {
	if p.Following == nil {
		return done
	}
	defer p.Stop()
	if ctx.Err() != nil || len(p.Fates()) == 0 {
		return done
	}
	if err := p.awaitResults(ctx, b); err != nil {
		return errors.Join(done, err)
	}
	if err := p.printResults(id); err != nil {
		return err
	}
	p.warnUnexplained()
	p.suggestShow(ctx, b)
	if err := cmdutil.ReplayResultError(p.Ends(), done); err != nil {
		return err
	}
	return p.checkOtherSubscribers()
}

// checkOtherSubscribers returns an error if copies have failed in other queues than their own, which --to origin allows.
func (p *replayWatcher) checkOtherSubscribers() error {
	others := p.Elsewhere()
	if len(others) == 0 {
		return nil
	}
	var failed []string
	for _, queue := range slices.Sorted(maps.Keys(others)) {
		failed = append(failed, fmt.Sprintf("%d in %s", others[queue], render.Printable(queue)))
	}
	return cmdutil.WithExitCode("copies failed that went to other queues, too: "+strings.Join(failed, ", "), cmdutil.ExitFailedOtherwise)
}

// awaitResults says first what it can learn. Without a time of the user's, it does not wait for a result that it could miss.
func (p *replayWatcher) awaitResults(ctx context.Context, b app.Broker) error {
	hasOwnTime := cmdutil.HasWaitTime(p.Args)
	silence := p.Silence()
	switch why := p.WhyUnwatched(ctx, b); {
	case why != "" && !hasOwnTime:
		p.Notef("consumers cannot report on this broker, and %s: check the service, and then holdfast parked", why)
		return nil
	case !p.GetsReports() && silence > 0:
		p.Notef("consumers cannot report on this broker, so this watches for %v whether the copies fail again. Silence proves no success", silence)
	case !p.GetsReports():
		p.Notef("consumers cannot report on this broker, so only a copy that is parked again gets a result")
	case silence > 0:
		p.Notef("their consumer may report nothing, so a copy counts as taken if it leaves its queue and does not fail within %v", silence)
	}
	if !hasOwnTime { // a copy that fails again is dead-lettered only after it has passed all delay queues
		p.wait = max(p.wait, outcome.OutlastRetries(silence, p.delays.longestRetries)+time.Minute)
	}
	p.Notef("waiting up to %v for their results; Ctrl-C only stops the waiting", p.wait)
	line := p.NewProgress("", 0)
	endLoopWatch := p.watchForLoops(ctx, b)
	defer endLoopWatch()
	endDelayWatch := p.watchForDelays(ctx)
	defer endDelayWatch()
	defer line.Clear()
	redraw := func() { line.Draw(func(time.Time) string { return resultsText(p.Ends()) }) }
	return p.Wait(ctx, p.WithUnsettled(b, p.api), p.queues, p.wait, redraw)
}

// watchUntilWarned calls warn after each interval, until that has warned. Call end after the wait: unless there was a
// warning, it calls warn once more, so that a short wait gets one too.
func watchUntilWarned(ctx context.Context, interval time.Duration, warn func(context.Context) bool) (end func()) {
	waiting, stop := context.WithCancel(ctx)
	found := make(chan bool, 1)
	go func() {
		warned := false
		for !warned && wait.Sleep(waiting, interval) {
			warned = warn(waiting)
		}
		found <- warned
	}()
	return func() {
		stop()
		warned := <-found
		if !warned && ctx.Err() == nil {
			warn(ctx)
		}
	}
}
