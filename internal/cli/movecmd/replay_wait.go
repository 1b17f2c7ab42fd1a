package movecmd

import (
	"cmp"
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
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/topology"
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

// replayResultsLine is the last line of --output json with --wait.
type replayResultsLine struct {
	Type     string             `json:"type"` // always "fates"
	ReplayID string             `json:"replay_id"`
	Ends     map[triage.End]int `json:"ends"`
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
	var err error
	if p.JSON() {
		for _, fate := range p.Fates() {
			fate.Error = textfmt.WithoutCredentials(fate.Error)
			if err := p.EmitJSON(fate); err != nil {
				return err
			}
		}
		err = p.EmitJSON(replayResultsLine{"fates", id, p.Ends()})
	} else {
		p.printFailures()
		_, err = fmt.Fprintf(p.Stdout, "of %s: %s\n", textfmt.Count(len(p.Fates()), "message"), resultsText(p.Ends()))
	}
	if err != nil {
		return err
	}
	p.warnUnexplained()
	p.suggestShow(ctx, b)
	if err = cmdutil.ReplayResultError(p.Ends(), done); err != nil {
		return err
	}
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
	defer p.watchForLoops(ctx, b)()
	defer p.watchForDelays(ctx)()
	defer line.Clear()
	return p.Wait(ctx, p.WithUnsettled(b, p.api), p.queues, p.wait, func() { line.Draw(func(time.Time) string { return resultsText(p.Ends()) }) })
}

// suggestShow names the command that shows the first message that has failed again.
func (p *replayWatcher) suggestShow(ctx context.Context, b app.Broker) {
	if p.BrokerURL != "" { // it may have a password, and the command would not work without it
		return
	}
	for _, f := range p.Fates() {
		if f.End != triage.EndSame && f.End != triage.EndOther {
			continue
		}
		if name := messageName(f); name != "" {
			p.Notef("next: %s", queuesession.SuggestedCommand(p.Runtime, "show", p.locate(ctx, b, f), f.Queue, name))
			return
		}
	}
}

// locate has the flags that lead to a message which has failed again.
func (p *replayWatcher) locate(ctx context.Context, b app.Broker, f triage.Fate) queuesession.Flags {
	parked, shares := b.ParkedPlace(f.Queue)
	if f.Found != "" && f.Found != parked {
		return queuesession.Flags{From: f.Found, AllowSideEffects: p.allowsSideEffects}
	}
	shared := topology.Namespace(p.Namespace).Parked(f.Queue, true)
	if _, err := broker.DescribeQueue(ctx, b, parked); broker.Permanent(err) { // a consumer does not report where it parks
		_, err = b.Depth(ctx, shared)
		return queuesession.Flags{Shared: err == nil}
	}
	return queuesession.Flags{Shared: shares && parked == shared}
}

// printFailures lists the first messages that were not processed.
func (p *replayWatcher) printFailures() {
	listed := 0
	for _, f := range p.Fates() {
		if f.End == triage.EndProcessed || f.End == triage.EndTaken || f.End == triage.EndUnknown {
			continue
		}
		listed++
		if listed > maxListedMessages {
			fmt.Fprintln(p.Stdout, "… (--output json lists all)")
			return
		}
		end := resultNames[f.End]
		if failedWithoutError(f) {
			end = "failed again, and no new error was recorded"
		}
		text := fmt.Sprintf("#%d %s %s", f.Position, render.OrDash(messageName(f)), end)
		if f.Error != "" {
			text += ": " + textfmt.WithoutCredentials(fingerprint.Line(f.Error))
		}
		fmt.Fprintln(p.Stdout, render.Printable(text))
	}
}

func failedWithoutError(f triage.Fate) bool { return f.End == triage.EndSame && f.Error == "" }

func (p *replayWatcher) warnUnexplained() {
	if slices.ContainsFunc(p.Fates(), failedWithoutError) {
		p.Warnf("failures without a new error count as the same reason, but the cause may be different: read the service's log")
	}
}

func messageName(f triage.Fate) string { return cmp.Or(f.ID, f.MessageID) }

var resultNames = map[triage.End]string{
	triage.EndProcessed: "processed",
	triage.EndTaken:     "taken without a new failure",
	triage.EndDiscarded: "discarded by its handler",
	triage.EndSame:      "failed again for the same reason",
	triage.EndOther:     "failed for another reason",
	triage.EndWaiting:   "failed, and will be tried again",
	triage.EndUnknown:   "no news",
}

// resultsText counts the results. The four main ones are listed even if they are zero.
func resultsText(ends map[triage.End]int) string {
	var parts []string
	for _, end := range []triage.End{triage.EndProcessed, triage.EndTaken, triage.EndDiscarded, triage.EndSame, triage.EndOther, triage.EndWaiting, triage.EndUnknown} {
		always := end != triage.EndTaken && end != triage.EndDiscarded && end != triage.EndWaiting
		if n := ends[end]; n > 0 || always {
			parts = append(parts, fmt.Sprintf("%s %d", resultNames[end], n))
		}
	}
	return strings.Join(parts, ", ")
}
