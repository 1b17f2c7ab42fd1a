package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// The overview joins several lists, and one fact can be in most of them. The code here gives each fact one place.

const maxOpenPlanRows = 10

// tellPlansOnce gives each open plan a row, and takes the plan out of the incidents and of the advice for groups. A plan that
// is the headline needs no row.
func (page *overviewPage) tellPlansOnce(rc *requestContext) {
	told := map[int64]bool{}
	if page.Headline != nil && page.Headline.Plan != 0 {
		told[page.Headline.Plan] = true
	}
	var listed []*failures.Plan
	for i := range page.Status.Plans {
		if p := &page.Status.Plans[i]; !told[p.ID] && len(listed) < maxOpenPlanRows {
			told[p.ID] = true
			listed = append(listed, p)
		}
	}
	page.OpenPlans = planRows(rc, listed)
	page.placed = slices.DeleteFunc(page.placed, func(in overviewIncident) bool { return told[in.Plan] })
	for i := range page.Failures {
		if group := &page.Failures[i]; told[group.Advice.Plan] {
			group.Advice = advice.Advice{}
		}
	}
}

// totalPlace is the part of the overview that says how many messages have failed in all.
type totalPlace string

const (
	totalInHeadline totalPlace = "headline"
	totalInNote     totalPlace = "note"
	totalAtGroups   totalPlace = "groups"
)

// TotalPlace prefers the headline. The note is for a total that the groups do not add up to, or that is only a lower bound.
func (page overviewPage) TotalPlace(isTemporary bool) totalPlace {
	switch {
	case page.FailedAtLeast:
		return totalInNote
	case page.headlineHasTotal(isTemporary):
		return totalInHeadline
	case page.Failed > 0 && page.Failed != page.Messages.N:
		return totalInNote
	}
	return totalAtGroups
}

// headlineHasTotal follows the branches of the template overviewHead.
func (page overviewPage) headlineHasTotal(isTemporary bool) bool {
	switch {
	case page.Headline != nil:
		return page.Headline.failed > 0 && page.Headline.failed == page.Failed
	case page.Top != nil:
		return page.Failed == page.Messages.N || (page.LacksHeld && page.HeldFailed > 0)
	case len(page.DueOutages()) > 0, !isTemporary && len(page.Unknown()) > 0:
		return false
	}
	return page.HeldFailed > 0 || page.Messages.N > 0
}
