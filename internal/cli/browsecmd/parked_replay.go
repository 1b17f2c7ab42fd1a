package browsecmd

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

const (
	onceFixed = "once fixed"
	whyFlag   = "--why REASON" // a plan needs that, and can only ask for it on a terminal
)

func (l *parkedListing) hasStoredMessages() bool {
	for _, facts := range l.facts {
		if slices.ContainsFunc(sortedKeys(facts.places), func(place string) bool { return l.session.Broker.StoredPlace(place) != nil }) {
			return true
		}
	}
	return false
}

// replayArgs are the parts of a suggested replay.
type replayArgs struct {
	group, from, toQueue string
	shared, malformed    bool
	dryRun               bool // somebody must check a guess first
	queues               []string
}

func (l *parkedListing) suggestReplay(purpose string, a replayArgs) {
	words := "replay"
	add := func(flag string, isSet bool) {
		if isSet {
			words += " " + flag
		}
	}
	add("--group "+a.group, a.group != "")
	add("--from "+textfmt.ShellWord(a.from), a.from != "")
	add("--shared", a.shared && a.from == "")
	add("--to-queue "+textfmt.ShellWord(a.toQueue), a.toQueue != "")
	add("--malformed", a.malformed)
	add("--dry-run", a.dryRun)
	add(whyFlag, !a.dryRun && !l.StdinTerminal && l.hasStoredMessages())
	for _, queues := range l.choicesOf(a.queues) {
		l.suggest(purpose, l.command(words, queues))
	}
}

// choicesOf returns the operands of each suggested replay. Whoever has typed a topic gets one for each group that has
// failures, because its groups may be different services, of which only one is fixed.
func (l *parkedListing) choicesOf(queues []string) (choices [][]string) {
	if !l.session.Queues.Named.HasTopic() || len(queues) < 2 {
		return [][]string{queues}
	}
	failed := l.sources()
	anyFailed := slices.ContainsFunc(queues, func(queue string) bool { return failed[queue] })
	for _, queue := range queues {
		if failed[queue] || !anyFailed {
			choices = append(choices, []string{queue})
		}
	}
	return choices
}

// adviseReplay suggests the replay of g, with just the options that it needs. It needs no --group if g is all that there is.
func (l *parkedListing) adviseReplay(ctx context.Context, g listedGroup, all []listedGroup) {
	known := slices.DeleteFunc(sortedKeys(g.Queues), func(q string) bool { return q == "" })
	a := l.locate(g, known)
	owner := l.ownerOfOriginless(ctx, g)
	if g.copies.Preferred != "" {
		l.remark(g.copies.Advice())
	}
	switch {
	case owner != "":
		a.queues = union(known, []string{owner})
		a.dryRun = len(l.queues) == 0 // only the name of their place suggests that queue
		l.adviseNamed(g, a, len(all) == 1)
	case len(l.queues) == 0 && g.unrecorded:
		l.adviseUnrecorded(g, a)
	case len(l.queues) == 0 && l.adviseAmbiguous(g, a):
	case len(known) > 0:
		l.adviseKnownQueues(g, a, known, len(all) == 1)
		l.advisePossibleQueues(g, a, "then, if the rest failed in ") // --to-queue is refused while they are mixed
	default:
		l.advisePossibleQueues(g, a, "if they failed in ")
	}
}

// adviseReplayOfAll is for several groups, none of which needs a decision. Malformed messages need one, unless there are no others.
func (l *parkedListing) adviseReplayOfAll(all []listedGroup) {
	if len(all) == 1 || len(l.queues) == 0 || l.namesPlace || !l.selection.Empty() || len(l.skipped) > 0 {
		return
	}
	onlyMalformed := !slices.ContainsFunc(all, func(g listedGroup) bool { return g.malformed < g.Count })
	for _, g := range all {
		needsChoice := g.malformed > 0 && !onlyMalformed
		isElsewhere := slices.ContainsFunc(sortedKeys(g.places), func(place string) bool { return l.needsFrom[place] })
		isOthers := slices.ContainsFunc(sortedKeys(g.Queues), func(q string) bool { return !slices.Contains(l.queues, q) })
		isSpecial := g.displaced != "" || g.secret > 0 || g.copies.Preferred != ""
		if isElsewhere || isOthers || needsChoice || isSpecial {
			return
		}
	}
	l.suggestReplay("all groups", replayArgs{shared: l.where.Shared, malformed: onlyMalformed, queues: l.queues})
}

// locate returns the arguments with which a replay finds the messages of g.
func (l *parkedListing) locate(g listedGroup, known []string) replayArgs {
	a := replayArgs{group: g.ID, malformed: g.malformed > 0}
	if len(l.queues) > 0 {
		a.queues = known
		if len(g.originlessIn) > 0 { // only the queues that the user has named lead to those
			a.queues = l.queues
		}
	}
	switch {
	case l.namesPlace:
		a.from = l.session.Queues.Named.From
	case l.where.Shared, slices.Contains(l.queues, l.Namespace): // its parked queue is the one that all share
		a.shared = true
	case len(l.queues) == 1 && !slices.Contains(a.queues, l.queues[0]): // as in the shared queue of another namespace, or for a topic
		a.from = sortedKeys(g.places)[0]
	case l.session.Reader.AllowsSideEffects && len(l.queues) == 0:
		a.from = l.narrowToGroupQueue(g)
	}
	return a
}

// narrowToGroupQueue keeps the suggested command from browsing queues without messages of g, if
// browsing has side effects: each scan brings their messages closer to the delivery limit.
func (l *parkedListing) narrowToGroupQueue(g listedGroup) (from string) {
	places := sortedKeys(g.places)
	l.session.Reader.AllowsSideEffects = slices.ContainsFunc(places, func(queue string) bool { return l.session.Reader.ReadWithSideEffects[queue] })
	if !l.session.Reader.AllowsSideEffects || len(places) > 1 {
		return ""
	}
	return places[0]
}

// ownerOfOriginless returns the queue to which a replay sends the messages of g that name none, or "" if a person must choose.
func (l *parkedListing) ownerOfOriginless(ctx context.Context, g listedGroup) string {
	if len(g.originlessIn) != 1 || len(g.possible) > 0 || len(l.queues) > 1 {
		return ""
	}
	place := sortedKeys(g.originlessIn)[0]
	var owner string
	if len(l.queues) == 1 {
		owner = l.queues[0]
	} else {
		owner = l.session.Queues.SourceByName(ctx, place)
	}
	if owner == "" || !l.session.Queues.IsOwnDeadLetterQueue(ctx, place, owner, l.depths[place]) {
		return ""
	}
	return owner
}

// adviseKnownQueues suggests a replay of the messages of g that name their queues.
func (l *parkedListing) adviseKnownQueues(g listedGroup, a replayArgs, known []string, isOnlyGroup bool) {
	switch {
	case len(l.queues) > 0:
		l.adviseNamed(g, a, isOnlyGroup)
	case g.unprovenOrigin && len(g.places) == 1: // replay refuses them unless their queue is named
		a.from = sortedKeys(g.places)[0]
		a.queues = known
		a.dryRun = true
		l.suggestReplay(onceFixed, a)
		l.remark("check the queue first: only the messages name it, and their producer could have chosen it")
	default:
		l.suggestReplay(onceFixed, a)
	}
}

// adviseNamed suggests a replay that names its queues, and one for each place that this leaves out.
func (l *parkedListing) adviseNamed(g listedGroup, a replayArgs, isOnlyGroup bool) {
	if isOnlyGroup && len(l.queues) > 0 && l.selection.Empty() && l.unread == 0 {
		a.group = ""
	}
	archives := slices.DeleteFunc(sortedKeys(g.places), func(place string) bool { return !l.needsFrom[place] })
	if len(archives) < len(g.places) {
		l.suggestReplay(onceFixed, a)
	} else if g.copies.Preferred != "" {
		a.from = g.copies.Preferred
		l.suggestReplay(onceFixed, a)
	}
	if g.copies.Preferred != "" {
		return
	}
	a.dryRun = true
	for _, a.from = range archives {
		l.suggestReplay("if "+a.from+" is no archive", a)
	}
}

// advisePossibleQueues offers each queue in which the messages of g that name none may have failed.
func (l *parkedListing) advisePossibleQueues(g listedGroup, a replayArgs, purpose string) {
	places := sortedKeys(g.originlessIn)
	possible := g.possible
	if len(places) > 0 && len(possible) == 0 && len(l.queues) == 1 {
		possible = l.queues
	}
	if len(places) > 0 && len(possible) == 0 {
		l.remark("nothing says where they came from: replay sends them to the queue that you give with --to-queue")
	}
	if len(places) == 1 && len(l.queues) > 0 {
		a.from = places[0]
	}
	a.queues = nil
	a.dryRun = true
	for _, a.toQueue = range possible {
		l.suggestReplay(purpose+a.toQueue, a)
	}
}

// adviseAmbiguous suggests the replay of a group that needs a decision, and reports whether g is one.
func (l *parkedListing) adviseAmbiguous(g listedGroup, a replayArgs) bool {
	places := sortedKeys(g.places)
	if g.copies.Preferred != "" {
		places = []string{g.copies.Preferred}
	}
	if len(places) != 1 || len(g.originlessIn) > 0 {
		return false
	}
	a.from = places[0]
	a.dryRun = true
	named := a
	named.queues = sortedKeys(g.Queues)
	switch {
	case g.mayBeDelay:
		l.suggestReplay("if a service consumes "+topNames(g.Queues), named)
		a.toQueue = "QUEUE"
		l.suggestReplay("if it is a delay queue", a)
	case g.copies.Preferred != "" && g.unprovenOrigin:
		l.suggestReplay("if they failed in "+topNames(g.Queues)+", as their headers say", named)
	case g.copies.Preferred != "":
		l.suggestReplay(onceFixed, a)
	default:
		return false
	}
	return true
}

// adviseUnrecorded suggests one replay for each queue of a group with unrecorded messages.
func (l *parkedListing) adviseUnrecorded(g listedGroup, a replayArgs) {
	l.remark("messages with no record of a failure may be live work: replay and discard take them only from a queue that you name with --from")
	l.remark("replay sends them to the queue that you give with --to-queue")
	a.toQueue = "QUEUE"
	a.dryRun = true
	for _, a.from = range sortedKeys(g.places) {
		l.suggestReplay("if they have failed", a)
	}
}
