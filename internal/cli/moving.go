package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

// moving is what the verbs have in common that take messages away from where
// they wait: they count first, ask, show how far they are, and say what they
// did, in every case.
type moving struct {
	*root
	done string // what happened to a message: "replayed"
	id   string // of a replay
	from string // where the messages wait; empty for several places

	forGood bool // there is no way back, so that only what was counted is moved, also without a filter
	leaves  bool // the messages stay, so the next run begins with the same ones
	spread  bool // a copy goes to every subscriber, so one that fails may still reach some
	byPlace bool // a message is named by its place

	outcome  triage.Outcome // once it is finished
	told     bool           // the result was printed
	refusals int
	failures int
	failure  error // the first refused permission, or else the last one
	progress *progress
}

// maxRefusals is how many refused messages are listed for people. Machines get
// all of them.
const maxRefusals = 10

// bounds completes b with what shows the way.
func (v *moving) bounds(b triage.Bounds, goal int) triage.Bounds {
	v.progress = v.newProgress(v.done, goal)
	v.byPlace = slices.ContainsFunc(b.Select.IDs, isPlace)
	b.Moved, b.Refused, b.Failed = v.progress.moved, v.refused, v.failed
	return b
}

// stayLine is one message in --output json that stays although it was picked.
type stayLine struct {
	Type      string `json:"type"` // "refused", or "failed": its copy did not arrive
	ID        string `json:"id,omitempty"`
	MessageID string `json:"message_id,omitempty"`
	Position  int    `json:"position"`
	Key       string `json:"key"`
	Why       string `json:"why"`
}

func (v *moving) refused(f triage.Refusal) {
	v.refusals++
	v.stays("refused", v.refusals, f.Message, f.Why)
}

func (v *moving) failed(m *broker.Stored, err error) {
	v.failures++
	if !is(v.failure, broker.ErrPermission) {
		v.failure = err
	}
	v.stays("failed", v.failures, m, err.Error())
}

// stays says why the nth message of its kind stays where it is.
func (v *moving) stays(what string, n int, m *broker.Stored, why string) {
	e := triage.NewEntry(m, triage.Detail{})
	if v.json() {
		// The result line comes whatever becomes of this one.
		_ = v.emit(stayLine{Type: what, ID: e.ID, MessageID: e.MessageID, Position: e.Position, Key: e.Key, Why: why})
		return
	}
	if v.progress != nil {
		v.progress.clear()
	}
	switch {
	case n <= maxRefusals:
		v.say("%s #%d %s key %q: %s", what, e.Position, printable(orDash(triage.Name(m))), e.Key, printable(why))
	case n == maxRefusals+1:
		v.say("%s more, which are counted below (--output json lists all)", what)
	}
}

// resultLine is the last line of --output json.
type resultLine struct {
	Type     string `json:"type"` // always "result"
	Verb     string `json:"verb"`
	From     string `json:"from,omitempty"` // where they wait; empty for several places
	DryRun   bool   `json:"dry_run,omitempty"`
	ReplayID string `json:"replay_id,omitempty"`
	triage.Outcome
	Kept  int    `json:"kept"`
	Left  int    `json:"left"`
	Error string `json:"error,omitempty"`
}

// finish prints what was done, and turns "less than was asked" into an error.
func (v *moving) finish(o triage.Outcome, err error) error {
	v.outcome = o
	if v.progress != nil {
		v.progress.clear()
	}
	stopped := errors.Is(err, context.Canceled)
	if printErr := v.print(o, err); err == nil {
		err = printErr
	}
	switch {
	case stopped && is(err, broker.ErrUnknown, broker.ErrDetached): // copies or removals are in doubt, and err says so
		err = errors.Join(incomplete("stopped after "+english.Count(o.Moved, "message")), err)
	case stopped && v.leaves:
		err = incomplete(fmt.Sprintf("stopped after %s; %d were not looked at; the next run begins with the first message again",
			english.Count(o.Moved, "message"), o.Left()))
	case stopped:
		err = incomplete(fmt.Sprintf("stopped after %s; %d were not looked at; run the same command again to continue",
			english.Count(o.Moved, "message"), o.Left()))
	case err == nil:
		err = v.undone(o)
	}
	if err != nil && v.byPlace && o.Moved > 0 { // the same command would take other messages
		return fmt.Errorf("%w\nthe places have changed where messages have left: look with peek first, and name the rest by their ids", err)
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

// undone is an error if a verb that ran to its end has done less than was asked.
func (v *moving) undone(o triage.Outcome) error {
	switch {
	case is(v.failure, broker.ErrPermission):
		return fmt.Errorf("no copy of %s arrived, so they stay: %w", english.Count(o.Failed, "message"), v.failure)
	case v.spread && is(v.failure, broker.ErrRefused):
		return incomplete(fmt.Sprintf("the copies of %s failed, so they stay. If one subscriber's queue is full, the others may have got these copies, "+
			"and get them again with each replay: check that before you run the same command again", english.Count(o.Failed, "message")))
	case o.Failed > 0:
		return incomplete(fmt.Sprintf("no copy of %s arrived, so they stay: %s", english.Count(o.Failed, "message"), advice(v.failure)))
	case o.Gone > 0:
		return incomplete(fmt.Sprintf("%s that had been counted could not be found: somebody else took them, or is looking at them; run the same command again to find out",
			english.Count(o.Gone, "message")))
	case o.Refused > 0:
		return incomplete(fmt.Sprintf("%s refused and left where they were", english.Count(o.Refused, "message")))
	}
	return nil
}

// ended prints the result of a verb that ended before it had one: machines get it in any case.
func (v *moving) ended(err error) error {
	if !v.json() || v.told {
		return err
	}
	return errors.Join(err, v.print(v.outcome, err))
}

func (v *moving) print(o triage.Outcome, err error) error {
	v.told = true
	if v.json() {
		line := resultLine{
			Type: "result", Verb: v.done, From: v.from, ReplayID: v.id, Outcome: o, Kept: o.Kept(), Left: o.Left(),
		}
		if err != nil {
			line.Error = err.Error()
		}
		return v.emit(line)
	}
	text := fmt.Sprintf("%s %d, kept %d%s, failed %d", v.done, o.Moved, o.Kept(), keptWhy(o), o.Failed)
	if o.Gone > 0 {
		text += fmt.Sprintf(", gone %d", o.Gone)
	}
	if v.id != "" {
		text += "; replay id " + v.id
	}
	_, printErr := fmt.Fprintln(v.Stdout, text)
	return printErr
}

// keptWhy says why messages stay, in brackets; nothing when none do.
func keptWhy(o triage.Outcome) string {
	var parts []string
	add := func(n int, what string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", what, n))
		}
	}
	add(o.Refused, "refused")
	add(o.Unmatched, "not matching")
	add(o.Elsewhere, "of other queues")
	add(o.Unknown, "of unknown queues")
	add(o.Left(), "not reached")
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

// countMatching says how many messages a verb would move or refuse, without moving any, and how many
// could not be looked at. From then on b is about those that were counted.
func (r *root) countMatching(ctx context.Context, s broker.Sifter, p triage.Place, b *triage.Bounds) (triage.Outcome, error) {
	if b.Select.Empty() && p.Of == "" && b.Counted == nil {
		return triage.Outcome{Moved: limited(b.Window, b.Limit)}, nil
	}
	b.Counted = triage.Counted{}
	var unknown strangers
	outcome, err := triage.List(ctx, s, p, triage.ListOptions{Select: b.Select, Limit: b.Limit, Window: b.Window}, func(m *broker.Stored) error {
		b.Counted.Add(m)
		unknown.add(m)
		return nil
	})
	unknown.warn(r, p)
	r.warnUnmatched(p.Queue, b.Select, outcome)
	return outcome, err
}

// strangers counts picked messages whose queue is not known. Whoever names a queue expects only its
// messages, but in an error queue that services share, these may be anybody's.
type strangers int

func (n *strangers) add(m *broker.Stored) {
	if !triage.OriginKnown(m) {
		*n++
	}
}

func (n *strangers) warn(r *root, p triage.Place) {
	if *n > 0 && p.Of != "" {
		r.warn("%s: this includes %s of unknown queues: if other services use it, too, pick yours with --header or --group", p.Queue, english.Count(int(*n), "message"))
	}
}

// missing finds out how many of the counted messages were not there any more, where others
// had taken their places.
func missing(o *triage.Outcome, b triage.Bounds, goal int, err error) {
	if more := goal - o.Moved - o.Failed - o.Gone; b.Counted != nil && err == nil && more > 0 {
		o.Gone += more
		o.Unmatched = max(o.Unmatched-more, 0)
	}
}

func limited(n, limit int) int {
	if limit > 0 {
		return min(n, limit)
	}
	return n
}

// step is what a verb does in one place.
type step struct {
	triage.Place
	triage.Bounds
	goal int // how many messages it is about to move
}

// plan counts what a verb is about to move, and says it: doing is "discarding".
func (v *moving) plan(ctx context.Context, b app.Broker, f *placeFlags, queues []string, pick *selectFlags, doing string) (steps []step, goal int, err error) {
	selection, err := pick.selection()
	if err != nil {
		return nil, 0, err
	}
	f.readOnly = v.leaves
	places, err := f.places(ctx, v.root, b, queues, selection)
	if err != nil {
		return nil, 0, err
	}
	for _, p := range places {
		depth, err := f.reachFor(ctx, v.root, b, p, selection.IDs...)
		if err != nil {
			return nil, 0, err
		}
		if depth.Messages == 0 || pick.limit > 0 && goal == pick.limit {
			continue
		}
		s := step{Place: p, Bounds: triage.Bounds{Select: selection, Limit: max(pick.limit-goal, 0), Window: depth.Messages}}
		if err := v.count(ctx, b, f, &s); err != nil {
			return nil, 0, err
		}
		v.say("%s: %s %d of %d waiting messages", p.Queue, doing, s.goal, depth.Messages)
		steps, goal = append(steps, s), goal+s.goal
	}
	if goal == 0 && len(selection.IDs) > 0 && !f.missed {
		return nil, 0, noSuchMessage(selection)
	}
	return steps, goal, nil
}

// count finds out how many messages a step is about to move.
func (v *moving) count(ctx context.Context, b app.Broker, f *placeFlags, s *step) error {
	if v.forGood && v.StdinTerminal && !v.yes { // the question may wait for long
		s.Counted = triage.Counted{}
	}
	found, err := v.countMatching(ctx, b, s.Place, &s.Bounds)
	if err != nil {
		return err
	}
	if v.forGood && found.Refused > 0 { // the verb would take the first with that id, which may be the wrong one
		return sameID("discarded", s.Queue)
	}
	s.goal = found.Moved
	f.noteSkipped(v.root, s.Queue, found)
	if found.Gone > 0 {
		v.warn("%s: %s could not be looked at: somebody else has them in hand, as a replay does", s.Queue, english.Count(found.Gone, "message"))
		f.missed = true
	}
	return nil
}

// rehearsed ends a dry run: would is "would discard".
func (v *moving) rehearsed(steps []step, would string) error {
	var o triage.Outcome
	for _, s := range steps {
		o.Total, o.Moved = o.Total+s.Window, o.Moved+s.goal
	}
	if !v.json() {
		_, err := fmt.Fprintf(v.Stdout, "dry run: %s %d of %d; nothing was %s\n", would, o.Moved, o.Total, v.done)
		return err
	}
	return v.emit(resultLine{Type: "result", Verb: v.done, DryRun: true, Outcome: o, Kept: o.Total})
}

// carryOut takes one step after the other, up to the first error, and says what was done in
// all of them.
func (v *moving) carryOut(steps []step, do func(triage.Place, triage.Bounds) (triage.Outcome, error)) error {
	var all triage.Outcome
	var err error
	limit := 0
	for _, s := range steps {
		limit = max(limit, s.Limit) // the first step has all of it
		outcome := triage.Outcome{Total: s.Window}
		if err == nil {
			outcome, err = do(s.Place, v.bounds(s.Bounds, s.goal))
			missing(&outcome, s.Bounds, s.goal, err)
		}
		all.Add(outcome)
	}
	err = v.finish(all, err)
	if v.leaves {
		return err
	}
	return warnOfLimit(err, limit, all.Moved)
}
