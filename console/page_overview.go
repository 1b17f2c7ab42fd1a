package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// The overview is the console's first page. It joins the queues' states, the incidents, the groups and the outages.
// Start with [showOverview].

type overviewPage struct {
	groupList

	// Top is the most urgent group, if that is new, back or growing. It leads the page unless Headline does.
	Top *advisedGroup `json:"top,omitempty"`

	Outages  []outage        `json:"outages,omitempty"`
	Held     int64           `json:"held"`           // the messages in all Outages
	Idle     []queueStatus   `json:"idle,omitempty"` // have messages and no consumer; the most messages first
	Queues   []queueStatus   `json:"queues"`
	Troubles []string        `json:"troubles,omitempty"` // why the store may be incomplete
	Status   failures.Status `json:"status"`

	// FailedCount counts the failed messages of all queues, in the store and on the brokers. HeldFailed of them are
	// held.
	queues.FailedCount
	HeldFailed int64 `json:"-"`

	// Incidents is what needs a person, the most urgent first. Notifications announce this list.
	Incidents []incident.Incident `json:"incidents,omitempty"`

	// Recurring is the largest old group with a new message within 24 hours, if there is no Top.
	Recurring *advisedGroup `json:"recurring,omitempty"`

	// Retrying is how many messages wait in delay queues.
	Retrying int64 `json:"retrying,omitempty"`

	// Untaken are the parked and dead-letter queues whose messages holdfast serve does not move into the store.
	Untaken untakenQueues `json:"untaken"`

	// LastFailure is when the newest stored message failed. It is only set if no message is failed now.
	LastFailure time.Time `json:"last_failure,omitzero"`

	// Unwatched has sentences about the queues that serve does not watch. It is only for users who see all queues.
	Unwatched []string `json:"unwatched,omitempty"`

	List        queueList `json:"-"`
	OnlyWatches bool      `json:"-"` // serve raises alarms, but stores no messages
	Whole       bool      `json:"-"` // the user sees all queues
	Headline    *headline `json:"-"` // nil unless an incident leads the page
	OpenPlans   []planRow `json:"-"`

	shownIncidents []overviewIncident // Incidents, with what the page needs to know of each
}

// maxFindingRows bounds the rows for minor findings of the doctor, which checks the brokers' settings. Otherwise they
// would bury the failures.
const maxFindingRows = 5

// Rows returns the incidents that need a row of their own. With due, it returns those that need a person now, which
// stand above the groups. Otherwise it returns the rest, which stand below.
func (page overviewPage) Rows(due bool) (rows []overviewIncident) {
	minorFindings := 0
	for _, inc := range page.shownIncidents {
		// A queue's row, a group's row or the headline shows these.
		isShownElsewhere := inc.inRow || inc.OfGroup() || inc.Kind == incident.CannotWrite
		if isShownElsewhere || inc.Due != due {
			continue
		}
		if inc.Kind == incident.Finding && !due {
			minorFindings++
			if minorFindings > maxFindingRows {
				continue
			}
		}
		hasSameText := func(row overviewIncident) bool { return row.Text == inc.Text }
		if inc.Kind == incident.BrokerLost && slices.ContainsFunc(rows, hasSameText) { // say it only once
			continue
		}
		rows = append(rows, inc)
	}
	return rows
}

// NeedingAttention counts the queues that need a person.
func (page overviewPage) NeedingAttention() int {
	return countRanked(page.Queues, rankDue, rankOtherIncident)
}

// NotDue counts the queues with a problem that may still be normal.
func (page overviewPage) NotDue() int { return countRanked(page.Queues, rankNotDue) }

// Watched counts the queues whose incidents are announced.
func (page overviewPage) Watched() int {
	return len(page.Queues) - countRanked(page.Queues, rankUnwatched)
}

// QueuesLead reports whether the list of queues stands above the groups. It does if a queue needs a person, or if
// nothing else does.
func (page overviewPage) QueuesLead() bool {
	const due = true
	hasOtherProblem := page.Top != nil || len(page.Rows(due)) > 0
	return page.NeedingAttention() > 0 || !hasOtherProblem
}

// DueOutages returns the outages that need a person. A young outage may only be a restart, so it counts once one of its
// queues has an incident.
func (page overviewPage) DueOutages() []outage {
	return slices.DeleteFunc(slices.Clone(page.Outages), func(o outage) bool {
		return countRanked(o.Queues, rankDue, rankOtherIncident) == 0
	})
}

// showsCauseOf reports whether a group or an outage explains the incident of a failing queue, and so makes a better
// headline than "the queue is failing". It is false for a queue whose consumers report to serve: that headline leads to
// the queue's page, where they can be paused.
func (page overviewPage) showsCauseOf(failing incident.Incident) bool {
	const minMessages = 10 // a smaller group or outage does not count as the cause
	source := failing.Sources[0]
	i := slices.IndexFunc(page.Queues, func(q queueStatus) bool {
		return q.source() == source && q.Status != nil && q.Status.Reporting == 0
	})
	if i < 0 {
		return false
	}
	// A consumer parks a few messages of an outage and holds the rest. If those few are Top, they lead instead of the
	// outage.
	outageLeads := page.Top == nil && page.Queues[i].Hold.Held >= minMessages
	return outageLeads || slices.ContainsFunc(page.Failures, func(g advisedGroup) bool {
		lastFailure := g.Spans[failures.Source(source)].LastAt
		failedDuringIncident := lastFailure.After(failing.Since.Add(-time.Minute)) // or in the minute before it
		return failedDuringIncident && g.urgency() == urgencyHigh && g.Queues[source.Queue] >= minMessages
	})
}

// Findings counts the incidents that are findings of the doctor.
func (page overviewPage) Findings() int {
	return len(slices.DeleteFunc(slices.Clone(page.Incidents), func(inc incident.Incident) bool { return inc.Kind != incident.Finding }))
}

// Unknown returns the queues whose state is not known.
func (page overviewPage) Unknown() []queueStatus {
	return slices.DeleteFunc(slices.Clone(page.Queues), func(q queueStatus) bool { return q.Status == nil || !hasUnknownState(q.Status) })
}

func showOverview(rc *requestContext) (page overviewPage, err error) {
	// Both calls use the last poll of the brokers, and a new one may end between them. In this order, the snapshot is
	// not older than untaken, and so has its queues.
	untaken := rc.untaken(rc.scopedStore)
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	groups, err := rc.failedLister(s).Groups(rc.ctx, failed.GroupQuery{Limit: consideredGroups, NewFirst: true})
	if err != nil {
		return page, err
	}
	s.recount(groups.Answer)
	page = overviewPage{Troubles: rc.storeWarnings(&status), Status: status, Whole: rc.scopedStore.Whole()}
	for _, inc := range s.incidents {
		page.Incidents = append(page.Incidents, inc.Incident)
	}
	page.Queues = s.queues
	page.shownIncidents = s.incidents
	page.Outages = groupOutages(s.queues, status.At)
	page.Unwatched = rc.unwatchedNotes(rc.scopedStore)
	page.OnlyWatches = rc.onlyWatches()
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
	err = page.addGroups(rc, s, groups)
	setNewGroupTitles(page.Queues, page.Failures)
	page.Headline = page.chooseHeadline(ownTeamsFirst(rc))
	page.List = newQueueList(&rc.params, page.Queues).shortened()
	if !rc.isAPI {
		page.showPlansOnce(rc)
	}
	return page, err
}

// setNewGroupTitles gives each failing queue the title of the first group in it that is new, back or growing, for its
// row.
func setNewGroupTitles(all []queueStatus, groups []advisedGroup) {
	for i := range all {
		q := &all[i]
		if q.Status == nil || q.Status.State != queuestate.Failing {
			continue
		}
		for _, g := range groups {
			if _, failsInQueue := g.Spans[failures.Source(q.source())]; failsInQueue && g.urgency() == urgencyHigh {
				q.newGroupTitle = cmp.Or(q.newGroupTitle, g.Label())
			}
		}
	}
}

// consideredGroups is how many groups are read before they are sorted by urgency. It is more than a page shows, because
// a group that is back or growing may be small.
const consideredGroups = 50

// addGroups adds the most urgent groups, and sets Top, Recurring or LastFailure.
func (page *overviewPage) addGroups(rc *requestContext, s *snapshot, groups failed.GroupList) error {
	const maxShown = 10
	page.groupList = rc.newGroupList(s.advisor, "", groups)
	teamRank := ownTeamsFirst(rc)
	slices.SortStableFunc(page.Failures, func(a, b advisedGroup) int {
		return cmp.Or(b.urgency()-a.urgency(), teamRank(a.sources()...)-teamRank(b.sources()...), cmp.Compare(b.Count, a.Count))
	})
	page.Failures = page.Failures[:min(len(page.Failures), maxShown)]
	if page.Total == 0 {
		last, err := rc.scopedStore.Messages.List(rc.ctx, "state:all", failures.Paging{Size: 1})
		for _, m := range last.Items {
			page.LastFailure = m.FailedAt
		}
		return err
	}
	rc.addSplitValues(page.Failures)
	switch first := &page.Failures[0]; first.urgency() { // Total is not 0, so there is a group
	case urgencyHigh:
		page.Top = first
	case urgencyRecurring:
		page.Recurring = first
	}
	return nil
}

// The overview begins with the worst thing that is known. That is an incident, or else a new group of failed messages
// (Top), or else an outage. This section decides whether an incident leads, and words its title.

// headline is the incident with which the overview begins.
type headline struct {
	incident.Incident
	Title string
	Error string             // the error of the queue's failed messages, if Title counts those
	Queue *queuestate.Status // nil unless the incident is the state of a queue

	failed int64 // how many failed messages Title counts
}

// headlineTitles go by the incident's kind. [overviewPage.headlineOf] fills in the words in braces.
var headlineTitles = map[string]string{
	incident.Braked:         "The brake has paused {queue}, and {messages} {wait} in it",
	incident.Stalled:        "Nobody consumes {queue}, and {messages} {wait} in it",
	incident.Stuck:          "{queue} is stuck, and {messages} {wait} in it",
	incident.Paused:         "{queue} is paused, and {messages} {wait} in it",
	incident.FallingBehind:  "{queue} is falling behind, and {messages} {wait} in it",
	incident.Failing:        "{queue} is failing",
	incident.Held:           "{queue} holds {messages}",
	incident.BrokerLost:     "A broker does not answer",
	incident.WebhookFailing: "Notifications are not delivered",
	incident.CannotWrite:    "Serve cannot write to its database",
	incident.Approval:       "A plan needs approval",
	incident.Restored:       "The store may have lost failures",
	incident.Untaken:        "{messages} in {queue} failed, and the store does not take that queue",
}

// chooseHeadline returns the first incident that can lead. It returns nil if there is none, or if the new group or an
// outage should lead instead. teamRank is from [ownTeamsFirst], and is lower for the user's own teams.
func (page *overviewPage) chooseHeadline(teamRank func(...incident.Source) int) *headline {
	i := slices.IndexFunc(page.shownIncidents, page.canLead)
	if i < 0 {
		return nil
	}
	inc := page.shownIncidents[i].Incident
	isSevere := inc.StopsWork() || inc.Kind == incident.WebhookFailing || inc.Kind == incident.CannotWrite

	// Between the incident and the new group, the one in the user's own team leads. With a tie, only a severe incident
	// does.
	//
	// A serve that only watches the queues stores no messages, and shows a temporary copy of them. In that, even old
	// dead letters make a new group. So there, a minor incident does not give way to the group.
	if page.Top != nil && (isSevere || !page.OnlyWatches) {
		incidentRank := teamRank(inc.Sources...)
		groupRank := teamRank(page.Top.sources()...)
		if groupRank < incidentRank {
			return nil
		}
		if groupRank == incidentRank && !isSevere {
			return nil
		}
	}
	// An outage leads instead of a minor incident, unless that incident is itself about held messages.
	if !isSevere && inc.Kind != incident.Held && len(page.DueOutages()) > 0 {
		return nil
	}
	return page.headlineOf(inc)
}

// canLead is false for an incident that may still be normal, or that a group or an outage describes better.
func (page *overviewPage) canLead(inc overviewIncident) bool {
	if !inc.Due || inc.OfGroup() {
		return false
	}
	isExplained := inc.Kind == incident.Failing && page.showsCauseOf(inc.Incident)
	return !isExplained
}

func (page *overviewPage) headlineOf(inc incident.Incident) *headline {
	h := &headline{Incident: inc}
	title := cmp.Or(headlineTitles[inc.Kind], "{queue} needs attention")
	// A wave is a burst of new dead letters. MayBeLive means that only the queue's name suggests failures.
	switch {
	case inc.IsWave() && inc.MayBeLive:
		title = "{queue} may be getting dead letters"
	case inc.IsWave():
		title = "{queue} has had new dead letters"
	case inc.MayBeLive:
		title = "{queue} has {messages}, and its name suggests failures"
	}
	if inc.Count == 0 {
		title = strings.TrimSuffix(title, ", and {messages} {wait} in it")
	}
	h.Title = strings.NewReplacer(
		"{queue}", cmp.Or(truncate(60, inc.Where()), inc.Team, "A broker"),
		"{messages}", textfmt.Amount(inc.Count, "message"),
		"{wait}", verbFor(inc.Count, "waits", "wait"),
	).Replace(title)
	for _, q := range page.Queues {
		if inc.OfConsumer() && q.source() == inc.Sources[0] { // such an incident is the state of exactly one queue
			h.describeQueue(q)
		}
	}
	return h
}

// describeQueue adds the queue whose state is the incident. If its failed messages are the problem, the headline gets
// the same count and error as the queue's own page.
func (h *headline) describeQueue(q queueStatus) {
	h.Queue = q.Status
	if countsFailedMessages(q.Status) && q.Failed > 0 {
		messages := strings.Replace(q.FailedMessages(), " failed", "", 1) // "3 failed messages" becomes "3 messages"
		h.Title = fmt.Sprintf("%s: %s failed", truncate(60, q.Name), messages)
		h.Error = q.RowSummary().Error
		h.failed = q.Failed
	}
}

// The overview joins several lists, and one fact can be in most of them. The code here shows two such facts only once:
// each open plan, and the total of the failed messages.

const maxOpenPlanRows = 10

// showPlansOnce gives the open plans a row each, and takes those plans out of the incidents and out of the advice for
// groups. A plan that is the headline needs no row.
func (page *overviewPage) showPlansOnce(rc *requestContext) {
	isShown := map[int64]bool{}
	if page.Headline != nil && page.Headline.Plan != 0 {
		isShown[page.Headline.Plan] = true
	}
	var listed []*failures.Plan
	for i := range page.Status.Plans {
		if p := &page.Status.Plans[i]; !isShown[p.ID] && len(listed) < maxOpenPlanRows {
			isShown[p.ID] = true
			listed = append(listed, p)
		}
	}
	page.OpenPlans = planRows(rc, listed)
	page.shownIncidents = slices.DeleteFunc(page.shownIncidents, func(inc overviewIncident) bool { return isShown[inc.Plan] })
	for i := range page.Failures {
		if group := &page.Failures[i]; isShown[group.Advice.Plan] {
			group.Advice = advice.Advice{}
		}
	}
}

// totalPosition is the part of the overview that says how many messages have failed in all.
type totalPosition string

const (
	totalInHeadline  totalPosition = "headline"
	totalInNote      totalPosition = "note"
	totalAboveGroups totalPosition = "groups"
)

// TotalPosition says where the page shows the total. That is the headline if it has the number anyway, and usually the
// heading of the groups otherwise. A total needs a note of its own if it is only a lower bound, or if the groups do not
// add up to it.
func (page overviewPage) TotalPosition(isTemporary bool) totalPosition {
	switch {
	case page.FailedAtLeast:
		return totalInNote
	case page.headlineHasTotal(isTemporary):
		return totalInHeadline
	case page.Failed > 0 && page.Failed != page.Messages.N:
		return totalInNote
	}
	return totalAboveGroups
}

// headlineHasTotal reports whether the top of the page states the total. It must follow the branches of the template
// overviewHead, in pages/overview/head.html.
func (page overviewPage) headlineHasTotal(isTemporary bool) bool {
	switch {
	case page.Headline != nil:
		return page.Headline.failed > 0 && page.Headline.failed == page.Failed
	case page.Top != nil:
		groupsHaveAll := page.Failed == page.Messages.N
		// If the groups lack the held messages, the template shows the total in place of the groups' count.
		statesTotalInstead := page.Answer.LacksHeld() && page.HeldFailed > 0
		return groupsHaveAll || statesTotalInstead
	case len(page.DueOutages()) > 0: // it counts held messages
		return false
	case !isTemporary && len(page.Unknown()) > 0: // it names the queues whose state is unknown
		return false
	}
	return page.HeldFailed > 0 || page.Messages.N > 0
}
