package failures

import (
	"time"
)

// This file has groups as callers see them, how they are listed and counted, and their stored form, [groupRecord].

// The lengths of a group's two histograms.
const (
	hoursShown   = 24
	minutesShown = 120
)

// Group is the messages that failed for the same reason, in any queue.
type Group struct {
	ID    string `json:"id"`
	Title string `json:"title"` // the error, with # for what differs between its messages

	// Headline is Title with some # filled in, such as those that have had the same value in all of several messages.
	// Hint says how to get a useful error, if a service answers with a stock error page, or a library records none.
	Headline string `json:"headline,omitempty"`
	Hint     string `json:"hint,omitempty"`

	// Example is the error of one message, without hidden values. It is set only if Headline is mostly #.
	Example string `json:"example,omitempty"`

	// Count is how many of its messages match the filter. The maps break that number down.
	Count   int64            `json:"count"`
	Queues  map[string]int64 `json:"queues"`
	Reasons map[string]int64 `json:"reasons"`
	States  map[State]int64  `json:"states"`

	// These describe all failures of the group, even those that were removed. The releases are those of the failing
	// service. Hours and Minutes count the failures in each hour and minute, and end with the current one.
	FirstAt      time.Time           `json:"first_failed_at"`
	LastAt       time.Time           `json:"last_failed_at"`
	FirstRelease string              `json:"first_release,omitempty"`
	LastRelease  string              `json:"last_release,omitempty"`
	Hours        [hoursShown]int64   `json:"hours"`
	Minutes      [minutesShown]int64 `json:"-"`

	// Undated is true if some of its messages do not say when they failed. For those, the times above say when the
	// store got them.
	Undated bool `json:"undated,omitempty"`

	// Spans has the same times and releases for each source queue that has matching messages. Different services may
	// consume those queues, each with its own releases.
	Spans map[Source]Span `json:"-"`

	// New: it began within 24 hours. Back: it has happened again since a person resolved it, or since all its messages
	// were dealt with. Growing: the last two hours had at least ten failures, and twice as many as the two before.
	New     bool `json:"new,omitempty"`
	Back    bool `json:"back,omitempty"`
	Growing bool `json:"growing,omitempty"`
	Muted   bool `json:"muted,omitempty"`

	// Teams has each team's own notes, and is empty in a store without teams. In a store with teams, Notes sums them
	// up: its Owner lists all owners, and its other fields have only what the teams agree on.
	Notes
	Teams []TeamNotes `json:"teams,omitempty"`

	// Joined are the groups that were joined to this one. Blanks say what each # stood for.
	Joined []string `json:"joined,omitempty"`
	Blanks []Blank  `json:"blanks,omitempty"`

	// Split is the # of the title, counted from 1, at which [Groups.Split] has split the group, or else 0. Each value
	// of that # now has a group of its own.
	Split int `json:"split,omitempty"`

	// SplitBy is set after [Groups.SplitBy]. It is the field whose values have a group each. In those new groups, which
	// are called parts, PartBy names the field.
	SplitBy string `json:"split_by,omitempty"`
	PartBy  string `json:"part_by,omitempty"`

	splitAt      time.Time // when a split moved messages into this group
	emptiedAt    time.Time // the last failure up to which all its messages were dealt with: see [emptiedGroup]
	madeAt       time.Time // when the store made its first [bin]
	titleGroupID string    // the id of the group that gave the title: see [Group.recordVisibleToTeam]

	visibleBins []int64 // its bins in the queues that the caller may see

	// In a store with teams, byTeam has each team's share of the group, as a Group of its own. In those, team is set.
	byTeam map[string]*Group
	team   string
}

func newGroup(id string) *Group {
	return &Group{ID: id, Queues: map[string]int64{}, Reasons: map[string]int64{}, States: map[State]int64{}, Spans: map[Source]Span{}}
}

// Source is a queue that a service consumes.
type Source struct{ Broker, Queue string }

// Span is the time range between the first and the last failure of a group in one queue.
type Span struct {
	FirstAt, LastAt           time.Time
	FirstRelease, LastRelease string
}

func (s Span) extendedBy(b *bin) Span {
	if s.FirstAt.IsZero() || b.firstAt.Before(s.FirstAt) {
		s.FirstAt = b.firstAt
		s.FirstRelease = b.firstRelease
	}
	if b.lastAt.After(s.LastAt) {
		s.LastAt = b.lastAt
		s.LastRelease = b.lastRelease
	}
	return s
}

// Notes holds the annotations that people have added to a group.
type Notes struct {
	Owner      string    `json:"owner,omitempty"`
	Note       string    `json:"note,omitempty"`
	Link       string    `json:"link,omitempty"`
	ResolvedBy string    `json:"resolved_by,omitempty"`
	ResolvedAt time.Time `json:"resolved_at,omitzero"`
	MutedUntil time.Time `json:"muted_until,omitzero"`
}

// Blank counts the values behind one placeholder (#) of a title. If there were more than 20, Many is true, and Values
// has only frequent or recent ones, with counts that may be too low.
type Blank struct {
	Values map[string]int64 `json:"values"`
	Many   bool             `json:"many,omitempty"`
}

const (
	maxBlankValues = 20 // the most values that a Blank counts, and the most parts of a split by a field
	maxBlanks      = 8  // how many # of a title have their values counted
)

func (b Blank) hasOneValue() bool { return len(b.Values) == 1 && !b.Many }

// countValue counts a value by the method of Misra and Gries, which keeps the frequent ones: if there is no room for a
// new value, all counts go down by one instead.
func (b *Blank) countValue(value string) {
	if b.Values[value] > 0 || len(b.Values) < maxBlankValues {
		b.Values[value]++
		return
	}
	b.Many = true
	for v := range b.Values {
		b.Values[v]--
		if b.Values[v] == 0 {
			delete(b.Values, v)
		}
	}
}
