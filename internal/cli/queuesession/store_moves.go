package queuesession

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/triage"
)

// MoveRequest describes a command that moves messages, so that an equivalent plan can be made.
type MoveRequest struct {
	Queues          []string
	Selector        Selector
	NamedQueuesOnly bool           // it would refuse the messages of other queues than the named ones
	ConfirmsOrigins bool           // a person may confirm the queues that only headers name
	PlanArgs        []string       // of the plan that does the same
	ExportFile      string         // must have the messages before they are discarded
	NoPlanReason    string         // why no plan does
	Action          plancmd.Action // without its filter

	// AnnounceHeld is set if the command moves held messages after the plan. It reports whether there are any.
	AnnounceHeld func() bool
}

// command returns a command that does the same with the stored messages of f.
func (w MoveRequest) command(d *storesession.Session, f failures.Filter) string {
	if w.ExportFile != "" { // plan new would write no file
		return d.Command("export", f, "--remove --file "+textfmt.ShellWord(w.ExportFile), "--why REASON")
	}
	return d.PlanCommand(f, w.PlanArgs...)
}

func (w MoveRequest) askForReason(d *storesession.Session, f failures.Filter, n int) string {
	const ask = "the failure store needs a reason for its audit log, so give --why"
	if w.Action.Schedule.Unattended() { // plan new has no schedule
		return ask
	}
	return fmt.Sprintf("%s.\nthis plans the same for %s: %s", ask, textfmt.Count(n, "message"), w.command(d, f))
}

// RunOnStore carries the command out through a plan.
func (w MoveRequest) RunOnStore(ctx context.Context, d *storesession.Session, f failures.Filter) error {
	w.nameHeldInStore(ctx, d, f)
	return w.runPlan(ctx, d, f)
}

func (w MoveRequest) runPlan(ctx context.Context, d *storesession.Session, f failures.Filter) error {
	if w.NoPlanReason != "" {
		return cmdutil.Usagef("nothing was done: %s", w.NoPlanReason)
	}
	w.Action.Filter = f
	w.Action.Limit = w.Selector.Limit
	return plancmd.Run(ctx, d, w.Action)
}

// RedirectToPlan carries a command out if a failure store has its messages. Without a reason for the audit log, the
// error names the plan that does the same. If it returns false and nil, the command goes on at the broker.
func (v *Broker) RedirectToPlan(ctx context.Context, w MoveRequest) (done bool, err error) {
	selection, err := w.Selector.Selection()
	if err != nil {
		return false, err
	}
	if err := v.refuseStrayOperands(ctx, w); err != nil {
		return false, err
	}
	named := v.namesQueues(w)
	places, others, err := v.queuesInStore(ctx, w.Queues, named)
	if err != nil || len(places) == 0 {
		return false, err
	}
	partial, err := v.confirmStoredOrigins(ctx, places, selection, &w)
	if err != nil {
		return false, err
	}
	numbers, err := v.selectedNumbers(ctx, places, selection, w)
	if err != nil || len(numbers) == 0 && !named {
		return false, err
	}
	w.Selector.NoteInexact(v.Runtime)
	done = v.announceHeld(ctx, &w) && len(numbers) == 0 && !others
	if !done {
		f, text := v.equivalentPlan(ctx, places, numbers, selection, w)
		done, err = v.runOrAdvise(ctx, w, f, text, others)
	}
	if err == nil && partial {
		err = cmdutil.Incomplete("this leaves out the messages whose queue is not known, or not confirmed")
	}
	return done, err
}

func (v *Broker) namesQueues(w MoveRequest) bool { return len(w.Queues) > 0 || v.Location.From != "" }

// announceHeld reports whether the command will move held messages. It names those that stay.
func (v *Broker) announceHeld(ctx context.Context, w *MoveRequest) bool {
	if w.AnnounceHeld != nil && w.canRun(v.Runtime) && !v.unproven {
		return w.AnnounceHeld()
	}
	v.Location.NameHeld(ctx, v.Runtime, &w.Selector, w.heldVerb())
	return false
}

// runOrAdvise takes the results of equivalentPlan. others says that some of the command's queues are not in the store.
func (v *Broker) runOrAdvise(ctx context.Context, w MoveRequest, f failures.Filter, text string, others bool) (done bool, err error) {
	const elsewhere = "for messages that are still in a queue, run your command with --no-store"
	if f != "" && v.unproven {
		text = "the stored messages may be another broker's. If you mean them: " + w.command(v.Store, f)
	} else if f != "" && w.canRun(v.Runtime) {
		if err = w.runPlan(ctx, v.Store, f); err == nil && others {
			err = cmdutil.Incomplete(elsewhere)
		}
		return true, err
	}
	if others {
		text += "\n" + elsewhere
	}
	return false, cmdutil.Incomplete("nothing was done: " + text)
}

// canRun is false for a script that was written for a broker, and so gives no reason.
func (w MoveRequest) canRun(r *cmdutil.Runtime) bool {
	return w.Action.Why != "" || w.Action.DryRun || r.StdinTerminal && !r.Yes
}

// queuesInStore returns the command's queues that the store has drained, and whether there are others.
func (v *Broker) queuesInStore(ctx context.Context, queues []string, named bool) (places []triage.Place, others bool, err error) {
	stands := v.Location.NamedTargets(v, queues)
	if len(queues) == 0 {
		waiting, err := v.Location.DiscoverQueues(ctx, v.Runtime)
		if err != nil {
			return nil, false, err
		}
		for _, w := range waiting {
			if !w.Role.Returns() {
				stands = append(stands, Target{Place: triage.Place{Queue: w.Name}})
			}
		}
	}
	for _, at := range stands {
		switch p, err := v.locate(ctx, at.Queue); {
		case err != nil && named:
			return nil, false, err
		case err != nil: // another team's store does not keep people from their own queues
			v.Runtime.Warnf("%v", err)
			v.Location.Incomplete = true
		case p == nil:
			others = true
		default:
			places = append(places, at.Place)
		}
	}
	return places, others, nil
}

// selectedNumbers returns the stored messages that a command would have picked, in order.
func (v *Broker) selectedNumbers(ctx context.Context, places []triage.Place, s triage.Selection, w MoveRequest) (numbers []int64, err error) {
	for _, p := range places {
		outcome, err := triage.List(ctx, v, p, triage.ListOptions{Select: s, Limit: w.Selector.Limit}, func(m *broker.Stored) error {
			if !w.NamedQueuesOnly || slices.Contains(w.Queues, triage.Source(m)) {
				numbers = append(numbers, int64(m.Position)+1)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		if outcome.Refused > 0 { // the plan would have the first with that id, which may be the wrong one
			return nil, AmbiguousIDError("done", p.Queue)
		}
	}
	slices.Sort(numbers)
	return numbers[:CapAtLimit(len(numbers), w.Selector.Limit)], nil
}

// maxSuggestedNumbers is how many messages a suggested command names one by one.
const maxSuggestedNumbers = 100

// equivalentPlan returns the filter for exactly these messages, if there is one, and advice.
// Filters and flags differ in small ways, such as hidden values, so it tries the filter out.
func (v *Broker) equivalentPlan(ctx context.Context, places []triage.Place, numbers []int64, s triage.Selection, w MoveRequest) (failures.Filter, string) {
	d, within := v.Store, failures.Filter("")
	for _, p := range places {
		within = within.And("place", v.StoredQueues[p.Queue].Queue)
	}
	if name := v.StoredQueues[places[0].Queue].Broker; slices.ContainsFunc(d.Snapshot.Places, func(p failures.Place) bool { return p.Broker != name }) {
		within = within.And("broker", name)
	}
	switch {
	case w.NoPlanReason != "":
		return "", w.NoPlanReason
	case len(numbers) == 0:
		return "", "no failed message fits. To see what the store has: " + d.Command("messages", within.And("state", "all"))
	}
	own := v.ownQueues(w)
	doubtful := v.masked && readsContent(s) // then the store, which knows what is hidden, must agree
	if len(numbers) > 1 || doubtful {
		guess := within + " " + FilterOf(s)
		for _, f := range []failures.Filter{storebackend.AndAnyOf(guess, "queue", own...), storebackend.AndAnyOf(guess, "queue", w.Queues...)} {
			f = f.Pinned(d.Snapshot.At, slices.Max(numbers))
			if d.SelectsExactly(ctx, f, numbers) {
				return f, w.askForReason(d, f, len(numbers))
			}
		}
	}
	if doubtful {
		return "", "the console hides values that may change what this selects. Give the filter without the queue, as in: " + d.Command("messages", within+" "+FilterOf(s))
	}
	if len(numbers) <= maxSuggestedNumbers {
		f := storebackend.AndAnyOf(storebackend.NumberFilter(numbers...), "queue", own...)
		return f, w.askForReason(d, f, len(numbers))
	}
	return "", fmt.Sprintf("no filter selects exactly these %d messages. Take them with --limit %d at a time, or add words to this search: %s",
		len(numbers), maxSuggestedNumbers, d.Command("messages", within))
}

// ownQueues is for the filter of a plan, which believes an unproven origin only if it names that queue.
func (v *Broker) ownQueues(w MoveRequest) []string {
	if !w.NamedQueuesOnly {
		return nil
	}
	own := slices.Clone(w.Queues)
	for was, name := range v.oldSpellings {
		if slices.Contains(w.Queues, name) {
			own = append(own, was)
		}
	}
	return own
}
