package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

type queuesPage struct {
	Queues      []queueStatus    `json:"queues"`
	Places      []failures.Place `json:"places"`
	Warnings    []string         `json:"warnings,omitempty"`
	List        queueList        `json:"-"`
	OnlyWatches bool             `json:"-"`
	Unwell      int              `json:"-"`
	Troubled    int              `json:"-"`
	Uncounted   int              `json:"-"` // queues that may have failed messages

	// ParksOn is the broker of a temporary copy, which lists no queue before its first failure.
	ParksOn string `json:"-"`
}

func showQueues(rc *requestContext) (page queuesPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	if _, err := s.loadStates(rc); err != nil {
		return page, err
	}
	page = queuesPage{Queues: s.queues, Places: status.Places}
	page.Warnings = slices.Concat(rc.cannotWriteWarnings(), staleWarnings(s.queues), rc.poller.unwatched(rc.scopedStore))
	if err := rc.nameErrors(s); err != nil {
		return page, err
	}
	page.List = newQueueList(&rc.params, s.queues)
	page.OnlyWatches = rc.poller.onlyWatches()
	if rc.isTemporary() && len(rc.Brokers) == 1 && parking.Supports(rc.Brokers[0].Driver) && rc.user.Role() >= Operator {
		page.ParksOn = rc.Brokers[0].Name
	}
	page.Unwell = countRanked(s.queues, rankDue, rankOtherIncident, rankPausedOrUnseen)
	for _, q := range s.queues {
		switch {
		case q.Failed > 0:
			page.Troubled++
		case q.Failed < 0:
			page.Uncounted++
		}
	}
	return page, nil
}

// HasPlaceInTrouble is true if the store does not get the failures of some queue.
func (page queuesPage) HasPlaceInTrouble() bool {
	return slices.ContainsFunc(page.Places, func(p failures.Place) bool { return !p.Drained || p.Trouble != "" })
}

// nameErrors reads no hold: the poller has an example of each.
func (rc *requestContext) nameErrors(s *snapshot) error {
	if rc.isAPI || !slices.ContainsFunc(s.queues, func(q queueStatus) bool { return q.Waiting > 0 }) {
		return nil
	}
	groups, err := rc.scopedStore.Groups.NewFirst(rc.ctx, "", consideredGroups)
	var all []advisedGroup
	for _, g := range groups.Groups {
		all = append(all, advisedGroup{Group: g})
	}
	rc.showSplitValues(all)
	nameNewGroups(s.queues, all)
	return err
}
