package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Once a service is fixed, an operator can resume its held messages, which returns them at once. The console moves them
// itself, within the request.

// resumeHold finds the queue that the request names, and resumes its held messages. The queue must be among the
// broker's source queues, or be known to have held messages.
func resumeHold(rc *requestContext) (actionResult, error) {
	queue := rc.params.text("queue")
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == rc.params.text("broker") })
	if i < 0 || !rc.canOperate(rc.params.text("broker"), queue) || !mayHaveHold(rc, rc.Brokers[i], queue) {
		return actionResult{}, httpErrorf(http.StatusNotFound, "you have no queue %.60q on the broker %.60q", queue, rc.params.text("broker"))
	}
	defer rc.pollAfterMove()
	return resumeOn(rc, rc.Brokers[i], queue)
}

func mayHaveHold(rc *requestContext, b Broker, queue string) bool {
	if slices.Contains(b.sources(), queue) {
		return true
	}
	const noHistory = 0
	recorded, _ := rc.scopedStore.SourceQueues().Detail(rc.ctx, incident.Survey{}, rc.params.source(), noHistory) // zero for an unknown queue
	return recorded.Held > 0 || recorded.HeldAfterLastAttempt() > 0
}

// resumeOn moves the messages in the hold queue of a source queue back into that source queue.
func resumeOn(rc *requestContext, b Broker, queue string) (actionResult, error) {
	driver := b.Driver
	holdQueue := triage.Place{Queue: driver.HoldPlace(queue)}
	holds := contents.HoldsOf(driver)
	// Other readers of the hold in this process would hide messages from the move.
	unlock, err := holds.LockToMove(rc.ctx, holdQueue.Queue)
	if err != nil {
		return actionResult{}, err
	}
	defer unlock()
	// If another reader still has some of the messages, the depth leaves them out.
	hold, hasOtherReader, err := holds.Inspect(rc.ctx, holdQueue.Queue)
	depth := hold.Depth
	cost := hold.Cost(rc.ctx, readcost.OwnQueue)
	retryQueue, retryBounds, retrying, retryErr := moves.RetryingInPlace(rc.ctx, driver, queue, triage.Bounds{})
	err = cmp.Or(err, retryErr)
	total := depth.Messages + retrying
	switch {
	case err != nil:
		return actionResult{}, httpErrorf(http.StatusBadGateway, "nothing was resumed: %v", err)
	case cost.Level == readcost.Costs: // for example, the broker counts each read as a delivery
		return actionResult{}, httpErrorf(http.StatusConflict, "nothing was resumed, because it has a side effect: %s. To accept that: holdfast resume --allow-side-effects %s",
			cost.Warning(), textfmt.ShellOperands(queue))
	case depth.Empty() && hasOtherReader:
		return actionResult{}, httpErrorf(http.StatusConflict, "nothing was resumed: %s. Try again", moves.HoldWasChanging)
	case depth.Empty() && retrying == 0:
		return actionResult{Location: linkAfterResume(rc, 0)}, nil
	}
	var warnings []string
	if hasOtherReader {
		warnings = append(warnings, "some messages may still be held: "+moves.HoldWasChanging)
	}
	checker, err := newResumeChecker(rc, b, queue, total, func(r queues.Risk) { warnings = append(warnings, r.Text()) })
	if err != nil {
		return actionResult{}, err
	}
	started := failures.Event{Action: "resume started", Broker: b.Name, Queue: queue, Count: int64(total), Detail: strings.Join(warnings, "; ")}
	if err := rc.scopedStore.Record(rc.ctx, started, rc.whoAndWhy()); err != nil {
		return actionResult{}, err
	}
	// The cached reads of the hold are about to become wrong.
	defer rc.heldReads.Forget()
	outcome, err := checker.Resume(rc.ctx, driver, holdQueue, queue, triage.Bounds{Window: triage.WindowOf(depth)})
	if err == nil && retrying > 0 {
		var woken triage.Outcome
		woken, err = checker.Resume(rc.ctx, driver, retryQueue, queue, retryBounds)
		outcome.Add(triage.Outcome{Moved: woken.Moved, Failed: woken.Failed, Refused: woken.Refused})
	}
	if err != nil || isIncomplete(outcome) {
		return actionResult{}, resumeError(fmt.Sprintf("resumed %d of %d messages; the others return when their hold ends", outcome.Moved, total), queue, err)
	}
	return actionResult{Location: linkAfterResume(rc, outcome.Moved), Count: int64(outcome.Moved), Warnings: warnings}, nil
}

// newResumeChecker returns the checker through which the messages must be moved, or an error if it refuses the move.
// Pressing the button counts as a yes to its warnings, but does not override a refusal.
func newResumeChecker(rc *requestContext, b Broker, queue string, count int, warn func(queues.Risk)) (*moves.Checker, error) {
	accepted, err := queues.ParseCodes(rc.params.form["accept_risk"])
	if err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	move := queues.Move{Kind: queues.Resume, Ours: true, Accepted: accepted} // Ours: a Holdfast consumer has held them
	checker := moves.New(moves.Config{Move: move, Driver: b.Driver, Rules: b.Rules, Yes: true, Warn: warn})
	if err := checker.Expect(rc.ctx, queue, count); err != nil {
		return nil, resumeError("nothing was resumed", queue, err)
	}
	return checker, nil
}

// isIncomplete reports whether a resume may have left messages in the hold. Those that were Gone may only have been
// with another reader.
func isIncomplete(o triage.Outcome) bool { return o.Failed+o.Refused+o.Gone > 0 || o.Incomplete != "" }

// linkAfterResume leads to the queue's page, which then says how many messages were resumed.
func linkAfterResume(rc *requestContext, resumed int) string {
	return fmt.Sprint(rc.params.source().Link(), "&resumed=", resumed)
}

// resumeError words a resume that was refused or is incomplete. result says what was done, and err may be nil.
func resumeError(result, queue string, err error) error {
	refused, isRefusal := errors.AsType[*moves.RefusedError](err)
	switch {
	case isRefusal && refused.Code.Acceptable():
		return httpErrorf(http.StatusConflict, "%s: %v. To accept that risk: holdfast resume --accept-risk %s %s", result, err, refused.Code, textfmt.ShellOperands(queue))
	case isRefusal:
		return httpErrorf(http.StatusConflict, "%s: %v", result, err)
	case err != nil:
		return httpErrorf(http.StatusBadGateway, "%s: %v", result, err)
	}
	return httpErrorf(http.StatusBadGateway, "%s", result)
}
