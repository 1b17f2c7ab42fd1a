package console

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This section handles the answer to the question. It makes a plan, and decides whether a replay can start without a
// preview.

// makePlan makes a plan, and leads to its preview. The question's Replay button also sends "start", the number of
// messages that it has shown. The plan then starts at once, unless it has more messages, or its preview would tell the
// user something new.
func makePlan(rc *requestContext) (actionResult, error) {
	shown := rc.params.number("start")
	shownWithoutTrial := rc.params.number("without_trial")
	result, joined, err := createOrJoinPlan(rc)
	if err != nil || joined || shown == 0 {
		return result, err
	}
	if result.Count > shown {
		result.Location += fmt.Sprint("?shown=", shown)
		return result, nil
	}
	if !mayStartWithoutPreview(rc.ctx, rc.scopedStore, result.Plan, shownWithoutTrial) {
		return result, nil
	}
	// An error is not returned, because that would free the form's idempotency key, and the form could make a second
	// plan. The user gets the preview instead, which offers the start again.
	if err := rc.scopedStore.Plans.Start(rc.ctx, result.Plan, rc.whoAndWhy()); err == nil {
		result.Location = rc.params.questionOrigin().pageAfterStart(result.Plan)
	}
	return result, nil
}

// targetPollWait is how long a press of Replay waits for a server to poll the queues to which the plan sends. Until
// then their risks, such as a missing consumer, are unknown.
const targetPollWait = 5 * time.Second

// mayStartWithoutPreview reports whether a new plan may start without its preview. It waits until a server has polled
// the plan's queues. After an error or a timeout it returns false.
func mayStartWithoutPreview(ctx context.Context, store *failures.Store, id, shownWithoutTrial int64) bool {
	ctx, cancel := context.WithTimeout(ctx, targetPollWait)
	defer cancel()
	for {
		p, planErr := store.Plans.Get(ctx, id)
		status, statusErr := store.BriefStatus(ctx)
		if planErr != nil || statusErr != nil {
			return false
		}
		canRunNow := status.Served && !status.Policy.Approval
		if !canRunNow || differsFromQuestion(&p, shownWithoutTrial) {
			return false
		}
		// A target is a queue to which the plan sends. It is Observed once a server has polled it for this plan.
		awaitsPoll := slices.ContainsFunc(p.Targets, func(t failures.Target) bool { return !p.Observed(t, &status) })
		if !awaitsPoll {
			// The preview warns of a body that looks like a record of a failure around the real message.
			first, err := store.Plans.FirstBody(ctx, id)
			return err == nil && !first.MayBeWrapper && !hasWarning(p, &status)
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return false
		}
	}
}

// differsFromQuestion reports whether the plan does something that the question has not said. The question promises to
// send all matching messages, unchanged, to where they have failed, and to skip the trial for at most shownWithoutTrial
// of them.
func differsFromQuestion(p *failures.Plan, shownWithoutTrial int64) bool {
	withoutTrial := p.Held.WithoutTrial // held messages wait on the broker, and some of them cannot have a trial
	if p.NoTrial {
		withoutTrial = p.Total
	}
	if withoutTrial > shownWithoutTrial {
		return true
	}
	isReadyReplay := p.Kind == failures.Replay && p.Stage == failures.Ready
	editsOrRedirects := len(p.Changes) > 0 || p.Queue != "" || p.AcceptOrigin
	leavesOutStored := len(p.Refused) > 0 || len(p.Taken) > 0 // Taken: by other plans
	leavesOutHeld := slices.ContainsFunc(p.Held.LeftOut, func(l failures.HeldLeftOut) bool { return !l.Postponed })
	if !isReadyReplay || editsOrRedirects || leavesOutStored || leavesOutHeld {
		return true
	}
	sendsAgain := len(p.Again()) > 0 // the filter names states of messages that were sent before
	return sendsAgain || len(p.SideEffects) > 0
}

// hasWarning reports whether the plan's preview would have a warning that matters. It ignores risks of the level Info.
// It also ignores that the service may still run the release in which the messages failed: the question's advice covers
// that, and the trial tests it.
func hasWarning(p failures.Plan, status *failures.Status) bool {
	p.Targets = slices.Clone(p.Targets)
	for i := range p.Targets {
		p.Targets[i].FailedIn = "" // the release in which they failed; clearing it removes that warning
	}
	// The warnings are texts without a level, and include one for each risk. So count those that do not matter.
	routine := 0
	for _, r := range p.Risks(status) {
		if r.Level == queues.Info {
			routine++
		}
	}
	return len(p.Warnings(status)) > routine
}
