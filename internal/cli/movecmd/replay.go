package movecmd

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/triage"
)

// replay runs holdfast replay, which sends failed messages back to their queue. Those that are in a failure store (a
// database) are sent by a plan, a stored job that holdfast serve carries out. The command itself sends those that are
// still on the broker. "A replay's path" in docs/dev/design.md names the code behind each step.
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

	// Resolve the names.
	options, err := f.options()
	if err != nil {
		return err
	}
	defer f.selector.FailForUnmatchedIDs(&err)
	restoreHeaderRules := dlqformat.Use(dlqformat.Custom{Remove: f.removeHeaders})
	defer restoreHeaderRules()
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
	options.Named = session.Queues.Named.Sources
	notesOnUncountedHolds(ctx, session).Print(r)

	// Decide whether a failure store has the messages. If it has only some, the plan calls replayOnBroker for the rest.
	request := f.planRequest(options.Named)
	request.sendRest = func(ctx context.Context, planned int, start func(plancmd.Rest) error) error {
		return replayOnBroker(ctx, session, f, options, &plannedPart{messages: planned, start: start})
	}
	delays := watchDelaysOfPlan(ctx, session, &request)
	plan, err := preparePlan(ctx, session, request)
	switch {
	case err != nil:
		result := resultReporter{Runtime: r, pastVerb: "replayed", replayID: options.ID}
		return result.ensureJSONResult(err)
	case plan != nil:
		err := plan.run(ctx)
		delays.warnAfterPlan(ctx, err)
		return err
	case f.schedule.Unattended():
		return cmdutil.Usagef("nothing was done: --keep-trying and --after-release need holdfast serve, and these messages are not in its failure store")
	}
	return replayOnBroker(ctx, session, f, options, nil)
}

// replayOnBroker counts the messages in all their queues, shows them, asks once, sends what it has counted, and prints
// the result. An error in one queue does not stop the others. stored is nil unless a plan sends part of the messages.
func replayOnBroker(ctx context.Context, session *queuesession.Session, f *replayFlags, options triage.ReplayOptions, stored *plannedPart) error {
	job, err := newReplayJob(ctx, session, f, options, stored)
	if err != nil {
		return err
	}
	countErr := job.count(ctx)
	job.printPreview()
	var sendErr error
	if !f.dryRun {
		sendErr = job.confirm(ctx)
		if sendErr == nil {
			sendErr = job.sendAll(ctx)
		}
	}
	err = job.report(ctx, errors.Join(countErr, sendErr))
	return job.watcher.waitAndReport(ctx, session.Driver, options.ID, err) // It waits only with --wait.
}
