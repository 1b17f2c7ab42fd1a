package plancmd

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/triage"
)

// A command that waits for a plan (a bulk replay or discard of stored messages) must tell a script how it went. This
// file turns the plan's counts into an error with an exit code.

// resultError turns the results of the plan's messages into an error, with the same exit codes as replay --wait without
// a store. It is nil if all have succeeded.
func (v *View) resultError(ctx context.Context) error {
	plan := &v.Plan
	// A message's outcome is unknown if its consumer still retries it, or has not reported: not yet, or not for a long
	// time (NoNews). Fates counts the plan's messages by their state in the store.
	unknown := plan.Awaited() + plan.Fates[failures.NoNews]
	if plan.Quiet { // the messages without a report were consumed and have not failed since, so they count as successes
		unknown = plan.Fates[failures.Retrying]
	}
	outcomes := map[triage.End]int{triage.EndUnknown: int(unknown)}
	failedWithNewError, err := v.countNewErrors(ctx)
	if err != nil {
		return err
	}
	failedWithNewError = min(failedWithNewError, int(plan.Failed())) // a later try may have succeeded
	failed := 0
	for state, n := range plan.Fates {
		if v.countsAsFailed(state) {
			failed += int(n)
		}
	}
	outcomes[triage.EndOther] = failedWithNewError
	outcomes[triage.EndSame] = failed - failedWithNewError // with the same error as the first time
	if v.outlastsWait() && plan.Stage.Active() {
		// A plan that still runs has no result yet, so at least one message counts as unknown.
		outcomes[triage.EndUnknown] = max(outcomes[triage.EndUnknown]+int(plan.ToGo()), 1)
		return cmdutil.ReplayResultError(outcomes, leftOutError(plan))
	}
	return cmdutil.ReplayResultError(outcomes, v.unfinishedError())
}

// unfinishedError says what the plan has not done, or is nil.
func (v *View) unfinishedError() error {
	plan := &v.Plan
	hasTriedAll := v.waitsForNextTry() && plan.ToGo() == 0
	switch {
	case plan.Stage == failures.Finished, hasTriedAll:
		return leftOutError(plan)
	case plan.ToGo() == 0:
		return cmdutil.Incomplete(fmt.Sprintf("plan %d has not finished", plan.ID))
	}
	return cmdutil.Incomplete(fmt.Sprintf("plan %d has not reached %s", plan.ID, textfmt.Amount(plan.ToGo(), "message")))
}

func leftOutError(plan *failures.Plan) error {
	if len(plan.Refused) > 0 || len(plan.Skipped) > 0 || plan.InDoubt > 0 {
		return cmdutil.Incomplete("some messages were refused, were not sent, or are in doubt")
	}
	return nil
}

// countsAsFailed reports whether a replayed message in this state has failed again. One that its consumer still retries
// may yet succeed, so it counts only if the plan has stopped.
func (v *View) countsAsFailed(s failures.State) bool {
	if s == failures.Retrying {
		return v.Plan.Stage == failures.Stopped
	}
	return s == failures.FailedAgain
}

// countNewErrors counts the replayed messages that failed for another reason than the first time. An item's Note
// has the new error, and the stored message has the old one.
func (v *View) countNewErrors(ctx context.Context) (n int, err error) {
	const onlyTroubled = true
	for page := (failures.Paging{Size: storebackend.MaxNumbersInFilter}); ; {
		items, err := v.Plans.Items(ctx, v.Plan.ID, onlyTroubled, page)
		if err != nil {
			return 0, err
		}
		numbers := []int64{0} // matches no message; a filter without any number would select all
		newErrors := map[int64]string{}
		for _, item := range items.Items {
			isResultOfThisPlan := item.ChangedBy == item.Plan // another plan may have changed the message's state since
			if isResultOfThisPlan && v.countsAsFailed(item.State) && item.Note != "" {
				numbers = append(numbers, item.Number)
				newErrors[item.Number] = item.Note
			}
		}
		originals := storebackend.NumberFilter(numbers...).And("state", "all")
		err = storebackend.EachSummary(ctx, v.Messages, originals, func(m failures.Summary) {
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
