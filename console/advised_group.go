package console

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// advisedGroup is a group with what to do about it.
type advisedGroup struct {
	failures.Group
	Advice advice.Advice `json:"advice,omitzero"`

	// Held is how many of Count are held. Only pages count those.
	Held         int64 `json:"-"`
	heldExamples []failures.HeldExample
}

// Resolved reports whether somebody has resolved the group, and it has not come back.
func (f advisedGroup) Resolved() bool { return !f.ResolvedAt.IsZero() && !f.Back }

// Lately counts the messages that have failed within 24 hours.
func (f advisedGroup) Lately() (n int64) {
	for _, inHour := range f.Hours {
		n += inHour
	}
	return n
}

// Name is the group's whole title, with the values that its messages share in place of the title's # signs.
func (g advisedGroup) Name() string { return cmp.Or(g.Headline, g.Title, "(no error)") }

// isPlanned is true if an open replay or discard has the group's messages, so that no other plan can take them.
func (g advisedGroup) isPlanned() bool { return g.Advice.Plan != 0 }

// IsOnlyHeld is true if the store has none of the group's failed messages, and so may have no page for it.
func (g advisedGroup) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }

// Page returns the link to the group's page. If all its messages are held, it links to its card on a queue's page.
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

func (f advisedGroup) sources() (all []incident.Source) {
	for in := range f.Spans {
		all = append(all, incident.Source(in))
	}
	return all
}

// The urgencies order the groups of the overview.
const (
	urgencyMuted = iota
	urgencyDormant
	urgencyRecurring
	urgencyHigh
)

func (f advisedGroup) urgency() int {
	switch {
	case f.Muted:
		return urgencyMuted
	case f.Resolved():
		return urgencyDormant
	case f.New || f.Back || f.Growing:
		return urgencyHigh
	case f.Lately() > 0:
		return urgencyRecurring
	}
	return urgencyDormant
}

// sortByUrgency puts the most urgent group first, and the largest among those that are equally urgent.
func sortByUrgency(groups []advisedGroup) {
	slices.SortStableFunc(groups, func(a, b advisedGroup) int { return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(b.Count, a.Count)) })
}

// showSplitValues calls [requestContext.showSplitValue] for each group.
func (rc *requestContext) showSplitValues(groups []advisedGroup) {
	for i := range groups {
		rc.showSplitValue(&groups[i].Group)
	}
}

// showSplitValue is for a group that was split off from another by a field, such as body.currency. It puts the field's
// value into the group's headline. That value comes from a message, so only operators get it.
func (rc *requestContext) showSplitValue(g *failures.Group) {
	if g.PartBy != "" && rc.user.Role() >= Operator {
		_ = rc.storeFor(Operator).Groups.ShowValue(rc.ctx, g) // fails for a queue that the user does not operate
	}
}
