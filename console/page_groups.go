package console

import (
	"cmp"
	"math"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file has the list of groups. The URLs and the JSON call a group a failure.

// groupList is the groups of the messages that match a filter.
type groupList struct {
	Filter   failures.Filter `json:"filter"`
	Failures []advisedGroup  `json:"failures"`       // the groups
	Total    int             `json:"total"`          // of the groups, also those that Failures leaves out
	Messages failures.Count  `json:"messages"`       // in all those groups
	Next     int64           `json:"next,omitempty"` // the rank at which the next page begins, or 0

	Unchecked triage.Unchecked `json:"unchecked,omitzero"` // messages that the filter could not judge
	Warnings  []string         `json:"warnings,omitempty"` // why the store may lack failed messages

	// Scope says what was read and what was not, so that an empty list is no false all-clear.
	Scope coverage.Scope `json:"scope,omitzero"`

	answered
}

// newGroupList adds the advice to each group. On a page the groups include their held messages, and in the API they do
// not.
func (rc *requestContext) newGroupList(advisor *advice.Advisor, f failures.Filter, groups failed.GroupList) groupList {
	list := groupList{
		Filter: f, Failures: []advisedGroup{}, Total: groups.Total, Messages: groups.Read(), Unchecked: groups.InStore.Unchecked,
		answered: newAnswered(groups.Answer, rc.params.flag("unstored")),
	}
	if rc.isAPI {
		list.Total = groups.InStore.Total
		list.Messages = groups.Stored
		groups.Groups = nil
		for _, g := range groups.InStore.Groups {
			groups.Groups = append(groups.Groups, failed.Group{Group: g})
		}
	}
	for _, g := range groups.Groups {
		g.New = g.New || g.IsOnlyHeld()
		advised := advisedGroup{Group: g.Group, Advice: advisor.ForGroup(&g.Group), Held: g.Held, heldExamples: g.Examples}
		advised.Blanks = nil // the varying parts of the error are only shown to operators, on the group's own page
		list.Failures = append(list.Failures, advised)
	}
	return list
}

func showGroups(rc *requestContext) (groupList, error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return groupList{}, err
	}
	// Groups are ordered by their size, which changes. So a page begins at a rank, and not at an id. The list has all
	// groups up to the end of the page, and those before the page are dropped.
	page := rc.params.paging()
	const defaultSize = 200
	from := int(min(page.From, math.MaxInt32-maxPageSize)) // so that from + size cannot overflow
	end := from + cmp.Or(page.Size, defaultSize)
	f := rc.params.filter()
	groups, err := rc.failedLister(s).Groups(rc.ctx, failed.GroupQuery{Filter: f, Limit: end})
	groups.Groups = groups.Groups[min(from, len(groups.Groups)):]
	groups.InStore.Groups = groups.InStore.Groups[min(from, len(groups.InStore.Groups)):]
	list := rc.newGroupList(s.advisor.WithFilter(f), f, groups)
	rc.addSplitValues(list.Failures)
	list.Warnings = rc.listWarnings(&status)
	list.Scope = groups.Scope(rc.listScope(&status))
	list.Scope.AddGapIf(list.Unchecked.Count > 0, coverage.Unchecked)
	list.Scope.AddGapIf(groups.Stored.More, coverage.OutOfTime)
	if shownTo := from + len(list.Failures); shownTo > from && shownTo < list.Total {
		list.Next = int64(shownTo)
	}
	return list, err
}
