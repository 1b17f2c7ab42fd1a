package browsecmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// advise suggests the next commands for a group. It prints nothing if they would lose other filters,
// or if a flag named the broker, whose URL may have a password.
func (l *parkedListing) advise(g *triage.Group) {
	others := l.selection
	others.Groups = nil
	if l.namesBrokerByFlag() || !others.Empty() {
		return
	}
	var queues []string
	if len(l.queues) > 0 {
		queues = slices.Sorted(maps.Keys(g.Queues))
		if len(queues) > 0 && queues[0] == "" { // some have no known source, so use the queues that the user named
			queues = l.queues
		}
	}
	where := l.locationArgs(g, queues)
	l.Notef("")
	if show := l.examples[g.ID]; show != "" {
		l.Notef("one of them:   %s", show)
	}
	if !l.listMessages && l.seen > render.ShortList {
		l.Notef("all of them:   %s", l.command("parked --group "+g.ID+where+" --messages", queues))
	}
	if l.reasons[g.ID][string(broker.ReasonMalformed)] == g.Count {
		where += " --malformed"
		a := advice.ForMalformed()
		l.Notef("advice:        %s. %s", a.Do, a.Because)
	}
	l.adviseReplay(g, where, queues)
}

func (l *parkedListing) namesBrokerByFlag() bool {
	return l.BrokerURL != "" || l.location.Management.URL != ""
}

// locationArgs are the flags with which the next command finds the messages of g.
func (l *parkedListing) locationArgs(g *triage.Group, queues []string) string {
	for _, other := range l.location.Named.Others {
		if places := l.groupQueues[g.ID]; places[other.Queue] && len(places) == 1 {
			return " --from " + textfmt.ShellWord(other.Queue)
		}
	}
	switch {
	case l.location.From != "":
		return " --from " + textfmt.ShellWord(l.location.From)
	case l.location.Shared, slices.Contains(l.queues, l.Namespace): // its parked queue is the one that all share
		return " --shared"
	case len(l.queues) == 1 && !slices.Contains(queues, l.queues[0]): // as in the shared queue of another namespace
		parked, _ := l.queueNames.ParkedPlace(l.queues[0])
		return " --from " + textfmt.ShellWord(parked)
	case l.location.AcceptCharge && len(l.queues) == 0:
		return l.narrowToGroupQueue(g)
	}
	return ""
}

// narrowToGroupQueue keeps the suggested command from browsing queues without messages of g, if
// browsing has side effects: each scan brings their messages closer to the delivery limit.
func (l *parkedListing) narrowToGroupQueue(g *triage.Group) (where string) {
	l.location.AcceptCharge = false
	for queue := range l.groupQueues[g.ID] {
		l.location.AcceptCharge = l.location.AcceptCharge || l.location.SideEffectAccepted[queue]
		where = " --from " + textfmt.ShellWord(queue)
	}
	if !l.location.AcceptCharge || len(l.groupQueues[g.ID]) > 1 {
		return ""
	}
	return where
}

func (l *parkedListing) adviseReplay(g *triage.Group, where string, queues []string) {
	known := slices.DeleteFunc(slices.Sorted(maps.Keys(g.Queues)), func(q string) bool { return q == "" })
	switch {
	case l.reasons[g.ID]["(held)"] == g.Count: // explainHeld has the advice
	case l.adviseUnrecorded(g), l.adviseAmbiguous(g):
	case len(known) > 0:
		l.adviseKnownQueues(g, where, queues, known)
		l.advisePossibleQueues(g, where, "then, if the rest failed in") // --to-queue is refused while they are mixed
	case l.advisePossibleQueues(g, where, "if they failed in"):
	case len(l.queues) == 1:
		l.advisePossibleQueue(g, where, "if they failed in", l.queues[0])
	default:
		l.Notef("nothing says where they came from: replay sends them to the queue that you give with --to-queue")
	}
}

// adviseKnownQueues suggests a replay of the messages of g that name their queues.
func (l *parkedListing) adviseKnownQueues(g *triage.Group, where string, named, known []string) {
	if len(named) > 0 || !l.unprovenOrigin[g.ID] || len(l.groupQueues[g.ID]) != 1 {
		l.Notef("replay them:   %s", l.command("replay --group "+g.ID+where+" --dry-run", named))
		return
	}
	if where == "" {
		where = " --from " + textfmt.ShellWord(slices.Collect(maps.Keys(l.groupQueues[g.ID]))[0])
	}
	l.Notef("replay them:   %s", l.command("replay --group "+g.ID+where+" --dry-run", known)) // replay refuses them unless their queue is named
	l.Notef("               check the queue first: only the messages name it, and their producer could have chosen it")
}

// showCommand returns the command that shows e. If its source is unknown, any queue name works.
func (l *parkedListing) showCommand(e triage.Entry) string {
	words := "show"
	if e.OriginQueue == "" {
		e.OriginQueue = e.Queue
	}
	if own, _ := l.queueNames.ParkedPlace(e.OriginQueue); own != e.Queue {
		words += " --from " + textfmt.ShellWord(e.Queue)
	} else if l.location.Shared { // only that flag made it the source's parked queue
		words += " --shared"
	}
	id := cmp.Or(e.ID, cmp.Or(e.MessageID, fmt.Sprintf("#%d", e.Position)))
	return l.command(words, []string{e.OriginQueue, id})
}

// command completes a command that somebody can copy, whatever the names of the queues are.
func (l *parkedListing) command(words string, queues []string) string {
	words += queuesession.OwnHeaderArgs()
	if l.location.NoStore {
		words += " --no-store"
	}
	return l.brokerCommand(words, queues)
}

// brokerCommand is for a command that reads neither a store nor other libraries' headers.
func (l *parkedListing) brokerCommand(words string, queues []string) string {
	words = "holdfast " + words
	if l.location.AcceptCharge {
		words += " --allow-side-effects"
	}
	if l.Namespace != app.DefaultNamespace {
		words += " --namespace " + textfmt.ShellWord(l.Namespace)
	}
	if len(queues) > 0 {
		words += " " + textfmt.ShellOperands(queues...)
	}
	return words
}

// replayCaveats lists what the user must decide before a group is replayed.
type replayCaveats struct {
	copies     queuesession.DuplicateQueues
	mayBeDelay bool
	unrecorded bool
	possible   []string // the queues to which ambiguous routes lead
}

func (l *parkedListing) noteCaveats(m *broker.Stored, e triage.Entry) {
	if l.caveats == nil {
		l.caveats = map[string]replayCaveats{}
	}
	d := l.caveats[e.Group]
	d.copies.Add(m)
	d.unrecorded = d.unrecorded || queuesession.LacksFailureRecord(m)
	d.mayBeDelay = d.mayBeDelay || e.QueueHearsay && triage.MayBeDelayed(m)
	d.possible = slices.Compact(slices.Sorted(slices.Values(append(d.possible, e.PossibleQueues...))))
	l.caveats[e.Group] = d
	if dlqformat.FailureIsInferred(m.Message.Headers) && !slices.Contains(l.notes, queues.InferredFailureText) {
		l.notes = append(l.notes, queues.InferredFailureText)
	}
}

// advisePossibleQueues offers each queue in which the messages of g may have failed, and reports whether there are any.
func (l *parkedListing) advisePossibleQueues(g *triage.Group, where, label string) bool {
	possible := l.caveats[g.ID].possible
	for _, queue := range possible {
		l.advisePossibleQueue(g, where, label, queue)
	}
	return len(possible) > 0
}

func (l *parkedListing) advisePossibleQueue(g *triage.Group, where, label, queue string) {
	replay := "replay --group " + g.ID + where + " --to-queue " + textfmt.ShellWord(queue) + " --dry-run"
	l.Notef("%s %s:   %s", label, render.Printable(queue), l.command(replay, nil))
}

// adviseAmbiguous suggests the replay of a group that needs a decision, and reports whether g is one.
func (l *parkedListing) adviseAmbiguous(g *triage.Group) bool {
	d := l.caveats[g.ID]
	places, sources := slices.Sorted(maps.Keys(l.groupQueues[g.ID])), slices.Sorted(maps.Keys(g.Queues))
	if d.copies.Preferred != "" {
		l.Notef("%s", d.copies.Advice())
		places = []string{d.copies.Preferred}
	}
	if len(l.queues) > 0 || len(places) != 1 || sources[0] == "" {
		return false
	}
	replay := "replay --group " + g.ID + " --from " + textfmt.ShellWord(places[0])
	switch {
	case d.mayBeDelay:
		l.Notef("if a service consumes %s:   %s", topNames(g.Queues), l.command(replay+" --dry-run", sources))
		l.Notef("if it is a delay queue:   %s", l.command(replay+" --to-queue QUEUE --dry-run", nil))
	case d.copies.Preferred != "" && l.unprovenOrigin[g.ID]:
		l.Notef("if they failed in %s, as their headers say:   %s", topNames(g.Queues), l.command(replay+" --dry-run", sources))
	case d.copies.Preferred != "":
		l.Notef("replay them:   %s", l.command(replay+" --dry-run", nil))
	default:
		return false
	}
	return true
}

// adviseUnrecorded suggests one replay for each queue of a group with unrecorded messages, and reports whether g is one.
func (l *parkedListing) adviseUnrecorded(g *triage.Group) bool {
	if !l.caveats[g.ID].unrecorded || len(l.queues) > 0 {
		return false
	}
	l.Notef("messages with no record of a failure may be live work: replay and discard take them only from a queue that you name with --from")
	l.Notef("replay sends them to the queue that you give with --to-queue")
	for _, place := range slices.Sorted(maps.Keys(l.groupQueues[g.ID])) {
		l.Notef("if they have failed:   %s", l.command("replay --group "+g.ID+" --from "+textfmt.ShellWord(place)+" --to-queue QUEUE --dry-run", nil))
	}
	return true
}
