package triage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// groupDigits is how long the id of a group is.
const groupDigits = 12

// Group is the messages that failed for the same reason, wherever they wait. Its id is the fingerprint
// that logs and the brake show.
type Group struct {
	ID    string `json:"id"`
	Title string `json:"title"` // the error, with # for what differs between its messages
	Count int    `json:"count"`

	// Headline is Title with the values that all of several messages share. Hint says how to get a cause from a service
	// that answers with a stock error page, or from a library that has recorded none.
	Headline string `json:"headline,omitempty"`
	Hint     string `json:"hint,omitempty"`

	// Queues has the number of messages for each source queue. Messages without a known
	// source count under the empty name.
	Queues map[string]int `json:"queues"`

	// First and Last are the times of the first and the latest failure, as far as the
	// messages carry a time.
	First time.Time `json:"first_failed_at,omitzero"`
	Last  time.Time `json:"last_failed_at,omitzero"`

	// Joined are the groups that this one stands for, because their titles differ only in a value.
	Joined []string `json:"joined,omitempty"`

	shared []fingerprint.Value // the values that all its messages have
	exact  bool
}

// Groups collects groups.
type Groups map[string]*Group

// Add counts m.
func (all Groups) Add(m *broker.Stored) {
	own := fingerprint.Of(Failure(m))
	g := all[own.ID]
	if g == nil {
		g = &Group{ID: own.ID, Title: own.Title, Hint: fingerprint.StockPageHint(own.Title), Queues: map[string]int{}, shared: own.Values, exact: own.Exact}
		if strings.HasPrefix(Failure(m), fingerprint.Unexplained) {
			g.Hint = cmp.Or(dlqformat.ErrorHeaderHint(m.Message.Headers), dlqformat.ErrorFieldHint(m.Message.Body))
		}
		if g.Hint == "" && !parkedByHoldfast(m) {
			g.Hint = dlqformat.SettingHint(letterOf(m), m.DeadLettered)
		}
		all[own.ID] = g
	}
	g.shared = slices.DeleteFunc(g.shared, func(v fingerprint.Value) bool { return !slices.Contains(own.Values, v) })
	g.Count++
	g.Queues[Source(m)]++
	g.addTime(jsonSafeTime(FailedAt(m)))
}

func (g *Group) addTime(at time.Time) {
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

// Sorted returns the groups, largest first. It joins those whose titles differ only in a value.
func (all Groups) Sorted() []*Group {
	sorted := make([]*Group, 0, len(all))
	for _, g := range all.joined() {
		g.Headline = g.Title
		if g.Count > 1 {
			g.Headline = fingerprint.Fill(g.Title, g.shared)
		}
		sorted = append(sorted, g)
	}
	slices.SortFunc(sorted, func(a, b *Group) int { return cmp.Or(b.Count-a.Count, cmp.Compare(a.ID, b.ID)) })
	return sorted
}

func (all Groups) joined() Groups {
	var titles []string
	for _, g := range all {
		if !g.exact {
			titles = append(titles, g.Title)
		}
	}
	patterns := fingerprint.Join(titles) // by title
	joined := Groups{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		g := all[id]
		p := patterns[g.Title]
		if p == "" || g.exact {
			joined[id] = g
			continue
		}
		whole := cmp.Or(joined[p.ID()], &Group{ID: p.ID(), Title: string(p), Hint: g.Hint, Queues: map[string]int{}})
		joined[whole.ID] = whole
		whole.Count += g.Count
		whole.Joined = append(whole.Joined, id)
		whole.addTime(g.First)
		whole.addTime(g.Last)
		for queue, n := range g.Queues {
			whole.Queues[queue] += n
		}
	}
	return joined
}

// Failure returns the text that decides the group of m: the error, or what is known without one.
func Failure(m *broker.Stored) string { return failureText(m, libraryRecord(m)) }

// failureText prefers f to a history: a replayed message may have failed in another library since.
func failureText(m *broker.Stored, f dlqformat.Record) string {
	c := m.Capture
	switch {
	case parkedByHoldfast(m):
		return c.Error
	case f.Error != "":
		return f.Error
	case m.DeadLettered != "": // not Source: an id must not depend on whether a route could be looked up
		text := fmt.Sprintf("%s%s, from ", fingerprint.NoError, m.DeadLettered)
		if f.Task != "" && !f.GroupedByQueue {
			return text + f.Task
		}
		return fingerprint.WithMessageType(text+statedOrigin(m).Queue, cmp.Or(f.Task, typeForGroup(m.Message)))
	case c != nil:
		return c.Error
	case m.CaptureErr != nil:
		return "its capture does not validate"
	default:
		return fingerprint.WithMessageType(fingerprint.Unexplained, cmp.Or(f.Task, typeForGroup(m.Message)))
	}
}
