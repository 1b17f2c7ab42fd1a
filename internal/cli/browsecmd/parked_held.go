package browsecmd

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// heldMessages describes the hold queue of one source.
type heldMessages struct {
	source  string
	byGroup map[string]int // those that were read, and match
	unread  int
}

// heldIn returns nil unless q is a hold queue.
func (l *parkedListing) heldIn(q queues.FailureQueue) *heldMessages {
	if q.Role != queues.RoleHold {
		return nil
	}
	if l.held[q.Name] == nil {
		l.held[q.Name] = &heldMessages{source: q.OnlySource(), byGroup: map[string]int{}}
	}
	return l.held[q.Name]
}

// explainHeld keeps a few parked samples from being taken for the whole of an outage.
func (l *parkedListing) explainHeld(groups []*triage.Group) {
	for _, queue := range slices.Sorted(maps.Keys(l.held)) {
		held := l.held[queue]
		total := held.unread
		for _, n := range held.byGroup {
			total += n
		}
		if total == 0 {
			continue
		}
		l.Notef("")
		l.Notef("%s has %s: they come back by themselves while a consumer runs", render.Printable(queue), textfmt.Count(total, "held message"))
		l.listHeldErrors(held, groups)
		if l.mayHaveSamples(held, groups) {
			l.Notef("those parked as exhausted may be only samples of this failure: once it is fixed, one replay sends the parked and the held ones")
		}
		l.adviseResume(held)
	}
}

func (l *parkedListing) listHeldErrors(held *heldMessages, groups []*triage.Group) {
	groups = slices.DeleteFunc(slices.Clone(groups), func(g *triage.Group) bool { return held.byGroup[g.ID] == 0 })
	slices.SortStableFunc(groups, func(a, b *triage.Group) int { return held.byGroup[b.ID] - held.byGroup[a.ID] })
	others := 0
	for i, g := range groups {
		if i >= maxNames {
			others += held.byGroup[g.ID]
			continue
		}
		line := fmt.Sprintf("%8d  %s", held.byGroup[g.ID], render.Printable(fingerprint.ShortTitle(g.Headline)))
		l.Notef("%s", render.Truncate(line, l.TextWidth()))
	}
	if others > 0 {
		l.Notef("%8d  (other errors)", others)
	}
	if held.unread > 0 {
		l.Notef("%8d  (not looked at, so their errors are unknown)", held.unread)
	}
}

func (l *parkedListing) mayHaveSamples(held *heldMessages, groups []*triage.Group) bool {
	return slices.ContainsFunc(groups, func(g *triage.Group) bool {
		mayBeHeldToo := held.byGroup[g.ID] > 0 || held.unread > 0 && g.Queues[held.source] > 0
		return mayBeHeldToo && l.reasons[g.ID][string(broker.ReasonExhausted)] > 0
	})
}

func (l *parkedListing) adviseResume(held *heldMessages) {
	if held.source == "" || l.namesBrokerByFlag() || !l.selection.Empty() {
		l.Notef("once the service works, holdfast resume returns them at once")
		return
	}
	l.Notef("once the service works, return them at once:   %s", l.brokerCommand("resume", []string{held.source}))
}
