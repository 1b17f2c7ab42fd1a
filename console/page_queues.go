package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// This file has the list of all queues: its order, and what each row says.

// queuesPage lists the source queues: those that services consume.
type queuesPage struct {
	Queues           []queueStatus    `json:"queues"`
	Places           []failures.Place `json:"places"` // the parked and dead-letter queues from which the store takes messages
	Warnings         []string         `json:"warnings,omitempty"`
	List             queueList        `json:"-"` // the rows of Queues that the page shows
	OnlyWatches      bool             `json:"-"` // holdfast serve raises alarms, but stores no messages
	NeedingAttention int              `json:"-"` // how many queues need attention
	WithFailures     int              `json:"-"` // how many have failed messages
	Uncounted        int              `json:"-"` // how many may have some that could not be counted

	// ParkFormBroker is a broker's name if the page has a form to look for a message that blocks a queue there. A
	// console without a failure store needs that form, because it lists no queue before the queue's first failure.
	ParkFormBroker string `json:"-"`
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
	page.Warnings = slices.Concat(rc.cannotWriteWarnings(), staleWarnings(s.queues), rc.poller.unwatchedNotes(rc.scopedStore))
	if err := rc.loadNewGroupTitles(s); err != nil {
		return page, err
	}
	page.List = newQueueList(&rc.params, s.queues)
	page.OnlyWatches = rc.poller.onlyWatches()
	isCopyOfOneBroker := rc.isTemporary() && len(rc.Brokers) == 1
	if isCopyOfOneBroker && parking.Supports(rc.Brokers[0].Driver) && rc.user.Role() >= Operator {
		page.ParkFormBroker = rc.Brokers[0].Name
	}
	page.NeedingAttention = countRanked(s.queues, rankDue, rankOtherIncident, rankPausedOrUnseen)
	for _, q := range s.queues {
		switch {
		case q.Failed > 0:
			page.WithFailures++
		case q.Failed < 0: // unknown
			page.Uncounted++
		}
	}
	return page, nil
}

// HasUndrainedQueue is true if the messages of one of Places do not reach the store.
func (page queuesPage) HasUndrainedQueue() bool {
	return slices.ContainsFunc(page.Places, func(p failures.Place) bool { return !p.Drained || p.Trouble != "" })
}

// loadNewGroupTitles gives the row of a failing queue the title of a group of its stored messages that is new, back or
// growing. It reads no held messages, because a row takes their error from the poller's example.
func (rc *requestContext) loadNewGroupTitles(s *snapshot) error {
	if rc.isAPI || !slices.ContainsFunc(s.queues, func(q queueStatus) bool { return q.Waiting > 0 }) {
		return nil
	}
	groups, err := rc.scopedStore.Groups.NewFirst(rc.ctx, "", consideredGroups)
	var all []advisedGroup
	for _, g := range groups.Groups {
		all = append(all, advisedGroup{Group: g})
	}
	rc.addSplitValues(all)
	setNewGroupTitles(s.queues, all)
	return err
}
