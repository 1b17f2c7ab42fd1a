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

// Group is the messages that failed for the same reason, wherever they wait. Its id is a fingerprint of the error's
// text without the parts that vary, such as numbers. A consumer logs the same id with each failure.
type Group struct {
	ID    string `json:"id"`
	Title string `json:"title"` // the error, with # for what differs between its messages
	Count int    `json:"count"`

	// Headline is Title for people. If the group has several messages, and all have the same value behind a #, it shows
	// that value.
	Headline string `json:"headline,omitempty"`

	// Hint tells people how to get a better error text, as when the service answers with a framework's stock error
	// page, or its library has recorded no error.
	Hint string `json:"hint,omitempty"`

	// Queues has the number of messages for each source queue. Messages without a known
	// source count under the empty name.
	Queues map[string]int `json:"queues"`

	// First and Last are the times of the first and the latest failure, as far as the
	// messages carry a time.
	First time.Time `json:"first_failed_at,omitzero"`
	Last  time.Time `json:"last_failed_at,omitzero"`

	// Joined are the ids of the groups that [Groups.Sorted] has merged into this one, because their titles differ only
	// in a value, such as a tenant's name.
	Joined []string `json:"joined,omitempty"`

	commonValues []fingerprint.Value // the values behind a # on which all its messages agree
	neverJoined  bool                // it is never merged with similar groups, as when a handler has named it
}

// Groups collects groups, by their ids.
type Groups map[string]*Group

// Add counts m.
func (all Groups) Add(m *broker.Stored) {
	failure := fingerprint.Of(Failure(m))
	g := all[failure.ID]
	if g == nil {
		g = &Group{
			ID: failure.ID, Title: failure.Title, Hint: fingerprint.StockPageHint(failure.Title), Queues: map[string]int{},
			commonValues: failure.Values, neverJoined: failure.Exact,
		}
		// If no known format has an error, the service may have put it into a header or a field of its own.
		if strings.HasPrefix(Failure(m), fingerprint.Unexplained) {
			g.Hint = cmp.Or(dlqformat.ErrorHeaderHint(m.Message.Headers), dlqformat.ErrorFieldHint(m.Message.Body))
		}
		isHeld := m.Capture != nil && m.Capture.Lap > 0 // by Holdfast, which has recorded the error
		if g.Hint == "" && !parkedByHoldfast(m) && !isHeld && m.InPlace == "" {
			g.Hint = dlqformat.SettingHint(deadLetterOf(m), m.DeadLettered)
		}
		all[failure.ID] = g
	}
	g.commonValues = slices.DeleteFunc(g.commonValues, func(v fingerprint.Value) bool { return !slices.Contains(failure.Values, v) })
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
			g.Headline = fingerprint.Fill(g.Title, g.commonValues)
		}
		sorted = append(sorted, g)
	}
	slices.SortFunc(sorted, func(a, b *Group) int { return cmp.Or(b.Count-a.Count, cmp.Compare(a.ID, b.ID)) })
	return sorted
}

// joined returns the groups, with those that share a pattern of titles merged into one new group.
func (all Groups) joined() Groups {
	var titles []string
	for _, g := range all {
		if !g.neverJoined {
			titles = append(titles, g.Title)
		}
	}
	patterns := fingerprint.Join(titles) // maps a title to the pattern that it shares with similar titles
	joined := Groups{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		g := all[id]
		pattern := patterns[g.Title]
		if pattern == "" || g.neverJoined {
			joined[id] = g
			continue
		}
		merged := cmp.Or(joined[pattern.ID()], &Group{ID: pattern.ID(), Title: string(pattern), Hint: g.Hint, Queues: map[string]int{}})
		joined[merged.ID] = merged
		merged.Count += g.Count
		merged.Joined = append(merged.Joined, id)
		merged.addTime(g.First)
		merged.addTime(g.Last)
		for queue, n := range g.Queues {
			merged.Queues[queue] += n
		}
	}
	return joined
}

// Failure returns the text that decides the group of m: the error, or what is known without one.
func Failure(m *broker.Stored) string { return failureText(m, libraryRecord(m)) }

// failureText is [Failure] for a caller that has already read another library's record of m. Unless Holdfast has parked
// m, that record outranks Holdfast's headers: those may be left from before a replay, after which the message failed in
// that library.
func failureText(m *broker.Stored, record dlqformat.Record) string {
	capture := m.Capture
	switch {
	case parkedByHoldfast(m):
		return capture.Error
	case record.Error != "":
		return record.Error
	case m.DeadLettered != "":
		// The broker records no error, so the text names the task, or the queue and the message's type. It uses
		// recordedOrClaimedOrigin and not Source, because a group's id must not depend on whether a route could be
		// looked up.
		text := fmt.Sprintf("%s%s, from ", fingerprint.NoError, m.DeadLettered)
		if record.Task != "" && !record.GroupedByQueue {
			return text + record.Task
		}
		return fingerprint.WithMessageType(text+recordedOrClaimedOrigin(m).Queue, cmp.Or(record.Task, typeForGroup(m.Message)))
	case capture != nil:
		return capture.Error
	case m.CaptureErr != nil:
		return "its capture does not validate"
	default:
		return fingerprint.WithMessageType(fingerprint.Unexplained, cmp.Or(record.Task, typeForGroup(m.Message)))
	}
}
