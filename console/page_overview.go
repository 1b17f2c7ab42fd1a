package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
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

	// Failed counts the failed messages of all queues, wherever they lie. HeldFailed of them are held.
	queues.FailedCount
	HeldFailed int64 `json:"-"`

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

	// Unwatched says which queues have no state. It is only for those who see all queues.
	Unwatched []string `json:"unwatched,omitempty"`

	List        queueList `json:"-"`
	OnlyWatches bool      `json:"-"`
	Whole       bool      `json:"-"`
	Headline    *headline `json:"-"`
	OpenPlans   []planRow `json:"-"`

	shownIncidents []overviewIncident // Incidents, with what the page needs to know of each
}

// maxFindingRows keeps a broker's many findings from burying the failures.
const maxFindingRows = 5

// Rows returns the incidents that are not shown as a queue, a group or only a headline. Those that are due stand above the groups.
func (page overviewPage) Rows(due bool) (rows []overviewIncident) {
	findings := 0
	for _, in := range page.shownIncidents {
		if in.inRow || in.OfGroup() || in.Kind == incident.CannotWrite || in.Due != due {
			continue
		}
		minor := in.Kind == incident.Finding && !due
		if minor {
			findings++
		}
		repeated := in.Kind == incident.BrokerLost && slices.ContainsFunc(rows, func(row overviewIncident) bool { return row.Text == in.Text })
		if !repeated && (!minor || findings <= maxFindingRows) {
			rows = append(rows, in)
		}
	}
	return rows
}

// Unwell counts the queues that need a person.
func (page overviewPage) Unwell() int { return countRanked(page.Queues, rankDue, rankOtherIncident) }

// NotDue counts the queues that may soon need one.
func (page overviewPage) NotDue() int { return countRanked(page.Queues, rankNotDue) }

// Watched counts the queues whose incidents are announced.
func (page overviewPage) Watched() int {
	return len(page.Queues) - countRanked(page.Queues, rankUnwatched)
}

// QueuesLead is false if no queue needs a person, and something else does.
func (page overviewPage) QueuesLead() bool {
	return page.Unwell() > 0 || page.Top == nil && len(page.Rows(true)) == 0
}

// DueOutages leaves out those that may still be a restart. It keeps one that no server follows, which would never become due.
func (page overviewPage) DueOutages() []outage {
	unfollowed := func(q queueStatus) bool { return q.Status != nil && q.Status.Watched && hasUnmeasuredWait(q.Status) }
	return slices.DeleteFunc(slices.Clone(page.Outages), func(o outage) bool {
		return countRanked(o.Queues, rankDue, rankOtherIncident) == 0 && !slices.ContainsFunc(o.Queues, unfollowed)
	})
}

// showsCauseOf reports whether a group or an outage says why a queue fails. One whose consumers report keeps its own
// headline, which leads to its pause.
func (page overviewPage) showsCauseOf(in incident.Incident) bool {
	const minMessages = 10
	at := in.Sources[0]
	i := slices.IndexFunc(page.Queues, func(q queueStatus) bool { return q.source() == at && q.Status != nil && q.Status.Reporting == 0 })
	if i < 0 {
		return false
	}
	outageLeads := page.Top == nil && page.Queues[i].Hold.Held >= minMessages // a parked sample would lead in its place
	return outageLeads || slices.ContainsFunc(page.Failures, func(f advisedGroup) bool {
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
	return slices.DeleteFunc(slices.Clone(page.Queues), func(q queueStatus) bool { return q.Status == nil || !hasUnknownState(q.Status) })
}

func showOverview(rc *requestContext) (page overviewPage, err error) {
	untaken := rc.poller.untaken(rc.scopedStore) // first, so that the snapshot has the queues of the same list
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	troubles := append(rc.storeWarnings(&status), staleWarnings(s.queues)...)
	page = overviewPage{Troubles: troubles, Status: status, Whole: rc.scopedStore.Whole()}
	page.Incidents, err = s.loadStates(rc)
	if err != nil {
		return page, err
	}
	page.Queues = s.queues
	page.shownIncidents = s.incidents
	page.Outages = groupOutages(s.queues, status.At)
	page.Unwatched = rc.poller.unwatched(rc.scopedStore)
	page.OnlyWatches = rc.poller.onlyWatches()
	page.Retrying = s.countRetrying(rc)
	page.Untaken = untaken
	page.FailedCount = s.failedInAll(page.Untaken)
	for _, q := range s.queues {
		if q.Status != nil {
			page.HeldFailed += max(q.Status.HeldAfterLastAttempt(), 0)
		}
	}
	for _, o := range page.Outages {
		page.Held += o.Held
	}
	page.Idle = slices.DeleteFunc(slices.Clone(s.queues), func(q queueStatus) bool { return !q.stalled() })
	slices.SortStableFunc(page.Idle, func(a, b queueStatus) int { return cmp.Compare(b.Ready, a.Ready) })
	err = page.addGroups(rc, s)
	nameNewGroups(page.Queues, page.Failures)
	page.Headline = page.chooseHeadline(teamDistance(rc))
	page.List = newQueueList(&rc.params, page.Queues).shortened()
	if !rc.isAPI {
		page.showPlansOnce(rc)
	}
	return page, err
}

// nameNewGroups gives the row of each failing queue its most urgent group.
func nameNewGroups(all []queueStatus, groups []advisedGroup) {
	for i := range all {
		q := &all[i]
		if q.Status == nil || q.Status.State != queuestate.Failing {
			continue
		}
		for _, g := range groups {
			if _, there := g.Spans[failures.Source(q.source())]; there && g.urgency() == urgencyHigh {
				q.newGroup = cmp.Or(q.newGroup, g.Label())
			}
		}
	}
}

// consideredGroups is more than a page shows, because one that is back or growing may be small.
const consideredGroups = 50

func (page *overviewPage) addGroups(rc *requestContext, s *snapshot) error {
	const shown = 10
	groups, err := rc.scopedStore.Groups.NewFirst(rc.ctx, "", consideredGroups)
	if err != nil {
		return err
	}
	page.groupList = newGroupList(s.advisor, "", groups)
	if err := rc.addHeldIfFree(&page.groupList, s); err != nil {
		return err
	}
	distance := teamDistance(rc)
	slices.SortStableFunc(page.Failures, func(a, b advisedGroup) int {
		return cmp.Or(b.urgency()-a.urgency(), distance(a.sources()...)-distance(b.sources()...), cmp.Compare(b.Count, a.Count))
	})
	page.Failures = page.Failures[:min(len(page.Failures), shown)]
	if page.Total == 0 {
		last, err := rc.scopedStore.Messages.List(rc.ctx, "state:all", failures.Paging{Size: 1})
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
