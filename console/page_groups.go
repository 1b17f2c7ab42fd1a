package console

import (
	"cmp"
	"context"
	"math"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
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

	// Unstored has the failed messages that the store does not have, if a program has asked for them.
	Unstored *unstored.Messages `json:"unstored,omitempty"`

	LacksHeld bool `json:"-"` // the counts may lack messages that are held on a broker
}

func (rc *requestContext) listGroups(ctx context.Context, s *snapshot, f failures.Filter, limit int) (groupList, error) {
	groups, err := rc.scopedStore.Groups.List(ctx, f, limit)
	list := newGroupList(s.advisor.WithFilter(f), f, groups)
	rc.addSplitValues(list.Failures)
	return list, err
}

func newGroupList(advisor *advice.Advisor, f failures.Filter, groups failures.GroupList) groupList {
	list := groupList{Filter: f, Failures: []advisedGroup{}, Total: groups.Total, Messages: groups.Messages, Unchecked: groups.Unchecked}
	for _, g := range groups.Groups {
		advised := advisedGroup{Group: g, Advice: advisor.ForGroup(&g)}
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
	// Groups are ordered by their size, which changes. So a page begins at a rank, and not at an id. The store returns
	// all groups up to the end of the page, and those before the page are dropped.
	page := rc.params.paging()
	const defaultSize = 200
	from := int(min(page.From, math.MaxInt32-maxPageSize)) // so that from + size cannot overflow
	groups, err := rc.scopedStore.Groups.List(rc.ctx, rc.params.filter(), from+cmp.Or(page.Size, defaultSize))
	end := len(groups.Groups)
	groups.Groups = groups.Groups[min(from, end):]
	list := newGroupList(s.advisor.WithFilter(rc.params.filter()), rc.params.filter(), groups)
	rc.addSplitValues(list.Failures)
	list.Warnings = rc.listWarnings(&status)
	list.Scope = rc.listScope(&status)
	list.Scope.AddGapIf(list.Unchecked.Count > 0, coverage.Unchecked)
	list.Scope.AddGapIf(list.Messages.More, coverage.OutOfTime)
	if from < end && end < list.Total {
		list.Next = int64(end)
	}
	if err == nil && from == 0 { // held messages have no rank in the store, and are added to the first page
		err = rc.addHeldIfCheap(&list, s)
	}
	if err == nil && rc.isAPI && rc.params.flag("unstored") {
		list.Unstored, err = rc.findUnstored(s, list.Filter)
	}
	return list, err
}

// findUnstored describes the failed messages of f that the store does not have, such as those that are held on a
// broker. The API returns them apart from the stored groups, whose counts stay as they are.
func (rc *requestContext) findUnstored(s *snapshot, f failures.Filter) (*unstored.Messages, error) {
	var states []queuestate.Status
	var failedInHolds int64
	for _, q := range s.queues {
		if q.Status != nil {
			states = append(states, *q.Status)
			failedInHolds += q.failedInHold()
		}
	}
	f = unstored.WithGroups(f, states, rc.queueSpellings()) // a topic in f also means its consumer groups
	var read *unstored.Read                                 // without a complete read, the counts in the states are used
	if failedInHolds > 0 {
		if held := rc.awaitHeld(f, failedInHolds, &s.policy, heldReadWaitOfAPI); held.complete {
			read = &unstored.Read{HeldCount: held.HeldCount, MayLackHolds: true}
		}
	}
	return new(unstored.Of(f, states, rc.queueSpellings(), read)), nil
}
