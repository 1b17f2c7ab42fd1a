package failures

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/textfmt"
)

// Notification says that a group, a plan or a team needs a person.
type Notification struct {
	ID    string `json:"id"`   // the same if it is sent again
	Kind  string `json:"kind"` // new, back, growing, plan_stopped, plan_finished or team_full
	Text  string `json:"text"`
	Group string `json:"group,omitempty"`
	Plan  int64  `json:"plan,omitempty"`
	Owner string `json:"owner,omitempty"`
	Link  string `json:"link,omitempty"`

	// Team is set if the event concerns only the queues of one [Team]. Broker and Queue are set if it concerns only one.
	Team   string `json:"team,omitempty"`
	Broker string `json:"broker,omitempty"`
	Queue  string `json:"queue,omitempty"`
}

// Digest is what has happened since the last one: up to 20 Events, and how many More there were.
// Those follow in later digests, if they still apply.
type Digest struct {
	Events []Notification
	More   int
}

// Notifier delivers digests. After an error, it gets those events again that still apply.
type Notifier interface {
	Notify(ctx context.Context, d Digest) error
}

// currentNotifications returns all that apply now, whether or not they were sent. Their links are relative.
func currentNotifications(t *tx) (all []Notification, err error) {
	all = limitNotifications(t)
	for _, p := range openPlans(t) {
		if p.Stage == Stopped {
			all = append(all, p.stopNotification(t))
		}
	}
	all = append(all, resultNotifications(t)...)
	l, err := countGroups(t, "")
	recent, _ := partitionGroups(l.Groups, func(g *Group) bool { return g.failedLately(t.now) })
	describeGroups(t, recent)
	for i := range recent {
		parts := []*Group{&recent[i]}
		if t.hasTeams() {
			parts = recent[i].teamParts()
		}
		for _, g := range parts {
			if !g.Muted && g.failedLately(t.now) {
				all = append(all, g.notifications()...)
			}
		}
	}
	return all, err
}

func (g *Group) failedLately(now time.Time) bool {
	return g.anySpan(func(s Span) bool { return now.Sub(s.LastAt) < day })
}

// about names the broker and the queue, if all sources have the same.
func (n Notification) about(sources []Source) Notification {
	if len(sources) == 0 {
		return n
	}
	n.Broker, n.Queue = sources[0].Broker, sources[0].Queue
	for _, in := range sources {
		if in.Broker != n.Broker {
			n.Broker = ""
		}
		if in.Queue != n.Queue {
			n.Queue = ""
		}
	}
	return n
}

// notifications lack the title, because it takes the group's messages to mask one: see [notifiedTitle].
func (g *Group) notifications() (all []Notification) {
	add := func(kind, occasion string) {
		queues := sanitize(strings.Join(slices.Sorted(maps.Keys(g.Queues)), ", "), maxName)
		text := fmt.Sprintf("Group %s is %s, with %s from %s", g.ID, kind, textfmt.Amount(g.Count, "message"), queues)
		n := Notification{ID: kind + "/" + g.ID + occasion, Kind: kind, Text: text, Group: g.ID, Owner: g.Owner, Link: "failures/" + g.ID, Team: g.team}
		if g.team != "" {
			n.ID += "/" + g.team
		}
		all = append(all, n.about(slices.Collect(maps.Keys(g.Spans))))
	}
	if g.LastAt.Before(g.splitAt) { // the person who has split it knows these failures
		return nil
	}
	if g.Back {
		add("back", "/"+g.ResolvedAt.Format(time.RFC3339Nano))
	} else if !g.ResolvedAt.IsZero() {
		return nil
	}
	if g.New && g.splitAt.IsZero() {
		add("new", "")
	}
	if g.Growing {
		add("growing", "")
	}
	return all
}

// stopNotification leaves out the plan's note, which quotes one message's error.
func (p *planRecord) stopNotification(t *tx) Notification {
	sources := p.sources(t)
	ownerOf := loadOwners(t, slices.Collect(maps.Keys(p.Groups)))
	var owners []string
	for group := range p.Groups {
		for _, in := range sources {
			owners = append(owners, ownerOf(group, t.teamOf(in)))
		}
	}
	return Notification{
		ID: fmt.Sprintf("plan_stopped/%d/%s", p.ID, p.ChangedAt.Format(time.RFC3339Nano)), Kind: "plan_stopped", Plan: p.ID,
		Text:  fmt.Sprintf("Plan %d, started by %s, has stopped with %s to go", p.ID, p.Starter, textfmt.Amount(p.ToGo(), "message")),
		Owner: joinOwners(owners), Link: fmt.Sprint("plans/", p.ID), Team: t.teamOfAll(sources),
	}.about(sources)
}
