package queuecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storecmd"
	"github.com/holdfast-mq/holdfast/triage"
)

// moveRequest describes a command that moves messages, so that an equivalent plan can be made.
type moveRequest struct {
	queues          []string
	selector        selectFlags
	namedQueuesOnly bool            // it would refuse the messages of other queues than the named ones
	planArgs        []string        // of the plan that does the same
	exportFile      string          // must have the messages before they are discarded
	noPlanReason    string          // why no plan does
	action          storecmd.Action // without its filter
}

// command returns a command that does the same with the stored messages of f.
func (w moveRequest) command(d *storecmd.Session, f failures.Filter) string {
	if w.exportFile != "" { // plan new would write no file
		return d.Command("export", f, "--remove --file "+textfmt.ShellWord(w.exportFile), "--why REASON")
	}
	return d.PlanCommand(f, w.planArgs...)
}

// runOnStore carries the command out through a plan.
func (w moveRequest) runOnStore(ctx context.Context, d *storecmd.Session, f failures.Filter) error {
	if w.noPlanReason != "" {
		return cmdutil.Usagef("nothing was done: %s", w.noPlanReason)
	}
	w.action.Filter = f
	w.action.Limit = w.selector.limit
	return d.Run(ctx, w.action)
}

// redirectToPlan carries a command out if a failure store has its messages. Without a reason for the audit log, the
// error names the plan that does the same. If it returns false and nil, the command goes on at the broker.
func (v *storeBackedBroker) redirectToPlan(ctx context.Context, w moveRequest) (done bool, err error) {
	selection, err := w.selector.selection()
	if err != nil {
		return false, err
	}
	if err := v.refuseStrayOperands(ctx, w); err != nil {
		return false, err
	}
	named := len(w.queues) > 0 || v.flags.from != ""
	places, others, err := v.queuesInStore(ctx, w.queues, named)
	if err != nil || len(places) == 0 {
		return false, err
	}
	numbers, err := v.selectedNumbers(ctx, places, selection, w)
	if err != nil || len(numbers) == 0 && !named {
		return false, err
	}
	f, text := v.equivalentPlan(ctx, places, numbers, selection, w)
	return v.runOrAdvise(ctx, w, f, text, others)
}

// runOrAdvise takes the results of equivalentPlan. others says that some of the command's queues are not in the store.
func (v *storeBackedBroker) runOrAdvise(ctx context.Context, w moveRequest, f failures.Filter, text string, others bool) (done bool, err error) {
	const elsewhere = "for messages that are still in a queue, run your command with --no-store"
	if f != "" && v.unproven {
		text = "the stored messages may be another broker's. If you mean them: " + w.command(v.store, f)
	} else if f != "" && w.canRun(v.r) {
		if err = w.runOnStore(ctx, v.store, f); err == nil && others {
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
func (w moveRequest) canRun(r *cmdutil.Runtime) bool {
	return w.action.Why != "" || w.action.DryRun || r.StdinTerminal && !r.Yes
}

// queuesInStore returns the command's queues that the store has drained, and whether there are others.
func (v *storeBackedBroker) queuesInStore(ctx context.Context, queues []string, named bool) (places []triage.Place, others bool, err error) {
	stands := v.flags.namedTargets(v, queues)
	if len(queues) == 0 {
		waiting, err := v.flags.discoverQueues(ctx, v.r)
		if err != nil {
			return nil, false, err
		}
		for _, w := range waiting {
			if !w.Role.Returns() {
				stands = append(stands, targetQueue{Place: triage.Place{Queue: w.Name}})
			}
		}
	}
	for _, at := range stands {
		switch p, err := v.locate(ctx, at.Queue); {
		case err != nil && named:
			return nil, false, err
		case err != nil: // another team's store does not keep people from their own queues
			v.r.Warnf("%v", err)
			v.flags.incomplete = true
		case p == nil:
			others = true
		default:
			places = append(places, at.Place)
		}
	}
	return places, others, nil
}

// selectedNumbers returns the stored messages that a command would have picked, in order.
func (v *storeBackedBroker) selectedNumbers(ctx context.Context, places []triage.Place, s triage.Selection, w moveRequest) (numbers []int64, err error) {
	for _, p := range places {
		outcome, err := triage.List(ctx, v, p, triage.ListOptions{Select: s, Limit: w.selector.limit}, func(m *broker.Stored) error {
			if !w.namedQueuesOnly || slices.Contains(w.queues, triage.Source(m)) {
				numbers = append(numbers, int64(m.Position)+1)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		if outcome.Refused > 0 { // the plan would have the first with that id, which may be the wrong one
			return nil, ambiguousIDError("done", p.Queue)
		}
	}
	slices.Sort(numbers)
	return numbers[:capAtLimit(len(numbers), w.selector.limit)], nil
}

// maxSuggestedNumbers is how many messages a suggested command names one by one.
const maxSuggestedNumbers = 100

// equivalentPlan returns the filter for exactly these messages, if there is one, and advice.
// Filters and flags differ in small ways, such as hidden values, so it tries the filter out.
func (v *storeBackedBroker) equivalentPlan(ctx context.Context, places []triage.Place, numbers []int64, s triage.Selection, w moveRequest) (failures.Filter, string) {
	d, within := v.store, failures.Filter("")
	for _, p := range places {
		within = within.And("place", v.storedQueues[p.Queue].Queue)
	}
	if name := v.storedQueues[places[0].Queue].Broker; slices.ContainsFunc(d.Snapshot.Places, func(p failures.Place) bool { return p.Broker != name }) {
		within = within.And("broker", name)
	}
	switch {
	case w.noPlanReason != "":
		return "", w.noPlanReason
	case len(numbers) == 0:
		return "", "no waiting message fits. To see what the store has: " + d.Command("messages", within.And("state", "all"))
	}
	same := fmt.Sprintf("the failure store needs a reason for its audit log, so give --why.\nthis plans the same for %s: ", textfmt.Count(len(numbers), "message"))
	own := v.ownQueues(w)
	doubtful := v.masked && readsContent(s) // then the store, which knows what is hidden, must agree
	if len(numbers) > 1 || doubtful {
		guess := within + " " + filterOf(s)
		for _, f := range []failures.Filter{storecmd.AndAnyOf(guess, "queue", own...), storecmd.AndAnyOf(guess, "queue", w.queues...)} {
			f = f.Pinned(d.Snapshot.At, slices.Max(numbers))
			if d.SelectsExactly(ctx, f, numbers) {
				return f, same + w.command(d, f)
			}
		}
	}
	if doubtful {
		return "", "the console hides values that may change what this selects. Give the filter without the queue, as in: " + d.Command("messages", within+" "+filterOf(s))
	}
	if len(numbers) <= maxSuggestedNumbers {
		f := storecmd.AndAnyOf(storecmd.NumberFilter(numbers...), "queue", own...)
		return f, same + w.command(d, f)
	}
	return "", fmt.Sprintf("no filter selects exactly these %d messages. Take them with --limit %d at a time, or add words to this search: %s",
		len(numbers), maxSuggestedNumbers, d.Command("messages", within))
}

// ownQueues is for the filter of a plan, which believes an unproven origin only if it names that queue.
func (v *storeBackedBroker) ownQueues(w moveRequest) []string {
	if !w.namedQueuesOnly {
		return nil
	}
	own := slices.Clone(w.queues)
	for was, name := range v.oldSpellings {
		if slices.Contains(w.queues, name) {
			own = append(own, was)
		}
	}
	return own
}
