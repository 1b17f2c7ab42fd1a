package movecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// moveRun is the shared part of the commands that move or remove messages. They count, ask, show
// progress, and always print a result.
type moveRun struct {
	*cmdutil.Runtime
	pastVerb string // what happened to a message: "replayed"
	replayID string // of a replay
	from     string // where the messages wait; empty for several queues

	irreversible bool // only the counted messages are moved, even without a filter
	exactCount   bool // an estimate will not do
	isDryRun     bool // of a discard, whose preview is then its result
	readOnly     bool // the messages stay, so the next run begins with the same ones
	fansOut      bool // a copy goes to every subscriber, so one that fails may still reach some
	mayLeave     bool // the messages also leave by themselves
	isPart       bool // the text has one result for all parts
	byPosition   bool // a message is named by its position

	hidden int // messages that no scan can reach: see [queuesession.Coverage.Hidden]

	outcome       triage.Outcome // once it is finished
	resultPrinted bool           // the result was printed
	reasons       []string       // that the text output has given for messages that stay
	unlisted      bool           // more messages stay than it has named
	failure       error          // the first refused permission, or else the last one
	progress      *cmdutil.Progress
	preview       *preview // once the count has begun
}

// maxListedMessages is how many messages of a kind the text output lists. JSON has all of them.
const maxListedMessages = 10

// withProgress adds the callbacks for progress, refusals and failures to b.
func (v *moveRun) withProgress(b triage.Bounds, goal int) triage.Bounds {
	v.progress = v.NewProgress(v.pastVerb, goal)
	v.byPosition = slices.ContainsFunc(b.Select.IDs, queuesession.IsPosition)
	b.Moved = v.progress.Update
	b.Refused = v.onRefused
	b.Failed = v.onFailed
	return b
}

// keptLine is a selected message that stays in its queue, in --output json.
type keptLine struct {
	Type      string      `json:"type"` // "refused", or "failed": its copy did not arrive
	ID        string      `json:"id,omitempty"`
	MessageID string      `json:"message_id,omitempty"`
	Position  int         `json:"position"`
	Key       string      `json:"key"`
	Why       string      `json:"why"`
	Code      queues.Code `json:"code,omitempty"` // of a refusal
}

func (v *moveRun) onRefused(f triage.Refusal) {
	v.reportKept("refused", f.Message, f.Why)
}

func (v *moveRun) onFailed(m *broker.Stored, err error) {
	if !cmdutil.IsAny(v.failure, broker.ErrPermission) {
		v.failure = err
	}
	v.reportKept("failed", m, err.Error())
}

// reportKept says why a message stays where it is. The text output has each reason once.
func (v *moveRun) reportKept(what string, m *broker.Stored, reason string) {
	why := cmdutil.WordRefusals(reason)
	e := triage.NewEntry(m, triage.Detail{})
	if v.JSON() {
		// The result line comes whatever becomes of this one.
		_ = v.EmitJSON(keptLine{Type: what, ID: e.ID, MessageID: e.MessageID, Position: e.Position, Key: e.Key, Why: why, Code: queues.CodeOf(reason)})
		return
	}
	if v.progress != nil {
		v.progress.Clear()
	}
	switch {
	case len(v.reasons) < maxListedMessages && !slices.Contains(v.reasons, why):
		v.reasons = append(v.reasons, why)
		v.Notef("%s #%d %s key %q: %s", what, e.Position, render.Printable(render.OrDash(triage.Name(m))), e.Key, render.Printable(why))
	case !v.unlisted:
		v.unlisted = true
		v.Notef("%s more, which are counted below (--output json lists all)", what)
	}
}

// resultLine is the last line of --output json.
type resultLine struct {
	Type     string      `json:"type"` // always "result"
	Verb     string      `json:"verb"`
	From     string      `json:"from,omitempty"` // where they wait; empty for several queues
	DryRun   bool        `json:"dry_run,omitempty"`
	Refusal  queues.Code `json:"refusal,omitempty"` // of a whole dry run
	ReplayID string      `json:"replay_id,omitempty"`
	triage.Outcome
	Kept  int    `json:"kept"`
	Left  int    `json:"left"`
	Error string `json:"error,omitempty"`
}

// finish prints what was done, and turns "less than was asked" into an error.
func (v *moveRun) finish(o triage.Outcome, err error) error {
	o.Total += v.hidden
	v.outcome = o
	if v.progress != nil {
		v.progress.Clear()
	}
	stopped := errors.Is(err, context.Canceled)
	if printErr := v.printOutcome(o, err); err == nil {
		err = printErr
	}
	switch {
	case stopped && cmdutil.IsAny(err, broker.ErrUnknown, broker.ErrDetached): // copies or removals are in doubt, and err says so
		err = errors.Join(cmdutil.Incomplete("stopped after "+textfmt.Count(o.Moved, "message")), err)
	case stopped && v.readOnly:
		err = cmdutil.Incomplete(fmt.Sprintf("stopped after %s; %d were not looked at; the next run begins with the first message again",
			textfmt.Count(o.Moved, "message"), o.Left()))
	case stopped:
		err = cmdutil.Incomplete(fmt.Sprintf("stopped after %s; %d were not looked at; run the same command again to continue",
			textfmt.Count(o.Moved, "message"), o.Left()))
	case err == nil:
		err = v.checkComplete(o)
	}
	if err != nil && v.byPosition && o.Moved > 0 { // the same command would take other messages
		return fmt.Errorf("%w\npositions change when messages leave: run peek first, and name the rest by their ids", err)
	}
	return err
}

// warnOfLimit adds to err that the same command would go beyond its limit. Many errors advise to run it again.
func warnOfLimit(err error, limit, moved int) error {
	if err == nil || limit == 0 || moved == 0 {
		return err
	}
	return fmt.Errorf("%w\nthis run has used %d of --limit %d, and the next one counts from 0: lower the limit first", err, moved, limit)
}

// CheckComplete is an error if a command that ran to its end has done less than was asked.
func (v *moveRun) checkComplete(o triage.Outcome) error {
	switch {
	case cmdutil.IsAny(v.failure, broker.ErrPermission):
		return fmt.Errorf("%s could not be sent, and nothing is lost: %w", textfmt.Count(o.Failed, "message"), v.failure)
	case o.Failed > 0 && cmdutil.IsAboutEmbeddedBroker(v.failure):
		return cmdutil.Incomplete(fmt.Sprintf("%s could not be sent: %v\n%s", textfmt.Count(o.Failed, "message"), v.failure, cmdutil.ErrorAdvice(v.failure)))
	case v.fansOut && cmdutil.IsAny(v.failure, broker.ErrRefused):
		return cmdutil.Incomplete(fmt.Sprintf("the copies of %s failed, so they stay. If one subscriber's queue is full, the others may have got these copies, "+
			"and get them again with each replay: check that before you run the same command again", textfmt.Count(o.Failed, "message")))
	case o.Failed > 0 && cmdutil.IsAny(v.failure, broker.ErrRefused):
		return cmdutil.Incomplete(fmt.Sprintf("the broker refused %s. The target may be full, or a message too large. "+
			"The originals are still in their queue: fix the cause, then run the same command again", textfmt.Count(o.Failed, "message")))
	case o.Failed > 0:
		return cmdutil.Incomplete(fmt.Sprintf("%s could not be sent: %s", textfmt.Count(o.Failed, "message"), cmdutil.ErrorAdvice(v.failure)))
	case queuesession.TakenByOthers(o) > 0 && !v.mayLeave:
		return cmdutil.Incomplete(fmt.Sprintf("%s that had been counted could not be found: somebody else took them, or is looking at them; run the same command again to find out",
			textfmt.Count(o.Gone, "message")))
	case o.Incomplete != "" && !v.mayLeave:
		return cmdutil.Incomplete("the result may be incomplete: " + o.Incomplete)
	case o.Refused > 0:
		return cmdutil.Incomplete(textfmt.Count(o.Refused, "message") + " refused and left in place")
	}
	return nil
}

// ensureJSONResult prints the result line if the command ended before it did. Scripts always get one.
func (v *moveRun) ensureJSONResult(err error) error {
	if !v.JSON() || v.resultPrinted {
		return err
	}
	return errors.Join(err, v.printOutcome(v.outcome, err))
}

func (v *moveRun) printOutcome(o triage.Outcome, err error) error {
	v.resultPrinted = true
	if v.JSON() {
		line := resultLine{
			Type: "result", Verb: v.pastVerb, From: v.from, ReplayID: v.replayID, Outcome: o, Kept: o.Kept(), Left: o.Left(),
		}
		if err != nil {
			line.Error = err.Error()
		}
		return v.EmitJSON(line)
	}
	if v.isPart {
		return nil
	}
	text := fmt.Sprintf("%s %d, kept %d%s, failed %d", v.pastVerb, o.Moved, o.Kept(), keptReasons(o), o.Failed)
	if o.Gone > 0 {
		text += fmt.Sprintf(", gone %d", o.Gone)
	}
	if v.replayID != "" {
		text += "; replay id " + v.replayID
	}
	_, printErr := fmt.Fprintln(v.Stdout, text)
	if o.Total == 0 && err == nil {
		v.NoteEmbeddedFolder()
	}
	return printErr
}

// keptReasons says why messages stay, in brackets; nothing when none do.
func keptReasons(o triage.Outcome) string {
	var parts []string
	add := func(n int, what string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", what, n))
		}
	}
	add(o.Refused, "refused")
	add(o.Unmatched-o.Unchecked.Count, "not matching")
	add(o.Unchecked.Count, "not checked")
	add(o.Elsewhere, "of other queues")
	add(o.Unknown, "of unknown queues")
	add(o.Left(), "not reached")
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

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

// prepareSteps counts and announces the messages to move in each queue. doing is a word such as
// "exporting", which a discard does not need.
func (v *moveRun) prepareSteps(ctx context.Context, b app.Broker, f *queuesession.Location, queues []string, pick *queuesession.Selector, doing string) (steps []moveStep, goal int, err error) {
	selection, err := pick.Selection()
	if err != nil {
		return nil, 0, err
	}
	v.preview = newPreview(v.Runtime, selection, v.irreversible)
	f.Purpose.ReadOnly = v.readOnly
	f.Purpose.TakesAll = !v.readOnly && !v.exactCount && selection.Empty() && pick.Limit == 0
	places, err := f.QueuesToScan(ctx, v.Runtime, b, queues, selection)
	if err != nil {
		return nil, 0, err
	}
	for _, p := range places {
		depth, err := f.PrepareBrowseByID(ctx, v.Runtime, b, p, selection.IDs...)
		if err != nil {
			return nil, 0, err
		}
		v.hidden += f.Coverage.Hidden(p.Queue)
		if depth.Empty() || pick.Limit > 0 && goal == pick.Limit {
			continue
		}
		s := moveStep{Place: p, Bounds: triage.Bounds{Select: selection, Limit: max(pick.Limit-goal, 0), Window: triage.WindowOf(depth)}}
		if err := v.countStep(ctx, b, f, depth, &s); err != nil {
			return nil, 0, err
		}
		v.announceStep(s, doing, depth, f.Coverage.Hidden(p.Queue))
		steps = append(steps, s)
		goal = goal + s.expected
	}
	v.preview.print(v.isDryRun)
	pick.NoteInexact(v.Runtime)
	if goal == 0 && len(selection.IDs) > 0 && !f.Coverage.Incomplete {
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
func (v *moveRun) countStep(ctx context.Context, b app.Broker, f *queuesession.Location, depth broker.Depth, s *moveStep) error {
	if depth.Approximate && f.Coverage.IsCostly(s.Queue) && !v.needsCount(s) { // such a broker would count this scan too
		s.expected = max(depth.Messages, 1)
		s.total = depth.Messages
		v.preview.addUnread(s.Queue, depth.Messages, true)
		return nil
	}
	if v.keepsCounted(depth, s) || v.irreversible && f.Coverage.MayPreview(v.Runtime, s.Queue, depth) {
		s.Counted = triage.Counted{}
	}
	found, err := v.countMatching(ctx, b, s.Place, depth, &s.Bounds)
	if err != nil {
		return err
	}
	if v.irreversible && found.Refused > 0 { // the command would take the first with that id, which may be the wrong one
		return queuesession.AmbiguousIDError("discarded", s.Queue)
	}
	if found.Moved > 0 && !v.readOnly {
		if err := queues.CheckRemoval(ctx, f.Broker.Broker, s.Queue); err != nil {
			return err
		}
	}
	s.expected = found.Moved
	s.unchecked = found.Unchecked.Count > 0
	s.total = max(s.Window, found.Total)
	f.Coverage.WarnIfDoubtful(v.Runtime, s.Queue, found)
	f.NoteSkipped(v.Runtime, s.Queue, found)
	if queuesession.TakenByOthers(found) > 0 {
		v.Warnf("%s: %s could not be looked at: another client has them unacknowledged, as a replay does", s.Queue, textfmt.Count(found.Gone, "message"))
		f.Coverage.Incomplete = true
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

// removalChecker returns the check for a command that copies nothing.
func removalChecker(f *queuesession.Location) *moves.Checker {
	return moves.New(f.WithSources(moves.Config{Move: queues.Move{Kind: queues.Discard}, Driver: f.Broker.Broker}))
}

// keepsCounted reports whether the move must take exactly the messages that were counted.
func (v *moveRun) keepsCounted(depth broker.Depth, s *moveStep) bool {
	questionMayWait := v.irreversible && v.StdinTerminal && !v.Yes
	return questionMayWait || depth.Approximate && (v.exactCount || s.Limit > 0) // the next queue gets the rest of the limit
}
