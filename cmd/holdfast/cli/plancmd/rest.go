package plancmd

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// A queue's failed messages can be in two places: the failure store may take its parked messages, while its dead
// letters stay on the broker. One replay covers both, with one question. A plan sends the stored messages, and the
// command itself sends "the rest" from the broker, once the plan's trial (its first few messages) has passed.

// Rest describes the messages that a replay sends from the broker, in addition to its plan.
type Rest struct {
	Messages   int
	IsEstimate bool     // Messages is not exact
	Queues     []string // the queues to which they go
}

// RestFunc counts and shows the rest, calls start, and sends the rest if start returns nil. planned is the number of
// messages in the plan. start asks the one question for both parts, and starts the plan. In a dry run start is nil, and
// the function prints the result for both parts.
type RestFunc func(ctx context.Context, planned int, start func(Rest) error) error

// unlessLimitReached returns rest, or nil if the planned messages have used up --limit.
func (rest RestFunc) unlessLimitReached(planned int64, limit int) RestFunc {
	if limit > 0 && planned >= int64(limit) {
		return nil
	}
	return rest
}

// startWithRest shows the plan, asks, starts it, and sends the rest. If started is true, err concerns only the rest.
func (v *View) startWithRest(ctx context.Context, a *Action) (started bool, err error) {
	if err := v.checkAndPreview(ctx); err != nil {
		return false, err
	}
	v.warnOfSuperseded(ctx, &a.Management)
	start := func(rest Rest) error {
		if err := v.refuseIfAllSuperseded(a.Schedule); err != nil && rest.Messages == 0 {
			return err
		}
		if err := v.confirmAndStart(ctx, a, rest); err != nil {
			return err
		}
		started = true
		v.waiting.onPoll = a.WhileWaiting
		v.waiting.setDeadline(a.Wait, v.Args)
		return v.awaitTrial(ctx, rest)
	}
	if sendRest := a.Rest.unlessLimitReached(v.Plan.Total, a.Limit); sendRest != nil {
		err = sendRest(ctx, int(v.Plan.Total), start)
	} else {
		err = start(Rest{})
	}
	return started, err
}

// awaitTrial returns nil once the plan has passed its trial. The rest has no trial of its own, so it must not be sent
// before.
func (v *View) awaitTrial(ctx context.Context, rest Rest) error {
	if rest.Messages == 0 {
		return nil
	}
	restText := textfmt.Count(rest.Messages, "message") + " on the broker"
	err := v.refresh(ctx)
	if err == nil && v.Plan.Stage == failures.Trying {
		v.Notef("waiting for the trial of plan %d before sending %s", v.Plan.ID, restText)
	}
	began := time.Now()
	hasTime := func() bool { return time.Since(began) < cmdutil.DefaultWait && !v.waiting.isOver() }
	trialRuns := func() bool { return v.Plan.Stage == failures.Trying && v.Snapshot.Served } // only while a serve runs
	for err == nil && trialRuns() && hasTime() {
		err = v.waitAndRefresh(ctx)
	}
	hasPassed := v.Plan.Stage == failures.Running || v.Plan.Stage == failures.Finished
	if err == nil && !hasPassed {
		err = cmdutil.Incomplete(fmt.Sprintf("this leaves %s, because plan %d has not passed its trial: run the same command again when it has", restText, v.Plan.ID))
	}
	return err
}
