package console

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// planList is a page of plans.
type planList struct {
	Plans []*failures.Plan `json:"plans"`
	Next  int64            `json:"next,omitempty"`
	Rows  []planRow        `json:"-"` // Plans, with what the page shows of each

	// Interrupted are the recent plans that have ended with an earlier temporary copy.
	Interrupted []failures.InterruptedPlan `json:"interrupted,omitempty"`
}

func showPlans(rc *requestContext) (planList, error) {
	page, err := rc.scopedStore.Plans.List(rc.ctx, rc.params.paging())
	list := planList{Plans: []*failures.Plan{}, Next: page.Next}
	for i := range page.Items {
		list.Plans = append(list.Plans, &page.Items[i])
	}
	if !rc.isAPI {
		list.Rows = planRows(rc, list.Plans)
	}
	if err == nil && rc.Mirror != nil {
		list.Interrupted, err = rc.scopedStore.Plans.Interrupted(rc.ctx)
	}
	return list, err
}

// planRow is a plan in a list, with the error that tells it from the other plans.
type planRow struct {
	*failures.Plan
	Error string // the title of its largest group of messages; empty if retention has removed that group
}

// planRows returns the rows for plans that the user may see. It reads each group's title once, since a list often has
// many plans for one error.
func planRows(rc *requestContext, plans []*failures.Plan) []planRow {
	rows := make([]planRow, len(plans))
	titles := map[string]string{}
	for i, p := range plans {
		rows[i].Plan = p
		if len(p.Groups) == 0 {
			continue
		}
		largest := textfmt.LargestFirst(p.Groups)[0]
		if titles[largest] == "" {
			titles[largest], _ = titleInPlan(rc, p, largest)
		}
		rows[i].Error = titles[largest]
	}
	return rows
}

// titleInPlan returns the title of one of a plan's groups, as the user may see it. If all messages of the group were
// held on the broker, the store does not know the group. The title then comes from the plan, and isOnlyHeld is true.
func titleInPlan(rc *requestContext, p *failures.Plan, group string) (title string, isOnlyHeld bool) {
	g, err := rc.scopedStore.Groups.Get(rc.ctx, group)
	if held := p.Held.Titles[group]; err != nil && held != "" {
		return fingerprint.ShortTitle(held), true
	}
	rc.addSplitValue(&g)
	return fingerprint.ShortTitle(g.Label()), false
}

// OtherErrors counts the plan's groups other than the one in Error.
func (row planRow) OtherErrors() int { return max(len(row.Groups)-1, 0) }

// Action tells a replay with changes from a plain one.
func (row planRow) Action() string {
	if row.Kind == failures.Replay && (row.Edit != nil || len(row.Changes) > 0) {
		return "Edit and replay"
	}
	return capitalize(string(row.Kind))
}

// QueueNames names the queues in which its messages have failed. For a discard, it names each.
func (row planRow) QueueNames() string {
	const maxNames = 2
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(row.Sources)), func(name string) bool { return name == "" })
	if len(row.Queues) > 0 { // Sources also has the queues of messages that it leaves out
		names = nil
		for _, q := range row.Queues {
			names = append(names, q.Name())
		}
	}
	if len(names) == 0 { // its dead letters do not say where they came from
		for _, target := range row.Targets {
			names = append(names, target.Queue)
		}
	}
	if len(names) > maxNames && row.Kind != failures.Discard {
		return names[0] + " and " + textfmt.Count(len(names)-1, "more queue")
	}
	return strings.Join(names, ", ")
}

// QueueNames is [planRow.QueueNames] for a plan's page or card.
func (page planPage) QueueNames() string { return planRow{Plan: page.Plan}.QueueNames() }
