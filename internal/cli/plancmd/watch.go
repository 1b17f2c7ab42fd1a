package plancmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/triage"
)

// A started plan is carried out by holdfast serve, in another process. With --wait, a command polls the store until the
// plan needs a person or has all its results, and turns those into an exit code. Start with [View.Report].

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
	v.waiting.poll(ctx)
	return v.refresh(ctx)
}

// afterStart reports on a plan that was just started. For a discard, it first waits until that is done.
func (v *View) afterStart(ctx context.Context, wait time.Duration) error {
	if v.Plan.Kind == failures.Discard {
		if err := v.Plans.FinishDiscard(ctx, v.Plan.ID); err != nil {
			return errors.Join(err, fmt.Errorf("holdfast serve will finish the discard. To take it back: %s", v.subcommand("undo")))
		}
	}
	if err := v.awaitReleaseCheck(ctx); err != nil {
		return err
	}
	return v.Report(ctx, wait)
}

// awaitReleaseCheck concerns a plan that waits for a new release of its consumer. It gives holdfast serve a moment to
// say, in the plan's Note, whether it can see the consumer's release.
func (v *View) awaitReleaseCheck(ctx context.Context) error {
	err := v.refresh(ctx)
	for note, began := v.Plan.Note, time.Now(); err == nil && v.Snapshot.Served && v.Plan.AwaitsRelease && v.Plan.Note == note && time.Since(began) < 3*time.Second; {
		err = v.waitAndRefresh(ctx)
	}
	return err
}

// Report shows the plan, and suggests what to do next. If wait is not 0, it first follows the plan, and returns an
// error with an exit code unless all its messages have succeeded.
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
	v.advise()
	if v.outlastsWait() {
		v.Notef("the time of --wait is over, and plan %d goes on. To follow it: %s --wait", v.Plan.ID, v.subcommand("show"))
	}
	if wait > 0 {
		return v.resultError(ctx)
	}
	return nil
}

// inProgress reports whether the plan will change without a person.
func (v *View) inProgress() bool {
	if v.keepsTrying() {
		return v.Plan.ToGo()+v.Plan.Awaited() > 0 || v.Plan.Failed() > v.Plan.GaveUp
	}
	return v.Plan.Stage.Active() || v.Plan.Stage == failures.Finished && v.Plan.Awaited() > 0 && !v.Plan.Quiet || v.Plan.Unconfirmed > 0 && v.Snapshot.Served
}

// outlastsWait reports whether the deadline of --wait=TIME has passed while holdfast serve still works on the plan.
func (v *View) outlastsWait() bool {
	return v.waiting.isOver() && v.Snapshot.Served && v.Plan.Stage != failures.Finished && v.inProgress()
}

// keepsTrying reports whether the plan was started with --keep-trying, and is paused until its next try.
func (v *View) keepsTrying() bool { return v.Plan.Waits() && !v.Plan.AwaitsRelease }

// watch shows the plan's progress until it is no longer in progress, the deadline has passed, or its counts have not
// changed for maxIdle.
func (v *View) watch(ctx context.Context, maxIdle time.Duration) error {
	v.Notef("watching plan %d; Ctrl-C only stops the watching", v.Plan.ID)
	line := v.NewProgress("", 0)
	defer line.Clear()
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
		// The results of the last messages can take as long as those of a trial, so the default must outlast that.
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
		line.Draw(func(time.Time) string { return render.Printable(counts + "; " + stage) })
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

// resultError turns the results of the plan's messages into an error, with the same exit codes as replay --wait without
// a store. It is nil if all have succeeded.
func (v *View) resultError(ctx context.Context) error {
	plan := &v.Plan
	ends := map[triage.End]int{triage.EndUnknown: int(plan.Awaited() + plan.Fates[failures.NoNews])}
	if plan.Quiet { // the copies without a report were consumed, and have not failed again in time
		ends[triage.EndUnknown] = int(plan.Fates[failures.Retrying])
	}
	failedOtherwise, err := v.countOtherFailures(ctx)
	if err != nil {
		return err
	}
	failedOtherwise = min(failedOtherwise, int(plan.Failed())) // a later try may have succeeded
	ends[triage.EndOther], ends[triage.EndSame] = failedOtherwise, -failedOtherwise
	for state, n := range plan.Fates {
		if v.countsAsFailed(state) {
			ends[triage.EndSame] += int(n)
		}
	}
	if v.outlastsWait() && plan.Stage.Active() {
		ends[triage.EndUnknown] = max(ends[triage.EndUnknown]+int(plan.ToGo()), 1) // a plan that runs has no result yet
		return cmdutil.ReplayResultError(ends, leftOutError(plan))
	}
	return cmdutil.ReplayResultError(ends, v.unfinishedError())
}

// unfinishedError says what the plan has not done, or is nil.
func (v *View) unfinishedError() error {
	plan := &v.Plan
	switch finished := plan.Stage == failures.Finished || v.keepsTrying() && plan.ToGo() == 0; {
	case finished:
		return leftOutError(plan)
	case plan.ToGo() == 0:
		return cmdutil.Incomplete(fmt.Sprintf("plan %d has not finished", plan.ID))
	}
	return cmdutil.Incomplete(fmt.Sprintf("plan %d has not reached %s", plan.ID, textfmt.Amount(plan.ToGo(), "message")))
}

func leftOutError(plan *failures.Plan) error {
	if len(plan.Refused)+len(plan.Skipped) > 0 || plan.InDoubt > 0 {
		return cmdutil.Incomplete("some messages were refused, were not sent, or are in doubt")
	}
	return nil
}

// countsAsFailed reports whether a replayed message in this state has failed again. One that its consumer still retries
// may yet succeed, so it counts only if the plan has stopped.
func (v *View) countsAsFailed(s failures.State) bool {
	return s == failures.FailedAgain || s == failures.Retrying && v.Plan.Stage == failures.Stopped
}

// countOtherFailures counts the replayed messages that failed for another reason than the first time. An item's Note
// has the new error, and the stored message has the old one.
func (v *View) countOtherFailures(ctx context.Context) (n int, err error) {
	for page := (failures.Paging{Size: storebackend.MaxNumbersInFilter}); ; {
		items, err := v.Plans.Items(ctx, v.Plan.ID, true, page)
		if err != nil {
			return 0, err
		}
		numbers, newErrors := []int64{0}, map[int64]string{} // without any number, a filter selects all
		for _, item := range items.Items {
			if item.ChangedBy == item.Plan && v.countsAsFailed(item.State) && item.Note != "" {
				numbers = append(numbers, item.Number)
				newErrors[item.Number] = item.Note
			}
		}
		err = storebackend.EachSummary(ctx, v.Messages, storebackend.NumberFilter(numbers...).And("state", "all"), func(m failures.Summary) {
			if !outcome.SameCause(m.Error, newErrors[m.Number]) {
				n++
			}
		})
		page.From = items.Next
		if err != nil || page.From == 0 {
			return n, err
		}
	}
}
