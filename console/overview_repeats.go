package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// The overview joins several lists, and one fact can be in most of them. The code here shows two such facts only once:
// each open plan, and the total of the failed messages.

const maxOpenPlanRows = 10

// showPlansOnce gives the open plans a row each, and takes those plans out of the incidents and out of the advice for
// groups. A plan that is the headline needs no row.
func (page *overviewPage) showPlansOnce(rc *requestContext) {
	isShown := map[int64]bool{}
	if page.Headline != nil && page.Headline.Plan != 0 {
		isShown[page.Headline.Plan] = true
	}
	var listed []*failures.Plan
	for i := range page.Status.Plans {
		if p := &page.Status.Plans[i]; !isShown[p.ID] && len(listed) < maxOpenPlanRows {
			isShown[p.ID] = true
			listed = append(listed, p)
		}
	}
	page.OpenPlans = planRows(rc, listed)
	page.shownIncidents = slices.DeleteFunc(page.shownIncidents, func(inc overviewIncident) bool { return isShown[inc.Plan] })
	for i := range page.Failures {
		if group := &page.Failures[i]; isShown[group.Advice.Plan] {
			group.Advice = advice.Advice{}
		}
	}
}

// totalPosition is the part of the overview that says how many messages have failed in all.
type totalPosition string

const (
	totalInHeadline  totalPosition = "headline"
	totalInNote      totalPosition = "note"
	totalAboveGroups totalPosition = "groups"
)

// TotalPosition says where the page shows the total. That is the headline if it has the number anyway, and usually the
// heading of the groups otherwise. A total needs a note of its own if it is only a lower bound, or if the groups do not
// add up to it.
func (page overviewPage) TotalPosition(isTemporary bool) totalPosition {
	switch {
	case page.FailedAtLeast:
		return totalInNote
	case page.headlineHasTotal(isTemporary):
		return totalInHeadline
	case page.Failed > 0 && page.Failed != page.Messages.N:
		return totalInNote
	}
	return totalAboveGroups
}

// headlineHasTotal reports whether the top of the page states the total. It must follow the branches of the template
// overviewHead, in pages/overview/head.html.
func (page overviewPage) headlineHasTotal(isTemporary bool) bool {
	switch {
	case page.Headline != nil:
		return page.Headline.failed > 0 && page.Headline.failed == page.Failed
	case page.Top != nil:
		groupsHaveAll := page.Failed == page.Messages.N
		// If the groups lack the held messages, the template shows the total in place of the groups' count.
		statesTotalInstead := page.LacksHeld && page.HeldFailed > 0
		return groupsHaveAll || statesTotalInstead
	case len(page.DueOutages()) > 0: // it counts held messages
		return false
	case !isTemporary && len(page.Unknown()) > 0: // it names the queues whose state is unknown
		return false
	}
	return page.HeldFailed > 0 || page.Messages.N > 0
}
