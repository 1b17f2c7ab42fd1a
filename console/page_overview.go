package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

type overviewPage struct {
	groupList
	// Top is the largest new group, which the headline names.
	Top      *advisedGroup   `json:"top,omitempty"`
	Outages  []outage        `json:"outages,omitempty"`
	Held     int64           `json:"held"`
	Idle     []queueStatus   `json:"idle,omitempty"` // have messages and no consumer; the most messages first
	Queues   []queueStatus   `json:"queues"`
	Troubles []string        `json:"troubles,omitempty"`
	Status   failures.Status `json:"status"`

	// Incidents is what needs a person, the most urgent first. Notifications announce this list.
	Incidents []incident.Incident `json:"incidents,omitempty"`

	// Recurring is the largest old group with a new message within 24 hours, if there is no Top.
	Recurring *advisedGroup `json:"recurring,omitempty"`

	// Retrying is how many messages wait in delay queues. It is only known on RabbitMQ.
	Retrying int64 `json:"retrying,omitempty"`

	// Untaken are the failed messages that stay on the brokers.
	Untaken untakenQueues `json:"untaken"`

	// LastFailure is set if nothing waits.
	LastFailure time.Time `json:"last_failure,omitzero"`

	Whole bool `json:"-"`
}

// Rows returns the incidents that are not shown as a group or an outage.
func (page overviewPage) Rows() []incident.Incident {
	return slices.DeleteFunc(slices.Clone(page.Incidents), func(in incident.Incident) bool {
		return in.OfGroup() || in.Kind == incident.Held && !in.Unchecked
	})
}

// Braked returns the largest queue that a brake has stopped, or nil.
func (page overviewPage) Braked() *incident.Incident {
	if len(page.Incidents) == 0 || page.Incidents[0].Kind != incident.Braked {
		return nil
	}
	return &page.Incidents[0]
}

func showOverview(rc *requestContext) (page overviewPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	troubles := append(status.Troubles(), staleWarnings(s.queues)...)
	page = overviewPage{Outages: groupOutages(s.queues, status.At), Queues: s.queues, Troubles: troubles, Status: status, Retrying: rc.countDelayed(), Whole: rc.scoped.Whole()}
	page.Incidents, err = loadIncidents(rc, s.queues)
	if err != nil {
		return page, err
	}
	page.Untaken = rc.poller.untaken(rc.scoped)
	for _, o := range page.Outages {
		page.Held += o.Held
	}
	page.Idle = slices.DeleteFunc(slices.Clone(s.queues), func(q queueStatus) bool { return !q.stalled() })
	slices.SortStableFunc(page.Idle, func(a, b queueStatus) int { return cmp.Compare(b.Ready, a.Ready) })
	const considered, shown = 50, 10 // one that is back or growing may be small
	groups, err := rc.scoped.Groups.NewFirst(rc.ctx, "", considered)
	if err != nil {
		return page, err
	}
	page.groupList = newGroupList(s.advisor, "", groups)
	slices.SortStableFunc(page.Failures, func(a, b advisedGroup) int { return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(b.Count, a.Count)) })
	page.Failures = page.Failures[:min(len(page.Failures), shown)]
	if page.Total == 0 {
		last, err := rc.scoped.Messages.List(rc.ctx, "state:all", failures.Paging{Size: 1})
		for _, m := range last.Items {
			page.LastFailure = m.FailedAt
		}
		return page, err
	}
	rc.showSplitValues(page.Failures)
	switch first := &page.Failures[0]; first.urgency() {
	case urgencyHigh:
		page.Top = first
	case urgencyRecurring:
		page.Recurring = first
	}
	return page, nil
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
