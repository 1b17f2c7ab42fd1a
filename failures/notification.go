package failures

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A [Notification] tells people of an incident. This file has its form and its delivery, and notification_text.go words
// it.

// Notification says that a group, a queue, a plan or a team needs a person, or no longer does.
//
// [Monitoring] lists the kinds.
//
// [Monitoring]: https://github.com/holdfast-mq/holdfast/blob/main/docs/run/monitoring.md
type Notification struct {
	ID    string `json:"id"`   // the same if it is sent again
	Kind  string `json:"kind"` // such as new, stalled or over
	Text  string `json:"text"`
	Group string `json:"group,omitempty"`
	Plan  int64  `json:"plan,omitempty"`
	Owner string `json:"owner,omitempty"`
	Link  string `json:"link,omitempty"`

	// Team is set if the event concerns only the queues of one [Team]. Broker and Queue are set if it concerns only one.
	Team   string `json:"team,omitempty"`
	Broker string `json:"broker,omitempty"`
	Queue  string `json:"queue,omitempty"`

	// Incident is the same in all notifications of one incident, from its alarm to its end. Site is
	// [ServerConfig].Site.
	Incident string `json:"incident,omitempty"`
	Site     string `json:"site,omitempty"`
}

// Digest is the notifications that a receiver gets at once: up to 20 Events. More counts those that did not fit, and
// follow in later digests.
type Digest struct {
	Events []Notification
	More   int
}

// Notifier delivers digests. After an error, it gets the events again.
type Notifier interface {
	Notify(ctx context.Context, d Digest) error
}

// withBrokerAndQueue returns n with Broker set if all sources are on one broker, and with Queue set if they all have
// one name.
func (n Notification) withBrokerAndQueue(sources []Source) Notification {
	if len(sources) == 0 {
		return n
	}
	n.Broker = sources[0].Broker
	n.Queue = sources[0].Queue
	for _, source := range sources {
		if source.Broker != n.Broker {
			n.Broker = ""
		}
		if source.Queue != n.Queue {
			n.Queue = ""
		}
	}
	return n
}

// stopNotification says that a plan has stopped. Its owners are those of the plan's groups. It leaves out the plan's
// note, because that quotes the error of a message.
func (p *planRecord) stopNotification(t *tx) Notification {
	sources := p.sources(t)
	ownerOf := loadOwners(t, slices.Collect(maps.Keys(p.Groups)))
	var owners []string
	for group := range p.Groups {
		for _, source := range sources {
			owners = append(owners, ownerOf(group, t.teamOf(source)))
		}
	}
	return Notification{
		ID: fmt.Sprintf("plan_stopped/%d/%s", p.ID, p.ChangedAt.Format(time.RFC3339Nano)), Kind: "plan_stopped", Plan: p.ID,
		Text:  fmt.Sprintf("Plan %d, started by %s, has stopped with %s to go", p.ID, p.Starter, textfmt.Amount(p.ToGo(), "message")),
		Owner: joinOwners(owners), Link: fmt.Sprint("plans/", p.ID), Team: t.teamOfAll(sources),
	}.withBrokerAndQueue(sources)
}

// approvalNotification says that a plan waits for approval. It has the same owners and link as the plan's stop.
func (p *planRecord) approvalNotification(t *tx) Notification {
	n := p.stopNotification(t)
	n.ID = fmt.Sprint(incident.Approval, "/", p.ID)
	n.Kind = incident.Approval
	n.Text = fmt.Sprintf("Plan %d by %s needs a second person, to %s %s", p.ID, p.Author, p.Kind, textfmt.Amount(p.Total, "message"))
	return n
}
