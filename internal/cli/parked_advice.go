package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// advise says what to type next about a cause. It says nothing where other filters are in
// force, which would be lost, or where the broker was named by a flag, which may have a
// password.
func (l *listing) advise(g *triage.Group) {
	others := l.selection
	others.Groups = nil
	if l.url != "" || l.place.management.url != "" || !others.Empty() {
		return
	}
	var queues []string
	if len(l.queues) > 0 {
		queues = slices.Sorted(maps.Keys(g.Queues))
		if len(queues) > 0 && queues[0] == "" { // nothing says whose some are: whoever typed it knows
			queues = l.queues
		}
	}
	where := l.whereFlags(g, queues)
	l.say("")
	if show := l.examples[g.ID]; show != "" {
		l.say("one of them:   %s", show)
	}
	if !l.each && l.seen > few {
		l.say("all of them:   %s", l.command("parked --group "+g.ID+where+" --messages", queues))
	}
	if l.reasons[g.ID][string(broker.ReasonMalformed)] == g.Count {
		where += " --malformed"
	}
	l.adviseReplay(g, where, queues)
}

// whereFlags are the flags with which the next command finds the messages of g.
func (l *listing) whereFlags(g *triage.Group, queues []string) string {
	switch {
	case l.place.from != "":
		return " --from " + shell.Word(l.place.from)
	case l.place.shared, slices.Contains(l.queues, l.namespace): // its parked queue is the one that all share
		return " --shared"
	case len(l.queues) == 1 && !slices.Contains(queues, l.queues[0]): // as in the shared queue of another namespace
		parked, _ := l.places.ParkedPlace(l.queues[0])
		return " --from " + shell.Word(parked)
	case l.place.charge && len(l.queues) == 0:
		return l.spare(g)
	}
	return ""
}

// spare keeps what is typed next from looks that have a price, at queues where g is not: each brings
// their messages closer to their end.
func (l *listing) spare(g *triage.Group) (where string) {
	l.place.charge = false
	for queue := range l.whereabouts[g.ID] {
		l.place.charge = l.place.charge || l.place.priced[queue]
		where = " --from " + shell.Word(queue)
	}
	if !l.place.charge || len(l.whereabouts[g.ID]) > 1 {
		return ""
	}
	return where
}

func (l *listing) adviseReplay(g *triage.Group, where string, queues []string) {
	_, unknown := g.Queues[""]
	switch {
	case l.reasons[g.ID]["(held)"] == g.Count: // they come back by themselves
	case l.adviseUnrecorded(g), l.adviseUnclear(g):
	case !unknown && len(queues) == 0 && l.claimed[g.ID] && len(l.whereabouts[g.ID]) == 1: // replay refuses them unless their queue is named
		if where == "" {
			where = " --from " + shell.Word(slices.Collect(maps.Keys(l.whereabouts[g.ID]))[0])
		}
		l.say("replay them:   %s", l.command("replay --group "+g.ID+where+" --dry-run", slices.Sorted(maps.Keys(g.Queues))))
		l.say("               check the queue first: only the messages name it, and their producer could have chosen it")
	case !unknown || len(g.Queues) > 1:
		l.say("replay them:   %s", l.command("replay --group "+g.ID+where+" --dry-run", queues))
	case len(l.queues) == 1:
		l.say("replay them:   %s", l.command("replay --group "+g.ID+where+" --to-queue "+shell.Word(l.queues[0])+" --dry-run", nil))
	default:
		l.say("nothing says where they came from: replay sends them to the queue that you give with --to-queue")
	}
}

// show is the command that shows e. Where nothing says whose it is, any name does.
func (l *listing) show(e triage.Entry) string {
	words := "show"
	if e.OriginQueue == "" {
		e.OriginQueue = e.Queue
	}
	if own, _ := l.places.ParkedPlace(e.OriginQueue); own != e.Queue {
		words += " --from " + shell.Word(e.Queue)
	} else if l.place.shared { // only that flag made it the queue's own place
		words += " --shared"
	}
	id := cmp.Or(e.ID, cmp.Or(e.MessageID, fmt.Sprintf("#%d", e.Position)))
	return l.command(words, []string{e.OriginQueue, id})
}

// command completes a command that somebody can copy, whatever the names of the queues are.
func (l *listing) command(words string, queues []string) string {
	words = "holdfast " + words
	if l.place.noStore {
		words += " --no-store"
	}
	if l.place.charge {
		words += " --accept-charge"
	}
	if l.namespace != app.DefaultNamespace {
		words += " --namespace " + shell.Word(l.namespace)
	}
	if len(queues) > 0 {
		words += " " + shell.Operands(queues...)
	}
	return words
}

// replayDoubts is what a person must decide before a group is replayed.
type replayDoubts struct {
	copies     copyPlaces
	mayBeDelay bool
	unrecorded bool
}

func (l *listing) noteDoubts(m *broker.Stored, e triage.Entry) {
	if l.doubts == nil {
		l.doubts = map[string]replayDoubts{}
	}
	d := l.doubts[e.Group]
	d.copies.add(m)
	d.unrecorded = d.unrecorded || unrecorded(m)
	d.mayBeDelay = d.mayBeDelay || e.QueueHearsay && triage.MayBeDelayed(m)
	l.doubts[e.Group] = d
}

// adviseUnclear suggests the replay of a group that needs a decision, and reports whether g is one.
func (l *listing) adviseUnclear(g *triage.Group) bool {
	d := l.doubts[g.ID]
	places, sources := slices.Sorted(maps.Keys(l.whereabouts[g.ID])), slices.Sorted(maps.Keys(g.Queues))
	if d.copies.best != "" {
		l.say("%s", d.copies.advice())
		places = []string{d.copies.best}
	}
	if len(l.queues) > 0 || len(places) != 1 || sources[0] == "" {
		return false
	}
	replay := "replay --group " + g.ID + " --from " + shell.Word(places[0])
	switch {
	case d.mayBeDelay:
		l.say("if a service consumes %s:   %s", names(g.Queues), l.command(replay+" --dry-run", sources))
		l.say("if it is a delay queue:   %s", l.command(replay+" --to-queue QUEUE --dry-run", nil))
	case d.copies.best != "" && l.claimed[g.ID]:
		l.say("if they failed in %s, as their headers say:   %s", names(g.Queues), l.command(replay+" --dry-run", sources))
	case d.copies.best != "":
		l.say("replay them:   %s", l.command(replay+" --dry-run", nil))
	default:
		return false
	}
	return true
}

// adviseUnrecorded suggests one replay for each queue of a group with unrecorded messages, and reports whether g is one.
func (l *listing) adviseUnrecorded(g *triage.Group) bool {
	if !l.doubts[g.ID].unrecorded || len(l.queues) > 0 {
		return false
	}
	l.say("messages with no record of a failure may be live work: replay and discard take them only from a queue that you name with --from")
	l.say("replay sends them to the queue that you give with --to-queue")
	for _, place := range slices.Sorted(maps.Keys(l.whereabouts[g.ID])) {
		l.say("if they have failed:   %s", l.command("replay --group "+g.ID+" --from "+shell.Word(place)+" --to-queue QUEUE --dry-run", nil))
	}
	return true
}
