package movecmd

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// countMatching counts the messages that a command would move or refuse, and those that could not be
// browsed. It moves none, and restricts b to the counted messages.
func (v *moveRun) countMatching(ctx context.Context, s broker.Sifter, p triage.Place, depth broker.Depth, b *triage.Bounds) (triage.Outcome, error) {
	if b.Select.Empty() && p.Of == "" && b.Counted == nil && depth.Messages > 0 {
		found := triage.Outcome{Total: depth.Messages, Moved: queuesession.CapAtLimit(depth.Messages, b.Limit)}
		v.preview.addUnread(p.Queue, found.Moved, depth.Approximate)
		return found, nil
	}
	b.Counted = triage.Counted{}
	var unknown unknownOriginCount
	outcome, err := triage.List(ctx, s, p, triage.ListOptions{Select: b.Select, Limit: b.Limit, Window: b.Window}, func(m *broker.Stored) error {
		b.Counted.Add(m)
		unknown.add(m)
		v.preview.add(m)
		return nil
	})
	unknown.warn(v.Runtime, p)
	warnUnmatched(v.Runtime, p.Queue, b.Select, outcome)
	return outcome, err
}

// share formats a count such as "5 of 20", and marks one that no scan has confirmed.
func share(found triage.Outcome, depth broker.Depth, hidden int, b triage.Bounds) string {
	switch {
	case !depth.Approximate:
		return fmt.Sprintf("%d of %d", found.Moved, depth.Messages+hidden)
	case b.Counted != nil:
		return fmt.Sprintf("%d of %d", found.Moved, found.Total)
	case b.Limit > 0:
		return fmt.Sprintf("up to %d of an estimated %d", b.Limit, depth.Messages)
	}
	return fmt.Sprintf("all that match of an estimated %d", depth.Messages)
}

// unknownOriginCount counts picked messages whose queue is not known. Whoever names a queue expects only its
// messages, but in an error queue that services share, these may be anybody's.
type unknownOriginCount int

func (n *unknownOriginCount) add(m *broker.Stored) {
	if !triage.OriginKnown(m) {
		*n++
	}
}

func (n *unknownOriginCount) warn(r *cmdutil.Runtime, p triage.Place) {
	if *n > 0 && p.Of != "" {
		r.Warnf("%s: this includes %s of unknown queues: if other services use it, too, pick yours with --header or --group", p.Queue, textfmt.Count(int(*n), "message"))
	}
}

// countMissing counts as gone the messages that others have replaced since they were counted.
func countMissing(o *triage.Outcome, b triage.Bounds, goal int, err error) {
	if more := goal - o.Moved - o.Failed - o.Gone; b.Counted != nil && err == nil && more > 0 {
		o.Gone += more
		o.Unmatched = max(o.Unmatched-more, 0)
	}
}

// moveStep is a command's work in one queue.
type moveStep struct {
	triage.Place
	triage.Bounds
	expected int // how many messages it is about to move
	total    int

	unchecked bool // the filter could not judge every message
}

// prepareSteps counts and announces the messages to move in each queue. goal is their sum. doing is a word such as
// "writing", which a discard does not need.
func (v *moveRun) prepareSteps(ctx context.Context, search *queueSearch, pick *queuesession.Selector, doing string) (steps []moveStep, goal int, err error) {
	selection, err := pick.Selection()
	if err != nil {
		return nil, 0, err
	}
	v.preview = newPreview(v.Runtime, selection, v.irreversible)
	intent := v.intent(selection, pick.Limit)
	places, err := search.placesToScan(ctx, selection, intent)
	if err != nil {
		return nil, 0, err
	}
	for _, p := range places {
		depth, err := search.Reader.CountAndCheck(ctx, search.from, p, intent, selection.IDs...)
		if err != nil {
			return nil, 0, err
		}
		v.hidden += search.Coverage.Hidden(p.Queue)
		if depth.Empty() || pick.Limit > 0 && goal == pick.Limit {
			continue
		}
		s := moveStep{Place: p, Bounds: triage.Bounds{Select: selection, Limit: max(pick.Limit-goal, 0), Window: triage.WindowOf(depth)}}
		if err := v.countStep(ctx, search, depth, &s); err != nil {
			return nil, 0, err
		}
		v.announceStep(s, doing, depth, search.Coverage.Hidden(p.Queue))
		steps = append(steps, s)
		goal = goal + s.expected
	}
	v.preview.print(v.isDryRun)
	pick.TakeInexactNotices().Print(v.Runtime)
	if goal == 0 && len(selection.IDs) > 0 && !search.Coverage.Incomplete {
		return nil, 0, pick.NotFound(selection.IDs)
	}
	return steps, goal, nil
}

// announceStep is silent for a discard, which has a line for each group instead.
func (v *moveRun) announceStep(s moveStep, doing string, depth broker.Depth, hidden int) {
	if !v.irreversible {
		v.Notef("%s: %s %s failed messages", s.Queue, doing, share(triage.Outcome{Moved: s.expected, Total: s.total}, depth, hidden, s.Bounds))
	}
}

// countStep finds out how many messages a step is about to move.
func (v *moveRun) countStep(ctx context.Context, search *queueSearch, depth broker.Depth, s *moveStep) error {
	countsAsDelivery := search.Coverage.CostOf(s.Queue).Level == readcost.Costs
	if depth.Approximate && countsAsDelivery && !v.needsCount(s) { // such a broker would count this scan too
		s.expected = max(depth.Messages, 1)
		s.total = depth.Messages
		v.preview.addUnread(s.Queue, depth.Messages, true)
		return nil
	}
	if v.keepsCounted(depth, s) || v.irreversible && isWorthPreview(search.Session, s.Queue, depth) {
		s.Counted = triage.Counted{}
	}
	found, err := v.countMatching(ctx, search.from, s.Place, depth, &s.Bounds)
	if err != nil {
		return err
	}
	if v.irreversible && found.Refused > 0 { // the command would take the first with that id, which may be the wrong one
		return ambiguousIDError("discarded", s.Queue)
	}
	if found.Moved > 0 && !v.readOnly {
		if err := queues.CheckRemoval(ctx, search.Driver, s.Queue); err != nil {
			return err
		}
	}
	s.expected = found.Moved
	s.unchecked = found.Unchecked.Count > 0
	s.total = max(s.Window, found.Total)
	search.Coverage.RecordScan(s.Queue, found).Print(v.Runtime)
	recordAllSkipped(search.Session, s.Queue, found).Print(v.Runtime)
	if queuesession.TakenByOthers(found) > 0 {
		v.Warnf("%s: %s could not be looked at: another client has them unacknowledged, as a replay does", s.Queue, textfmt.Count(found.Gone, "message"))
		search.Coverage.Incomplete = true
	}
	return nil
}

// needsCount is false if nobody is asked, and the move itself can find its messages.
func (v *moveRun) needsCount(s *moveStep) bool {
	return v.exactCount || !v.Yes && !v.readOnly || s.Limit > 0 || len(s.Select.IDs) > 0
}

// printDryRun ends a dry run: would is "would discard".
func (v *moveRun) printDryRun(steps []moveStep, would string) error {
	o := triage.Outcome{Total: v.hidden}
	for _, s := range steps {
		o.Total = o.Total + s.total
		o.Moved = o.Moved + s.expected
	}
	if !v.JSON() {
		_, err := fmt.Fprintf(v.Stdout, "dry run: %s %d of %d; nothing was %s\n", would, o.Moved, o.Total, v.pastVerb)
		return err
	}
	return v.EmitJSON(resultLine{Type: "result", Verb: v.pastVerb, DryRun: true, Outcome: o, Kept: o.Total})
}

// runSteps runs the steps in order, up to the first error, and prints their total.
func (v *moveRun) runSteps(steps []moveStep, do func(triage.Place, triage.Bounds) (triage.Outcome, error)) error {
	var all triage.Outcome
	var err error
	limit := 0
	for _, s := range steps {
		limit = max(limit, s.Limit) // the first step has all of it
		outcome := triage.Outcome{Total: s.total}
		if err == nil {
			outcome, err = do(s.Place, v.withProgress(s.Bounds, s.expected))
			countMissing(&outcome, s.Bounds, s.expected, err)
		}
		all.Add(outcome)
	}
	err = v.finish(all, err)
	if v.readOnly {
		return err
	}
	return warnOfLimit(err, limit, all.Moved)
}

// removalChecker returns the checker of a command that removes messages, and sends no copies.
func removalChecker(session *queuesession.Session) *moves.Checker {
	return moves.New(refusingLiveWork(session, moves.Config{Move: queues.Move{Kind: queues.Discard}, Driver: session.Driver}))
}

// refusingLiveWork lets a checker refuse each message that may be live work, and no failure. The count has looked for such
// messages too, but more can arrive after it.
func refusingLiveWork(session *queuesession.Session, config moves.Config) moves.Config {
	config.Describe = func(_ context.Context, queue string) queues.FailureQueue { return session.Queues.Describe(queue) }
	config.Unrecorded = queuesession.LacksFailureRecord
	return config
}

// intent tells the reader how many of a queue's messages the run will remove.
func (v *moveRun) intent(selection triage.Selection, limit int) queuesession.Intent {
	switch {
	case v.readOnly:
		return queuesession.Browse
	case v.exactCount: // The count scans the queue, and gives every message back.
		return queuesession.RemoveSome
	}
	return removalIntent(selection, limit)
}

func removalIntent(selection triage.Selection, limit int) queuesession.Intent {
	if selection.Empty() && limit == 0 {
		return queuesession.RemoveAll
	}
	return queuesession.RemoveSome
}

// keepsCounted reports whether the move must take exactly the messages that were counted.
func (v *moveRun) keepsCounted(depth broker.Depth, s *moveStep) bool {
	questionMayWait := v.irreversible && v.StdinTerminal && !v.Yes
	return questionMayWait || depth.Approximate && (v.exactCount || s.Limit > 0) // the next queue gets the rest of the limit
}
