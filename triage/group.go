package triage

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/fingerprint"
)

// groupDigits is how long the id of a group is.
const groupDigits = 12

// Group is the messages that failed for the same reason, wherever they wait. Its id is the fingerprint
// that logs and the brake show.
type Group struct {
	ID    string `json:"id"`
	Title string `json:"title"` // the error, with # for what differs between its messages
	Count int    `json:"count"`

	// Queues has the number of messages for each source queue. Messages without a known
	// source count under the empty name.
	Queues map[string]int `json:"queues"`

	// First and Last are the times of the first and the latest failure, as far as the
	// messages carry a time.
	First time.Time `json:"first_failed_at,omitzero"`
	Last  time.Time `json:"last_failed_at,omitzero"`
}

// Groups collects groups.
type Groups map[string]*Group

// Add counts m.
func (all Groups) Add(m *broker.Stored) {
	text := Failure(m)
	id := fingerprint.ID(text)
	g := all[id]
	if g == nil {
		g = &Group{ID: id, Title: fingerprint.Title(text), Queues: map[string]int{}}
		all[id] = g
	}
	g.Count++
	g.Queues[Source(m)]++
	at := jsonSafeTime(FailedAt(m))
	if at.IsZero() {
		return
	}
	if g.First.IsZero() || at.Before(g.First) {
		g.First = at
	}
	if at.After(g.Last) {
		g.Last = at
	}
}

// Sorted returns the groups, largest first.
func (all Groups) Sorted() []*Group {
	sorted := make([]*Group, 0, len(all))
	for _, g := range all {
		sorted = append(sorted, g)
	}
	slices.SortFunc(sorted, func(a, b *Group) int { return cmp.Or(b.Count-a.Count, cmp.Compare(a.ID, b.ID)) })
	return sorted
}

// noErrorPrefix begins the text that stands for the error of a dead letter without one.
const noErrorPrefix = "no error was recorded: "

// Failure returns the text that decides the group of m: the error, or what is known without one.
func Failure(m *broker.Stored) string { return failureText(m, libraryRecord(m)) }

// failureText prefers f to a history: a replayed message may have failed in another library since.
func failureText(m *broker.Stored, f dlqformat.Record) string {
	switch c := m.Capture; {
	case parkedByHoldfast(m):
		return c.Error
	case f.Error != "":
		return f.Error
	case m.DeadLettered != "": // not Source: an id must not depend on whether a route could be looked up
		return fmt.Sprintf("%s%s, from %s", noErrorPrefix, m.DeadLettered, cmp.Or(f.Task, statedOrigin(m).Queue))
	case c != nil:
		return c.Error
	case m.CaptureErr != nil:
		return "its capture does not validate"
	default:
		return "nothing says why it is here"
	}
}
