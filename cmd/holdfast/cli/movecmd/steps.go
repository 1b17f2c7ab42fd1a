package movecmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// A discard or an export may work in several failure queues. It first counts the selected messages in each, so that it
// can show them and ask once. The result is one step for each queue, and the command then runs those steps.
// step_counter.go makes them.

// moveStep is a command's work in one queue.
type moveStep struct {
	triage.Place
	triage.Bounds

	expected     int  // how many messages it is about to take
	total        int  // how many the queue has
	hasUnchecked bool // the filter could not judge every message

	inPlace string // why the first selected message that waits in place cannot be removed
}

// moveSteps are all steps of a command.
type moveSteps struct {
	steps    []moveStep
	expected int // the sum of all steps
	hidden   int // messages that no scan can reach: see [queuesession.Coverage.Hidden]
}

// count finds out how many messages the step would take, and adds them to preview. It removes none of them.
//
// If the step takes a whole queue, the depth is enough. Otherwise count scans the queue, and puts the selected messages
// into the set s.Counted, which limits the step to those very messages. To force the scan, set s.Counted to an empty
// set beforehand.
func (s *moveStep) count(ctx context.Context, from broker.Sifter, depth broker.Depth, preview *preview) (found triage.Outcome, err error) {
	takesWholeQueue := s.Select.Empty() && s.Of == ""
	if takesWholeQueue && s.Counted == nil && depth.Messages > 0 {
		found = triage.Outcome{Total: depth.Messages, Moved: queuesession.CapAtLimit(depth.Messages, s.Limit)}
		preview.addUnread(s.Queue, found.Moved, depth.Approximate)
	} else {
		found, err = s.scan(ctx, from, preview)
	}
	s.expected = found.Moved
	s.total = max(s.Window, found.Total)
	s.hasUnchecked = found.Unchecked.Count > 0
	return found, err
}

func (s *moveStep) scan(ctx context.Context, from broker.Sifter, preview *preview) (triage.Outcome, error) {
	s.Counted = triage.Counted{}
	var unknown unknownOriginCount
	options := triage.ListOptions{Select: s.Select, Limit: s.Limit, Window: s.Window}
	found, err := triage.List(ctx, from, s.Place, options, func(m *broker.Stored) error {
		s.Counted.Add(m)
		s.inPlace = cmp.Or(s.inPlace, m.InPlace)
		unknown.add(m)
		preview.add(m)
		return nil
	})
	unknown.warn(preview.r, s.Place)
	warnUnmatched(preview.r, s.Queue, s.Select, found)
	return found, err
}

// describeCount returns a phrase such as "5 of 20". It says so if the numbers are the broker's estimate.
func (s *moveStep) describeCount(depth broker.Depth, hidden int) string {
	wasScanned := s.Counted != nil
	switch {
	case !depth.Approximate:
		return fmt.Sprintf("%d of %d", s.expected, depth.Messages+hidden)
	case wasScanned:
		return fmt.Sprintf("%d of %d", s.expected, s.total)
	case s.Limit > 0:
		return fmt.Sprintf("up to %d of an estimated %d", s.Limit, depth.Messages)
	}
	return fmt.Sprintf("all that match of an estimated %d", depth.Messages)
}

// run calls do for each step, until one fails, and prints one result for all.
func (counted moveSteps) run(reporter *resultReporter, do func(triage.Place, triage.Bounds) (triage.Outcome, error)) error {
	var all triage.Outcome
	var err error
	limit := 0
	for _, step := range counted.steps {
		limit = max(limit, step.Limit)               // The first step has the whole --limit, and later ones what is left of it.
		outcome := triage.Outcome{Total: step.total} // After an error, the remaining steps count as not reached.
		if err == nil {
			outcome, err = do(step.Place, reporter.withProgress(step.Bounds, step.expected))
			addMissingAsGone(&outcome, step.Bounds, step.expected, err)
		}
		all.Add(outcome)
	}
	reporter.hidden = counted.hidden
	err = reporter.finish(all, err)
	if reporter.keepsMessages {
		return err
	}
	return addLimitAdvice(err, limit, all.Moved)
}

// addMissingAsGone corrects the outcome of an operation that was limited to the counted messages, and has ended with
// err. If somebody has taken some of those, and new ones have arrived instead, the scan sees a full queue, and calls
// the new ones unmatched. The user should hear that the counted ones are gone.
func addMissingAsGone(outcome *triage.Outcome, bounds triage.Bounds, expected int, err error) {
	missing := expected - outcome.Moved - outcome.Failed - outcome.Gone
	if bounds.Counted != nil && err == nil && missing > 0 {
		outcome.Gone += missing
		outcome.Unmatched = max(outcome.Unmatched-missing, 0)
	}
}

// removalChecker returns the checker of a command that removes messages, and sends no copies.
func removalChecker(session *queuesession.Session) *moves.Checker {
	return moves.New(refusingLiveWork(session, moves.Config{Move: queues.Move{Kind: queues.Discard}, Driver: session.Driver}))
}

// readingChecker is the checker of an export that removes nothing. It accepts messages that may be live work.
func readingChecker(session *queuesession.Session) *moves.Checker {
	return moves.New(moves.Config{Move: queues.Move{Kind: queues.Discard}, Driver: session.Driver})
}

// refusingLiveWork makes a checker refuse a message without a record of a failure, if its queue may be a work queue.
// The count may have looked for such messages too, but more can arrive after it.
func refusingLiveWork(session *queuesession.Session, config moves.Config) moves.Config {
	config.Describe = func(_ context.Context, queue string) queues.FailureQueue { return session.Queues.Describe(queue) }
	config.Unrecorded = queuesession.LacksFailureRecord
	return config
}

// affectedQueues names the failure queues in which messages were counted.
func (s moveSteps) affectedQueues() string {
	var names []string
	for _, step := range s.steps {
		if step.expected > 0 {
			names = append(names, step.Queue)
		}
	}
	return cmdutil.ListQueues(names)
}
