package movecmd

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/plancmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/triage"
)

// replay runs holdfast replay, which sends failed messages back to their queue. Those that are in a failure store are
// sent by a plan, a stored job that holdfast serve carries out. The command itself sends those that are still on the
// broker. "A replay's path" in docs/dev/design.md names the code behind each step.
func replay(ctx context.Context, r *cmdutil.Runtime, f *replayFlags, operands []string) (err error) {
	// A filter or numbers without a queue mean the failure store, and need no broker.
	inStore, queueNames, err := f.selector.ChooseStore(ctx, r, &f.where, operands)
	if err != nil {
		return err
	}
	if inStore != nil {
		defer inStore.Store.Close()
		if err := f.checkForStore(); err != nil {
			return err
		}
		return f.planRequest(nil).runOnStore(ctx, inStore)
	}

	// Check the flags.
	options, err := f.options()
	if err != nil {
		return err
	}
	defer f.selector.FailForUnmatchedIDs(&err)

	// The drivers strip these from each copy, along with the headers that a failure has added.
	r.Formats = r.Formats.WithHeaders(dlqformat.Custom{Remove: f.removeHeaders})

	// Connect, and resolve the typed names: the sources, which are the work queues whose failed messages are meant,
	// and the queue of --to-queue, if any.
	session, err := queuesession.Open(ctx, r, &f.where, queuesession.Options{})
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	if err := session.Resolve(ctx, queuesession.ForReplay, queueNames); err != nil {
		return err
	}
	destination, err := resolve.Typed(ctx, session.Driver, options.Queue)
	if err != nil {
		return err
	}
	options.Queue = destination.Queue
	sources := session.Queues.Named.Sources
	options.Named = sources // A message's headers may be forged, but a queue that the user has named is safe to send to.

	// Say so if a source may have held messages that this broker cannot show.
	notesOnUncountedHolds(ctx, session).Print(r)

	// Decide who sends the messages: a plan, the command, or both if the store has only some of them.
	onBroker := brokerReplay{session: session, flags: f, options: options}
	request := f.planRequest(sources)
	request.sendRest = onBroker.runAlongsidePlan
	delays := watchDelaysOfPlan(ctx, session, &request) // With --wait, it warns if copies seem to be retried.
	plan, err := preparePlan(ctx, session, request)
	switch {
	case err != nil:
		return reportReplayNotStarted(r, options.ID, err)
	case plan != nil:
		err := plan.run(ctx)
		delays.warnAfterPlan(ctx, err)
		return err
	case f.schedule.Unattended():
		return cmdutil.Usagef("nothing was done: --keep-trying and --after-release need holdfast serve, and these messages are not in its failure store")
	}
	return onBroker.runAlone(ctx)
}

// reportReplayNotStarted returns err. With --output json it first prints a result line with err, for scripts.
func reportReplayNotStarted(r *cmdutil.Runtime, replayID string, err error) error {
	reporter := resultReporter{Runtime: r, pastVerb: "replayed", replayID: replayID}
	return reporter.ensureJSONResult(err)
}

// brokerReplay replays the messages that are still on the broker.
type brokerReplay struct {
	session *queuesession.Session
	flags   *replayFlags
	options triage.ReplayOptions
}

// runAlone is the whole replay, for a command that needs no plan.
func (b brokerReplay) runAlone(ctx context.Context) error { return b.run(ctx, nil) }

// runAlongsidePlan is called if a failure store drains some of the queues. The user gets one question for both parts,
// and it needs both counts. So the plan passes its own count, and a function that asks and then starts the plan. The
// replay calls that after it has counted, and before it sends. It may be nil: see [plannedPart].
func (b brokerReplay) runAlongsidePlan(ctx context.Context, messagesInPlan int, askAndStartPlan func(plancmd.Rest) error) error {
	return b.run(ctx, &plannedPart{messages: messagesInPlan, askAndStart: askAndStartPlan})
}

// run counts the messages in all their queues, shows them, asks once, sends what it has counted, and prints the result.
// An error in one queue does not stop the others. planned is nil for a replay that runs alone.
func (b brokerReplay) run(ctx context.Context, planned *plannedPart) error {
	job, err := newReplayJob(ctx, b.session, b.flags, b.options, planned)
	if err != nil {
		return err
	}
	countErr := job.count(ctx)
	job.printPreview()
	var sendErr error
	if !b.flags.dryRun {
		sendErr = job.confirm(ctx)
		if sendErr == nil {
			sendErr = job.sendAll(ctx)
		}
	}
	err = job.report(ctx, errors.Join(countErr, sendErr))
	return job.watcher.waitAndReport(ctx, b.session.Driver, b.options.ID, err) // It waits only with --wait.
}
