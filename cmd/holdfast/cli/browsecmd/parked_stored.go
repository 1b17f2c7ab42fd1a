package browsecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/plancmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/searchcmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// storeListing is holdfast parked for a person who has no broker, but a failure store. They reach it directly, or
// through a console.
type storeListing struct {
	*cmdutil.Runtime
	req    *parkedRequest
	store  *storesession.Session
	filter failures.Filter // has the names and the flags of req
}

func (l storeListing) print(ctx context.Context) error {
	asksForOneSource := len(l.req.sources) == 1 && !l.req.isFiltered() && l.req.from == ""
	const allGroups = 0 // as a limit
	switch {
	case l.CSV() && l.req.listMessages:
		return searchcmd.WriteMessagesCSV(ctx, l.store, l.filter, nil, l.req.limit) // nil: no further columns
	case l.CSV():
		return searchcmd.WriteGroupsCSV(ctx, l.store, l.filter, allGroups)
	case l.req.isText && asksForOneSource:
		return l.printSource(ctx, l.req.sources[0])
	}
	return searchcmd.ShowOverview(ctx, l.store, l.filter)
}

// printSource answers for one work queue in the same form as with a broker: a headline, the groups of messages that
// have the same error, and the next steps.
func (l storeListing) printSource(ctx context.Context, source string) error {
	list, err := l.store.Failed().Groups(ctx, failed.GroupQuery{Filter: l.filter, Limit: render.MaxGroups})
	if err != nil {
		return err
	}
	if list.Total == 0 {
		err := searchcmd.ShowOverview(ctx, l.store, l.filter) // It explains an empty answer.
		step := suggestion(ifStuck, l.store.Command("queue "+textfmt.ShellOperands(source), ""))
		nextSteps{steps: []nextStep{step}}.print(l.Runtime)
		return err
	}
	fmt.Fprintln(l.Stdout, l.Heading(render.Printable(source)+": "+l.countsText(ctx, source, list.All())))
	if err := groupblock.Print(&l.Printer, l.blocks(ctx, list)); err != nil {
		return err
	}
	searchcmd.PrintNotes(l.store, list.Notes)
	plancmd.PrintOpenPlans(l.store)
	l.store.WarnIfIncomplete()
	if more := list.Total - len(list.Groups); more > 0 {
		l.Notef("%s: %s", textfmt.Count(more, "smaller group"), l.store.Command("groups", l.filter, fmt.Sprint("--limit ", list.Total)))
	}
	steps, err := l.advise(ctx, list)
	if err != nil {
		return err
	}
	nextSteps{steps: steps}.print(l.Runtime)
	return nil
}

// countsText counts the failed messages. If serve watches the queue on just one broker, it adds serve's counts of those
// that are retrying and waiting.
func (l storeListing) countsText(ctx context.Context, source string, count queues.FailedCount) string {
	watched, _ := l.store.Sources.List(ctx) // After an error, the text has only the failed messages.
	watched = slices.DeleteFunc(watched, func(s queuestate.Status) bool { return s.Queue != source })
	if len(watched) != 1 {
		return count.FailedMessages()
	}
	status := watched[0]
	summary := queuesession.Summary{Waiting: status.Backlog, Retrying: status.Retrying, Postponed: status.Postponed, FailedCount: count}
	return summary.Headline()
}

func (l storeListing) blocks(ctx context.Context, list failed.GroupList) (all []groupblock.Block) {
	for _, g := range list.Groups {
		block := groupblock.OfStored(&g.Group)
		block.AtLeast = list.IsPartial()
		block.Lead = searchcmd.FindLead(ctx, l.store, l.filter, &g.Group)
		if !g.Undated {
			block.Details = groupblock.Ages(g.FirstAt, g.LastAt, l.store.Snapshot.At)
		}
		all = append(all, block)
	}
	return all
}

// advise returns the commands that show and replay one group. It takes the first that is not secret by the setting
// sensitive_keys, because a replay refuses secret messages.
func (l storeListing) advise(ctx context.Context, list failed.GroupList) (steps []nextStep, err error) {
	isSecret := func(g failed.Group) bool { return searchcmd.IsSecretGroup(l.store, &g.Group) }
	g := list.Groups[0] // In case all are secret.
	if i := slices.IndexFunc(list.Groups, func(g failed.Group) bool { return !isSecret(g) }); i >= 0 {
		g = list.Groups[i]
	}
	ofGroup := l.filter.And("group", g.ID)
	if !g.IsOnlyHeld() { // Held messages wait out an outage on the broker, so the store cannot show one.
		found, err := l.store.Messages.Search(ctx, ofGroup, failures.Paging{Size: 1})
		if err != nil {
			return nil, err
		}
		for _, m := range found.Items {
			steps = append(steps, suggestion("see one", l.store.Command(fmt.Sprint("show ", m.Number), "")))
		}
	}
	toReplay := l.filter
	if list.Total > 1 {
		toReplay = ofGroup
	}
	var flags []string
	if !l.StdinTerminal {
		flags = append(flags, whyFlag)
	}
	if g.Reasons[string(broker.ReasonMalformed)] > 0 {
		flags = append(flags, "--malformed")
	}
	// Displaced records are healthy Kafka records that had to be parked along with a failing one. Some may have been
	// processed, so a person must decide about them.
	isDisplaced := slices.ContainsFunc(queues.Displacements(), func(d queues.Displacement) bool { return d.Group() == g.ID })
	if !isDisplaced && !isSecret(g) {
		steps = append(steps, suggestion(onceFixed, l.store.ReplayCommand(toReplay, flags...)))
	}
	if slices.ContainsFunc(list.Groups, isSecret) {
		steps = append(steps, remark(secretsRemark))
	}
	return steps, nil
}
