package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// headline is the incident with which the overview begins.
type headline struct {
	incident.Incident
	Title string
	Error string             // of its failed messages, if the title counts those
	Queue *queuestate.Status // nil unless the incident is its state

	failed int64 // the failed messages that the title counts
}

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

// chooseHeadline returns nil if a new group or an outage is worse than every other incident, or closer to the person.
func (page *overviewPage) chooseHeadline(distance func(...incident.Source) int) *headline {
	i := slices.IndexFunc(page.placed, page.canLead)
	if i < 0 {
		return nil
	}
	in := page.placed[i].Incident
	minor := !in.StopsWork() && in.Kind != incident.WebhookFailing && in.Kind != incident.CannotWrite
	if page.Top != nil && (!minor || !page.OnlyWatches) { // a copy takes old dead letters for a new group
		closer := distance(in.Sources...) - distance(page.Top.sources()...)
		if closer > 0 || closer == 0 && minor {
			return nil
		}
	}
	if minor && in.Kind != incident.Held && len(page.DueOutages()) > 0 {
		return nil
	}
	return page.headlineOf(in)
}

// canLead is false for an incident that is not due, or that a group or an outage describes better.
func (page *overviewPage) canLead(in overviewIncident) bool {
	return in.Due && !in.OfGroup() && (in.Kind != incident.Failing || !page.showsCauseOf(in.Incident))
}

func (page *overviewPage) headlineOf(in incident.Incident) *headline {
	h := &headline{Incident: in}
	title := cmp.Or(headlineTitles[in.Kind], "{queue} needs attention")
	switch {
	case in.IsWave() && in.MayBeLive:
		title = "{queue} may be getting dead letters"
	case in.IsWave():
		title = "{queue} gets new dead letters"
	case in.MayBeLive:
		title = "{queue} has {messages}, and its name suggests failures"
	}
	if in.Count == 0 {
		title = strings.TrimSuffix(title, ", and {messages} {wait} in it")
	}
	h.Title = strings.NewReplacer(
		"{queue}", cmp.Or(short(60, in.Where()), in.Team, "A broker"), "{messages}", textfmt.Amount(in.Count, "message"),
		"{wait}", map[bool]string{true: "waits", false: "wait"}[in.Count == 1],
	).Replace(title)
	for _, q := range page.Queues {
		if in.OfConsumer() && q.source() == in.Sources[0] {
			h.describeQueue(q)
		}
	}
	return h
}

// describeQueue leads with the same count and error as the queue's own page.
func (h *headline) describeQueue(q queueStatus) {
	h.Queue = q.Status
	if countsFailedMessages(q.Status) && q.Failed > 0 {
		h.Title = fmt.Sprintf("%s: %s failed", short(60, q.Name), strings.Replace(q.FailedMessages(), " failed", "", 1))
		h.Error = q.Cause().Error
		h.failed = q.Failed
	}
}
