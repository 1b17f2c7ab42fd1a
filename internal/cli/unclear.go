package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/expiry"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// copyPlaces collects the queues that hold copies of the same failures.
type copyPlaces struct {
	seen   triage.Copies
	places map[string]bool
	best   string // to replay from
}

func (c *copyPlaces) add(m *broker.Stored) {
	if c.seen == nil {
		c.seen, c.places = triage.Copies{}, map[string]bool{}
	}
	first := c.seen.Add(m)
	if first == "" {
		return
	}
	for _, place := range []string{first, m.Queue} {
		if c.places[place] = true; c.best == "" || expiry.NamedAfter(place, triage.Source(m)) {
			c.best = place
		}
	}
}

func (c *copyPlaces) advice() string {
	return fmt.Sprintf("the same messages wait in %s: replay them from one queue, such as --from %s, and then discard the copies in the others",
		printable(strings.Join(slices.Sorted(maps.Keys(c.places)), ", ")), shell.Word(c.best))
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
