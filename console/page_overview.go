package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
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

	// Retrying is how many messages wait in delay queues.
	Retrying int64 `json:"retrying,omitempty"`

	// Untaken are the failed messages that stay on the brokers.
	Untaken untakenQueues `json:"untaken"`

	// LastFailure is set if nothing waits.
	LastFailure time.Time `json:"last_failure,omitzero"`

	Whole    bool      `json:"-"`
	Headline *headline `json:"-"`
}

// maxFindingRows keeps a broker's many findings from burying the failures.
const maxFindingRows = 5

// Rows returns the incidents that are not shown as a group or an outage. The urgent ones stand above those.
func (page overviewPage) Rows(urgent bool) (rows []incident.Incident) {
	findings := 0
	for _, in := range page.Incidents {
		if in.Kind == incident.Finding && in.Muted {
			findings++
		}
		repeated := in.Kind == incident.BrokerLost && slices.ContainsFunc(rows, func(row incident.Incident) bool { return row.Text == in.Text })
		if !page.showsElsewhere(in) && !repeated && in.Muted != urgent && (in.Kind != incident.Finding || !in.Muted || findings <= maxFindingRows) {
			rows = append(rows, in)
		}
	}
	return rows
}

func (page overviewPage) showsElsewhere(in incident.Incident) bool {
	return in.OfGroup() || in.Kind == incident.Held && !in.Unchecked || in.Kind == incident.Failing && page.showsCauseOf(in)
}

// showsCauseOf reports whether a group or an outage says why a queue fails. One whose consumers report keeps its own
// row, which leads to its pause.
func (page overviewPage) showsCauseOf(in incident.Incident) bool {
	const minMessages = 10
	at := in.Sources[0]
	i := slices.IndexFunc(page.Queues, func(q queueStatus) bool { return q.source() == at && q.Status != nil && q.Status.Reporting == 0 })
	if i < 0 {
		return false
	}
	return page.Queues[i].Status.Held >= minMessages || slices.ContainsFunc(page.Failures, func(f advisedGroup) bool {
		current := f.Spans[failures.Source(at)].LastAt.After(in.Since.Add(-time.Minute))
		return current && f.urgency() == urgencyHigh && f.Queues[at.Queue] >= minMessages
	})
}

// Findings counts those of the doctor.
func (page overviewPage) Findings() int {
	return len(slices.DeleteFunc(slices.Clone(page.Incidents), func(in incident.Incident) bool { return in.Kind != incident.Finding }))
}

// Unknown returns the queues whose state is not known.
func (page overviewPage) Unknown() []queueStatus {
	return slices.DeleteFunc(slices.Clone(page.Queues), func(q queueStatus) bool { return q.Status == nil || q.Status.State != queuestate.Unknown })
}

func (f advisedGroup) sources() (all []incident.Source) {
	for in := range f.Spans {
		all = append(all, incident.Source(in))
	}
	return all
}

func showOverview(rc *requestContext) (page overviewPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	troubles := append(status.Troubles(), staleWarnings(s.queues)...)
	page = overviewPage{Outages: groupOutages(s.queues, status.At), Troubles: troubles, Status: status, Whole: rc.scoped.Whole()}
	page.Incidents, err = s.loadStates(rc)
	if err != nil {
		return page, err
	}
	page.Queues = s.queues
	page.Retrying = s.countRetrying(rc)
	page.Untaken = rc.poller.untaken(rc.scoped)
	for _, o := range page.Outages {
		page.Held += o.Held
	}
	page.Idle = slices.DeleteFunc(slices.Clone(s.queues), func(q queueStatus) bool { return !q.stalled() })
	slices.SortStableFunc(page.Idle, func(a, b queueStatus) int { return cmp.Compare(b.Ready, a.Ready) })
	err = page.addGroups(rc, s.advisor)
	page.Headline = page.chooseHeadline(teamDistance(rc))
	return page, err
}

func (page *overviewPage) addGroups(rc *requestContext, advisor *advice.Advisor) error {
	const considered, shown = 50, 10 // one that is back or growing may be small
	groups, err := rc.scoped.Groups.NewFirst(rc.ctx, "", considered)
	if err != nil {
		return err
	}
	page.groupList = newGroupList(advisor, "", groups)
	distance := teamDistance(rc)
	slices.SortStableFunc(page.Failures, func(a, b advisedGroup) int {
		return cmp.Or(b.urgency()-a.urgency(), distance(a.sources()...)-distance(b.sources()...), cmp.Compare(b.Count, a.Count))
	})
	page.Failures = page.Failures[:min(len(page.Failures), shown)]
	if page.Total == 0 {
		last, err := rc.scoped.Messages.List(rc.ctx, "state:all", failures.Paging{Size: 1})
		for _, m := range last.Items {
			page.LastFailure = m.FailedAt
		}
		return err
	}
	rc.showSplitValues(page.Failures)
	switch first := &page.Failures[0]; first.urgency() {
	case urgencyHigh:
		page.Top = first
	case urgencyRecurring:
		page.Recurring = first
	}
	return nil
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
