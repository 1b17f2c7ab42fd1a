package browsecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/groupblock"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/searchcmd"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// showStore is for a person who has a store or a console, but no broker.
func (l *parkedListing) showStore(ctx context.Context, d *storesession.Session, f failures.Filter) error {
	switch {
	case l.CSV() && l.listMessages:
		return searchcmd.WriteMessagesCSV(ctx, d, f, nil, l.selector.Limit)
	case l.CSV():
		return searchcmd.WriteGroupsCSV(ctx, d, f, 0)
	case !l.JSON() && len(l.queues) == 1 && l.selection.Empty() && l.where.From == "":
		return l.showStoredQueue(ctx, d, f)
	}
	return searchcmd.ShowOverview(ctx, d, f)
}

// showStoredQueue answers for one queue as if there were a broker. The overview says which kind of empty a store is.
func (l *parkedListing) showStoredQueue(ctx context.Context, d *storesession.Session, f failures.Filter) error {
	list, err := searchcmd.ListFailed(ctx, d, f, render.MaxGroups)
	if err != nil {
		return err
	}
	if list.Total == 0 {
		err := searchcmd.ShowOverview(ctx, d, f)
		l.suggest(ifStuck, d.Command("queue "+textfmt.ShellOperands(l.queues[0]), ""))
		l.printNextSteps()
		return err
	}
	l.printStoredHeadline(ctx, d, list.FailedCount)
	var blocks []groupblock.Block
	for _, g := range list.Groups {
		block := groupblock.OfStored(&g.Group)
		block.AtLeast = list.IsPartial()
		block.Lead = searchcmd.FindLead(ctx, d, f, &g.Group)
		if !g.Undated {
			block.Details = groupblock.Ages(g.FirstAt, g.LastAt, d.Snapshot.At)
		}
		blocks = append(blocks, block)
	}
	if err := groupblock.Print(&l.Printer, blocks); err != nil {
		return err
	}
	if more := list.Total - len(list.Groups); more > 0 {
		l.notes = append(l.notes, textfmt.Count(more, "smaller group")+": "+d.Command("groups", f, fmt.Sprint("--limit ", list.Total)))
	}
	list.PrintNotes(d)
	plancmd.PrintOpenPlans(d)
	d.WarnIfIncomplete()
	l.printLeftOut()
	return l.adviseStored(ctx, d, f, list)
}

// printStoredHeadline adds serve's other counts if it watches the queue on just one broker.
func (l *parkedListing) printStoredHeadline(ctx context.Context, d *storesession.Session, failed queues.FailedCount) {
	name := l.queues[0]
	text := failed.FailedMessages() + " in the store"
	all, _ := d.Sources.List(ctx) // an older console has no counts
	all = slices.DeleteFunc(all, func(s queuestate.Status) bool { return s.Queue != name })
	if len(all) == 1 {
		s := all[0]
		text = (&queuesession.Summary{Waiting: s.Backlog, Retrying: s.Retrying, Postponed: s.Postponed, FailedCount: failed}).Headline()
	}
	fmt.Fprintln(l.Stdout, l.Heading(render.Printable(name)+": "+text))
}

func (l *parkedListing) adviseStored(ctx context.Context, d *storesession.Session, f failures.Filter, list searchcmd.FailedGroups) error {
	isSecret := func(g unstored.Group) bool { return searchcmd.IsSecretGroup(d, &g.Group) }
	g := list.Groups[max(slices.IndexFunc(list.Groups, func(g unstored.Group) bool { return !isSecret(g) }), 0)]
	ofGroup := f.And("group", g.ID)
	if !g.IsOnlyHeld() {
		found, err := d.Messages.Search(ctx, ofGroup, failures.Paging{Size: 1})
		if err != nil {
			return err
		}
		for _, m := range found.Items {
			l.suggest("see one", d.Command(fmt.Sprint("show ", m.Number), ""))
		}
	}
	if list.Total > 1 {
		f = ofGroup
	}
	var flags []string
	if !l.StdinTerminal {
		flags = append(flags, whyFlag)
	}
	if g.Reasons[string(broker.ReasonMalformed)] > 0 {
		flags = append(flags, "--malformed")
	}
	isDisplaced := slices.ContainsFunc(queues.Displacements(), func(d queues.Displacement) bool { return d.Group() == g.ID })
	if !isDisplaced && !isSecret(g) {
		l.suggest(onceFixed, d.ReplayCommand(f, flags...))
	}
	if slices.ContainsFunc(list.Groups, isSecret) {
		l.remark(secretsRemark)
	}
	l.printNextSteps()
	return nil
}
