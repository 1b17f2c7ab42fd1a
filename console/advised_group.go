package console

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// advisedGroup is a group as the console shows it: with advice on what to do, and with its held messages.
type advisedGroup struct {
	failures.Group
	Advice advice.Advice `json:"advice,omitzero"`

	// Held is how many of Count are held. Pages count those, and the API does not.
	Held int64 `json:"-"`

	heldExamples []failures.HeldExample
}

// Resolved reports whether somebody has marked the group as resolved, and it has not failed again since (Back).
func (g advisedGroup) Resolved() bool { return !g.ResolvedAt.IsZero() && !g.Back }

// CountLastDay counts the messages that have failed within 24 hours.
func (g advisedGroup) CountLastDay() (n int64) {
	for _, inHour := range g.Hours {
		n += inHour
	}
	return n
}

// Name is the group's whole title. It prefers Headline, which has the values that all its messages share in place of
// the # signs of Title.
func (g advisedGroup) Name() string { return cmp.Or(g.Headline, g.Title, "(no error)") }

// isPlanned is true if an open replay or discard has the group's messages, so that no other plan can take them.
func (g advisedGroup) isPlanned() bool { return g.Advice.Plan != 0 }

// IsOnlyHeld is true if the store has none of the group's failed messages, and so may have no page for it.
func (g advisedGroup) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }

// Page returns the link to the group's page. A group that has only held messages may have no page. Its link leads to
// the group's card on the page of the first queue that holds some.
func (g advisedGroup) Page() string {
	if g.IsOnlyHeld() {
		return incident.Source(g.heldExamples[0].Source).Link() + "#g" + g.ID
	}
	return "failures/" + g.ID
}

// QueuePage returns the link to the group's queue. It is empty unless the group fails in exactly one known queue.
func (g advisedGroup) QueuePage() string {
	if sources := g.sources(); len(sources) == 1 && sources[0].Queue != "" {
		return sources[0].Link()
	}
	return ""
}

// sources returns the queues in which the group's messages have failed. Spans has an entry for each.
func (g advisedGroup) sources() (all []incident.Source) {
	for source := range g.Spans {
		all = append(all, incident.Source(source))
	}
	return all
}

// The urgencies of a group, from the least to the most urgent.
const (
	urgencyMuted     = iota
	urgencyDormant   // resolved, or without a failure in the last 24 hours
	urgencyRecurring // an old group that still gets messages
	urgencyHigh      // new, back after it was resolved or emptied, or growing
)

func (g advisedGroup) urgency() int {
	switch {
	case g.Muted:
		return urgencyMuted
	case g.Resolved():
		return urgencyDormant
	case g.New || g.Back || g.Growing:
		return urgencyHigh
	case g.CountLastDay() > 0:
		return urgencyRecurring
	}
	return urgencyDormant
}

// sortByUrgency puts the most urgent group first, and the largest among those that are equally urgent.
func sortByUrgency(groups []advisedGroup) {
	slices.SortStableFunc(groups, func(a, b advisedGroup) int { return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(b.Count, a.Count)) })
}

func (rc *requestContext) addSplitValues(groups []advisedGroup) {
	for i := range groups {
		rc.addSplitValue(&groups[i].Group)
	}
}

// addSplitValue completes the headline of a group that was made by splitting another one by a field (PartBy), such as
// body.currency. It adds the field's value. That value comes from a message's content, so only operators get it.
func (rc *requestContext) addSplitValue(g *failures.Group) {
	if g.PartBy != "" && rc.user.Role() >= Operator {
		_ = rc.storeFor(Operator).Groups.ShowValue(rc.ctx, g) // without the value, the headline stays as it is
	}
}
