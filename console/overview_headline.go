package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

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
		title = "{queue} gets new dead letters"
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
