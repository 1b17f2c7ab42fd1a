package plancmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
)

// A plan is a bulk replay or discard of stored messages. Once it is started, holdfast serve carries it out in another
// process; Snapshot.Served says whether one runs. With --wait, a command polls the store until the plan needs a person
// or has all its results. Start with [View.Report].

const (
	// noWait makes [View.Report] show the plan as it is now.
	noWait time.Duration = 0

	// maxWaitForServe is how long a command waits for a check that holdfast serve makes as soon as it sees a plan.
	maxWaitForServe = 3 * time.Second
)

// Report shows the plan, and suggests what to do next. If wait is not 0, it first follows the plan, and in the end
// returns [View.resultError], which gives the command its exit code.
func (v *View) Report(ctx context.Context, wait time.Duration) error {
	err := v.refresh(ctx)
	if err == nil && wait > 0 && v.inProgress() {
		if err = v.watch(ctx, wait); err != nil {
			err = errors.Join(err, fmt.Errorf("stopped watching, which does not stop the plan: %s", v.subcommand("show")))
		}
	}
	if err == nil {
		err = v.show(ctx)
	}
	if err != nil {
		return err
	}
	v.suggestNextSteps()
	if v.outlastsWait() {
		v.Notef("the time of --wait is over, and plan %d goes on. To follow it: %s --wait", v.Plan.ID, v.subcommand("show"))
	}
	if wait > 0 {
		return v.resultError(ctx)
	}
	return nil
}

// refresh loads the plan and the store's status again.
func (v *View) refresh(ctx context.Context) error {
	plan, err := v.Plans.Get(ctx, v.Plan.ID)
	if err != nil {
		return err
	}
	v.Plan = plan
	v.Snapshot, err = v.Status(ctx)
	return err
}

// waitAndRefresh refreshes the plan a moment later.
func (v *View) waitAndRefresh(ctx context.Context) error {
	if err := storebackend.WaitToPoll(ctx); err != nil {
		return err
	}
	v.waiting.runOnPoll(ctx)
	return v.refresh(ctx)
}

// afterStart reports on a plan that was just started. For a discard, it first waits until that is done.
func (v *View) afterStart(ctx context.Context, wait time.Duration) error {
	if v.Plan.Kind == failures.Discard {
		if err := v.Plans.FinishDiscard(ctx, v.Plan.ID); err != nil {
			advice := "To take it back: " + v.subcommand("undo")
			if v.Plan.OnCopy {
				advice = "To stop it: " + v.subcommand("cancel")
			}
			return errors.Join(err, fmt.Errorf("holdfast serve will finish the discard. %s", advice))
		}
	}
	if err := v.awaitReleaseCheck(ctx); err != nil {
		return err
	}
	if wait > 0 {
		return v.Report(ctx, wait)
	}
	if err := v.awaitFirstVerdict(ctx); err != nil {
		return err
	}
	if err := v.Report(ctx, noWait); err != nil {
		return err
	}
	return v.supersededError()
}

// awaitReleaseCheck concerns a plan that waits for a new release of its consumer. It gives holdfast serve a moment to
// say, in the plan's Note, whether it can see the consumer's release.
func (v *View) awaitReleaseCheck(ctx context.Context) error {
	err := v.refresh(ctx)
	firstNote := v.Plan.Note
	began := time.Now()
	isPending := func() bool { return v.Snapshot.Served && v.Plan.AwaitsRelease && v.Plan.Note == firstNote }
	for err == nil && isPending() && time.Since(began) < maxWaitForServe {
		err = v.waitAndRefresh(ctx)
	}
	return err
}

// inProgress reports whether the plan will change without a person.
func (v *View) inProgress() bool {
	plan := &v.Plan
	if v.waitsForNextTry() {
		hasUnsentOrUnreported := plan.ToGo()+plan.Awaited() > 0
		hasFailuresToRetry := plan.Failed() > plan.GaveUp // the plan leaves those that it gave up on to a person
		return hasUnsentOrUnreported || hasFailuresToRetry
	}
	// All is sent, and consumers may still report. Quiet ends that wait: the messages without a report were consumed,
	// and have not failed again.
	awaitsResults := plan.Stage == failures.Finished && plan.Awaited() > 0 && !plan.Quiet
	// Some messages were in flight when the plan was paused, stopped or cancelled, and serve will record their outcome.
	awaitsConfirms := plan.Unconfirmed > 0 && v.Snapshot.Served
	return plan.Stage.Active() || awaitsResults || awaitsConfirms
}

// outlastsWait reports whether the deadline of --wait=TIME has passed while holdfast serve still works on the plan.
func (v *View) outlastsWait() bool {
	serveIsAtWork := v.Snapshot.Served && v.Plan.Stage != failures.Finished && v.inProgress()
	return v.waiting.isOver() && serveIsAtWork
}

// waitsForNextTry reports whether the plan was started with --keep-trying, and is paused until its next try. Waits is
// also true for a plan that is paused until a new release of its consumer.
func (v *View) waitsForNextTry() bool { return v.Plan.Waits() && !v.Plan.AwaitsRelease }

// watch shows the plan's progress until it is no longer in progress, the deadline has passed, or its counts have not
// changed for maxIdle.
func (v *View) watch(ctx context.Context, maxIdle time.Duration) error {
	v.Notef("watching plan %d; Ctrl-C only stops the watching", v.Plan.ID)
	statusLine := v.NewProgress("", 0)
	defer statusLine.Clear()
	var counts, loggedStage string
	var progressedAt, loggedAt time.Time
	for v.inProgress() && !v.waiting.isOver() {
		// A trial (the plan's first few messages) passes if no failure is reported for a while. That wait ends by
		// itself, so it counts as progress.
		awaitsSilence := v.Snapshot.Served && v.Plan.Stage == failures.Trying && !v.Plan.Trial.QuietAt.IsZero()
		if text := progressText(&v.Plan); text != counts || awaitsSilence {
			counts = text
			progressedAt = time.Now()
		}
		// After the last message is sent, the plan waits for failures as long as a trial does (Silence). The default of
		// --wait must not end before that.
		if maxIdle == cmdutil.DefaultWait && v.Plan.Stage == failures.Finished {
			maxIdle = max(maxIdle, v.Plan.Silence()+time.Minute)
		}
		if time.Since(progressedAt) > maxIdle {
			break
		}
		stage := stageText(&v.Plan)
		if !v.Snapshot.Served {
			stage = "does not run, because no holdfast serve runs on this store"
		}
		statusLine.Draw(func(time.Time) string { return render.Printable(counts + "; " + stage) })
		// Without a terminal there is no status line, so log each change of the stage.
		if !v.StderrTerminal && stage != loggedStage && time.Since(loggedAt) > time.Second {
			v.Notef("%s; %s", counts, stage)
			loggedStage = stage
			loggedAt = time.Now()
		}
		if err := v.waitAndRefresh(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitTargetCheck waits briefly until holdfast serve has checked the queues to which the plan will send, so that the
// preview has its warnings. Serve does that as soon as it sees the plan.
func (v *View) awaitTargetCheck(ctx context.Context) error {
	began := time.Now()
	isPending := func() bool { return v.Snapshot.Served && slices.ContainsFunc(v.Plan.Targets, v.targetUnchecked) }
	for isPending() && time.Since(began) < maxWaitForServe {
		if err := v.waitAndRefresh(ctx); err != nil {
			return err
		}
	}
	return nil
}

// targetUnchecked reports whether holdfast serve has yet to check a target queue for this plan.
func (v *View) targetUnchecked(t failures.Target) bool { return t.Seen.At.Before(v.Plan.MadeAt) }
