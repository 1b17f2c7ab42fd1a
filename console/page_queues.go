package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

type queuesPage struct {
	Queues   []queueStatus    `json:"queues"`
	Places   []failures.Place `json:"places"`
	Warnings []string         `json:"warnings,omitempty"`
	Unwell   int              `json:"-"`
	Troubled int              `json:"-"`
}

func showQueues(rc *requestContext) (page queuesPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	if _, err := s.loadStates(rc); err != nil {
		return page, err
	}
	page = queuesPage{Queues: s.queues, Places: status.Places, Warnings: staleWarnings(s.queues)}
	for _, q := range s.queues {
		if q.Waiting > 0 {
			page.Troubled++
		}
		if q.rank() < queuestate.Flowing.Rank() {
			page.Unwell++
		}
	}
	return page, nil
}
