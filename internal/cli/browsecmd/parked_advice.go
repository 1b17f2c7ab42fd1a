package browsecmd

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// ifStuck introduces holdfast queue. Whoever finds no failed message is often looking for why a queue does not work.
const ifStuck = "if messages are stuck or missing"

const secretsRemark = "no replay sends the messages that match sensitive_keys. Held ones return by themselves, and the others can only be discarded"

// nextStep is a command with its purpose, or a remark without a command.
type nextStep struct{ text, command string }

func (l *parkedListing) suggest(purpose, command string) {
	l.nextSteps = append(l.nextSteps, nextStep{purpose + ":", command})
}

func (l *parkedListing) remark(text string) { l.nextSteps = append(l.nextSteps, nextStep{text: text}) }

// advise prints the next commands. It prints none if a flag named the broker, whose URL may have a password.
func (l *parkedListing) advise(ctx context.Context, groups []listedGroup) {
	mayBeStuck := l.seen == 0 && !l.suspected && l.selection.Empty() && len(l.sourceStates) > 0
	if l.BrokerURL != "" || l.where.Management.URL != "" {
		if mayBeStuck {
			l.Notef("%s, holdfast queue looks for the cause", ifStuck)
		}
		return
	}
	if len(groups) > 0 {
		l.adviseGroups(ctx, groups)
	}
	if mayBeStuck {
		for _, s := range l.sourceStates[:min(len(l.sourceStates), maxNames)] {
			l.suggest(ifStuck, l.plainCommand("queue", []string{s.Queue}))
		}
	}
	l.adviseRetries()
	l.printNextSteps()
}

func (l *parkedListing) printNextSteps() {
	width := 0
	for _, step := range l.nextSteps {
		if step.command != "" {
			width = max(width, len(step.text))
		}
	}
	if len(l.nextSteps) > 0 {
		l.Notef("")
	}
	for _, step := range l.nextSteps {
		if step.command == "" {
			l.Notef("%s", step.text)
		} else {
			l.Notef("%s  %s", render.Pad(step.text, width), step.command)
		}
	}
}

// adviseGroups is about the largest group that a replay can take. It suggests no replay that would lose a filter.
func (l *parkedListing) adviseGroups(ctx context.Context, groups []listedGroup) {
	g := groups[max(slices.IndexFunc(groups, listedGroup.isReplayable), 0)]
	l.suggest("see one", l.showCommand(g.first))
	if l.hasFilterBesideGroups() {
		return
	}
	if g.isReplayable() {
		l.adviseReplay(ctx, g, groups)
		l.adviseReplayOfAll(groups)
	}
	if slices.ContainsFunc(groups, func(g listedGroup) bool { return g.displaced != "" }) {
		l.remark(cmdutil.LinkDocs("healthy records were parked too. Before you replay those, read docs/fix/blocked-consumer.md"))
	}
	if slices.ContainsFunc(groups, func(g listedGroup) bool { return g.secret > 0 }) {
		l.remark(secretsRemark)
	}
	if g.malformed == g.Count && g.secret < g.Count {
		a := advice.ForMalformed()
		l.remark(a.Do + ". " + a.Because)
	}
}

// showCommand returns the command that shows e. If its source is unknown, any queue name works.
func (l *parkedListing) showCommand(e triage.Entry) string {
	id, _ := l.idOf(e)
	if e.OriginQueue == "" {
		e.OriginQueue = e.Queue
	}
	words := "show"
	own, _ := l.queueNames.ParkedPlace(e.OriginQueue)
	switch {
	case own == e.Queue && l.where.Shared: // only that flag made it the source's parked queue
		words += " --shared"
	case own == e.Queue, !l.namesPlace && !queuesession.IsPosition(id) && l.showFinds(e):
	default:
		words += " --from " + textfmt.ShellWord(e.Queue)
	}
	return l.command(words, []string{e.OriginQueue, id})
}

// showFinds reports whether the name of its source leads show to e. It reads a hold only where that is free.
func (l *parkedListing) showFinds(e triage.Entry) bool {
	if l.session.Reader.AllowsSideEffects || !slices.Contains(l.queues, e.OriginQueue) {
		return false
	}
	return e.Queue == l.queueNames.HoldPlace(e.OriginQueue) || e.Queue == l.session.Queues.PlaceOf(e.OriginQueue).Queue
}

// command completes a command that somebody can copy, whatever the names of the queues are.
func (l *parkedListing) command(words string, queues []string) string {
	words += queuesession.OwnHeaderArgs()
	if l.where.NoStore {
		words += " --no-store"
	}
	return l.brokerCommand(words, queues)
}

// brokerCommand is for a command that reads neither a store nor other libraries' headers.
func (l *parkedListing) brokerCommand(words string, queues []string) string {
	if l.session.Reader.AllowsSideEffects {
		words += " --allow-side-effects"
	}
	return l.plainCommand(words, queues)
}

// plainCommand is for a command that has none of the flags of parked.
func (l *parkedListing) plainCommand(words string, queues []string) string {
	words = "holdfast " + words
	if l.Namespace != app.DefaultNamespace {
		words += " --namespace " + textfmt.ShellWord(l.Namespace)
	}
	if len(queues) > 0 {
		words += " " + textfmt.ShellOperands(queues...)
	}
	return words
}

// findArchives notes the places of the named queues that a replay takes only with --from.
func (l *parkedListing) findArchives(ctx context.Context) {
	if l.JSON() || l.CSV() {
		return
	}
	for _, listing := range l.session.Queues.Named.Listings {
		kept := listing.Kept()
		if l.namesPlace || len(kept) < 2 && !l.session.Reader.AllowsSideEffects { // nobody has consumed a queue that is read without consent
			continue
		}
		isArchive := func(q queues.FailureQueue) bool { return l.session.Catalog.ArchiveSign(ctx, listing, q) != "" }
		archives := slices.DeleteFunc(kept, func(q queues.FailureQueue) bool { return !isArchive(q) })
		if len(archives) == 0 {
			continue
		}
		if best := l.session.Catalog.Choose(ctx, listing); len(best) > 1 && slices.ContainsFunc(best, isArchive) { // a person must choose
			archives = append(archives, best...)
		}
		for _, q := range archives {
			l.needsFrom[q.Name] = true
		}
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
