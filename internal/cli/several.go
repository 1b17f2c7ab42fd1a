package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/triage"
)

// stand is a place in which a verb acts, and the queues whose messages are meant.
type stand struct {
	triage.Place
	sources []string
}

// of is s for these sources, of which there is at least one.
func (s stand) of(sources []string) stand {
	if s.sources = sources; s.Of != "" {
		s.Of, s.Also = sources[0], sources[1:]
	}
	return s
}

// join adds the place of a source. Sources that share a queue get one stand: each pass may count towards
// a delivery limit, and shifts the positions of the messages that it leaves.
func join(all []stand, p triage.Place, source string) []stand {
	i := slices.IndexFunc(all, func(s stand) bool { return s.Queue == p.Queue && (s.Of == "") == (p.Of == "") })
	if i < 0 {
		return append(all, stand{p, []string{source}})
	}
	if !slices.Contains(all[i].sources, source) {
		all[i] = all[i].of(append(all[i].sources, source))
	}
	return all
}

// named are the places of these queues.
func (f *placeFlags) named(b broker.Places, queues []string) (all []stand) {
	for _, q := range queues {
		all = join(all, f.place(b, q), q)
	}
	return all
}

// find looks for picked messages in all queues, or in that of --from, and counts whose they
// are: a cause is no queue's own. What is held comes back by itself, and is left out.
func (f *placeFlags) find(ctx context.Context, r *root, b app.Broker, pick triage.Selection, each func(queue string, sources map[string]int)) error {
	waiting, err := f.unnamed(ctx, r)
	if err != nil {
		return err
	}
	found, closed := false, false
	for _, w := range waiting {
		if w.Role == doctor.RoleHold {
			continue
		}
		sources, why, err := f.sources(ctx, r, b, w, pick)
		if err != nil {
			return err
		}
		if why != "" {
			r.warn("%s was not looked at: %s", w.Queue, why)
			closed = true
		}
		if len(sources) > 0 {
			found = true
			each(w.Queue, sources)
		}
	}
	switch {
	case found, f.missed:
	case closed, f.drained.regrouped(ctx, pick.Groups):
		f.missed = true // they may be there
	default:
		r.say("no matching message is parked or dead-lettered; holdfast parked shows what waits%s", commaHint(pick))
	}
	return nil
}

// sources counts whose messages are picked in a queue, or says why it was not looked at.
func (f *placeFlags) sources(ctx context.Context, r *root, b app.Broker, w app.Waiting, pick triage.Selection) (sources map[string]int, why string, err error) {
	if _, reading := b.(*drained); !reading && f.drained.places[w.Queue] != nil { // divert has found none there
		return nil, "", nil
	}
	depth, why, err := f.enter(ctx, r, b, w)
	if isTaken(err) {
		f.missed = true
		return nil, err.Error(), nil
	}
	if err != nil || why != "" {
		return nil, why, err
	}
	sources = map[string]int{}
	var outcome triage.Outcome
	doubtful := 0
	if depth.Messages > 0 {
		outcome, err = triage.List(ctx, b, triage.Place{Queue: w.Queue}, triage.ListOptions{Select: pick, Window: depth.Messages}, func(m *broker.Stored) error {
			sources[triage.Source(m)]++
			if unrecorded(m) {
				doubtful++
			} else if f.from == "" {
				f.copies.add(m)
			}
			return nil
		})
	}
	f.alone(r, w.Queue, f.others(ctx, r, w.Queue, depth)+outcome.Gone)
	if closes(w, err) {
		return nil, forbidden, nil
	}
	if f.leavesUnrecorded(r, w, doubtful) {
		return nil, "", err
	}
	return sources, "", err
}

// bySource are the places of the queues that were named. Without a name they are all that
// have picked messages: for the queues that these go back to, or as a whole.
func (f *placeFlags) bySource(ctx context.Context, r *root, b app.Broker, queues []string, pick triage.Selection, whole bool) (all []stand, err error) {
	if len(queues) > 0 {
		return f.named(b, queues), nil
	}
	err = f.find(ctx, r, b, pick, func(queue string, sources map[string]int) {
		if whole {
			all = append(all, stand{triage.Place{Queue: queue}, nil})
			return
		}
		for _, q := range slices.Sorted(maps.Keys(sources)) {
			if q == "" {
				f.missed = true
				r.warn("%s: %s left out, since nothing says where they came from: --to-queue says where to send them", queue, count(sources[q], "message"))
				continue
			}
			all = join(all, triage.Place{Queue: queue, Of: q, Strict: true}, q)
		}
	})
	return all, err
}

// each calls do for one stand after the other, until as many messages were tried as o allows.
// What a verb leaves in one queue does not keep it from the next.
func (f *placeFlags) each(ctx context.Context, r *root, b app.Broker, queues []string, o triage.ReplayOptions, do func(at stand, limit int) (triage.Outcome, error)) error {
	stands, err := f.bySource(ctx, r, b, queues, o.Select, o.Force)
	if f.copies.best != "" { // if we chose one, the same command would replay another one next time
		return errors.Join(err, &incompleteError{"nothing was replayed, because " + f.copies.advice()})
	}
	errs := []error{err}
	tried := 0
	for _, at := range stands {
		if o.Limit > 0 && tried >= o.Limit {
			break
		}
		if ctx.Err() != nil { // the queue before may have ended without an error
			errs = append(errs, &incompleteError{"stopped before " + at.Queue})
			continue
		}
		outcome, err := do(at, max(o.Limit-tried, 0))
		f.noteSkipped(r, at.Queue, outcome)
		tried += outcome.Moved + outcome.Failed
		errs = append(errs, err)
	}
	return errors.Join(errs...)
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

// places are those of the named queues, or all that have such messages.
func (f *placeFlags) places(ctx context.Context, r *root, b app.Broker, queues []string, pick triage.Selection) (places []triage.Place, err error) {
	for _, at := range f.named(b, queues) {
		places = append(places, at.Place)
	}
	if len(queues) == 0 {
		err = f.find(ctx, r, b, pick, func(queue string, _ map[string]int) { places = append(places, triage.Place{Queue: queue}) })
	}
	return places, err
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
		v.warn("%s: %s could not be looked at: somebody else has them in hand, as a replay does", s.Queue, count(found.Gone, "message"))
		f.missed = true
	}
	return nil
}

func sameID(done, queue string) error {
	return &incompleteError{"nothing was " + done + ": different messages in " + queue + " have the same id. " +
		"Name the one that you mean by its place, which peek shows, or add a filter such as --header"}
}

func noSuchMessage(pick triage.Selection) error {
	return &incompleteError{"no such message: " + strings.Join(pick.IDs, ", ")}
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

// someQueues is for a verb that acts in several queues: those that are named, or all that
// have messages of a group.
func someQueues(cmd *cobra.Command, args []string) error {
	if err := strayWait(cmd, args); err != nil {
		return err
	}
	if slices.Contains(args, "") { // with --from it would stand for every queue
		return errors.New("the name of a queue is empty")
	}
	if len(args) == 0 && !cmd.Flags().Changed("group") && !cmd.Flags().Changed("from") {
		return errors.New(cmd.Name() + " needs the name of a queue, or several: holdfast " + cmd.Use + "; or --group, which acts on every queue with that cause")
	}
	return nil
}
