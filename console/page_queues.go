package console

import (
	"github.com/holdfast-mq/holdfast/failures"
)

type queuesPage struct {
	Queues      []queueStatus    `json:"queues"`
	Places      []failures.Place `json:"places"`
	Warnings    []string         `json:"warnings,omitempty"`
	List        queueList        `json:"-"`
	OnlyWatches bool             `json:"-"`
	Unwell      int              `json:"-"`
	Troubled    int              `json:"-"`
}

func showQueues(rc *requestContext) (page queuesPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	if _, err := s.loadStates(rc); err != nil {
		return page, err
	}
	page = queuesPage{Queues: s.queues, Places: status.Places, Warnings: append(staleWarnings(s.queues), rc.poller.unwatched(rc.scoped)...)}
	page.List = newQueueList(&rc.params, s.queues)
	page.OnlyWatches = rc.poller.onlyWatches()
	page.Unwell = countRanked(s.queues, rankDue, rankOtherIncident, rankPausedOrUnseen)
	for _, q := range s.queues {
		if q.Waiting > 0 {
			page.Troubled++
		}
	}
	return page, nil
}
