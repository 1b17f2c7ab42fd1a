// Package unstored describes the failed messages that the failure store (Holdfast's database) does not have. When many
// messages fail alike, a consumer parks a few as samples, and "holds" the rest on the broker to try them later. The
// store may also leave some dead-letter queues alone. A list of the store's error groups must add those messages, or it
// would show a few samples as the whole of a bug.
//
// [Of] finds them, and [Messages.Merge] adds them to a list.
package unstored

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Messages are the failed messages that match a filter, but are not in the store.
type Messages struct {
	Held []HeldGroup `json:"held,omitempty"` // the largest first

	// Ungrouped counts the messages whose errors were not read, so that they are in no group. Notes tell people where
	// those are.
	Ungrouped queues.FailedCount `json:"ungrouped"`
	Notes     []string           `json:"notes,omitempty"`
}

// HeldGroup is the held messages with one error. The store may have others of the same group.
type HeldGroup struct {
	ID     string           `json:"id"`
	Title  string           `json:"title"`
	Count  int64            `json:"count"`
	Queues map[string]int64 `json:"queues"` // divides Count by source queue

	FirstAt      time.Time `json:"first_at,omitzero"`
	LastAt       time.Time `json:"last_at,omitzero"`
	FirstRelease string    `json:"first_release,omitempty"`
}

// Failed counts these messages together with the stored ones of the same filter.
func (m Messages) Failed(stored failures.Count) queues.FailedCount {
	places := []contents.Place{{Failed: stored.N, IsIncomplete: stored.More}, contents.PlaceOfSum(m.Ungrouped)}
	for _, g := range m.Held {
		places = append(places, contents.Place{Failed: g.Count})
	}
	return contents.Failed(places...)
}

// MayBeHeld reports whether it is worth reading the hold queues: one of them has failed messages, or could not be
// counted.
func MayBeHeld(states []queuestate.Status) bool {
	return slices.ContainsFunc(states, func(s queuestate.Status) bool { return s.HeldAfterLastAttempt() != 0 })
}

// Read is the result of reading the hold queues with a filter. It does not mention a queue in which nothing has
// matched.
type Read struct {
	failures.HeldCount

	// MayLackHolds says that the server has chosen the hold queues to read by older counts than the caller has. So it
	// may have skipped a queue that has messages now.
	MayLackHolds bool
}

// silenceMeansNoMatch is asked about a queue s that the read does not mention. It returns true if none of its held
// messages matches, and false if its hold queue may not have been read. selected says how much of s the filter selects.
// r may be nil.
func (r *Read) silenceMeansNoMatch(s *queuestate.Status, selected filter.Result) bool {
	if r == nil || s.HeldAfterLastAttempt() < 0 { // there was no read, or the hold queue could not even be counted
		return false
	}
	// If the filter selects the whole queue, a read would have found any failed message in its hold queue. So if s
	// counts some, the read has missed them.
	mayHaveSkipped := r.MayLackHolds && selected == filter.Yes
	return !mayHaveSkipped
}

// WithGroups adds to f the consumer groups (TOPIC/GROUP) of each topic that f names. In a list of stored messages, a
// topic also selects its groups. But hold queues are read with the stricter rules of a replay, where it does not.
func WithGroups(f failures.Filter, states []queuestate.Status, names resolve.Table) failures.Filter {
	for _, topic := range f.Values("queue") {
		for _, s := range states {
			for _, group := range names.Groups(s.Broker, topic, []string{s.Queue}) {
				f = f.And("queue", group)
			}
		}
	}
	return f
}

// Of returns the unstored messages that match f. states has the monitoring server's counts for each queue. read has the
// errors of the held messages. If it is nil, those messages are only counted.
func Of(f failures.Filter, states []queuestate.Status, names resolve.Table, read *Read) Messages {
	root, err := filter.Parse(string(f), time.Now())
	if err != nil || !canMatchUnstored(f) { // an invalid filter is reported by the list of stored groups
		return Messages{}
	}
	c := collector{root: root, names: names, inHoldRead: map[failures.Source]bool{}, uncounted: map[string][]string{}}
	if read != nil {
		c.addHeldGroups(read, states)
	}
	for i := range states {
		s := &states[i]
		selected := c.selects(s, s.Queue)
		if selected == filter.No {
			c.noteMultiTopicGroup(s)
			continue
		}
		if !c.inHoldRead[failures.Source(s.Source)] && !read.silenceMeansNoMatch(s, selected) {
			c.addUnread(s.FailedParts.InHold, selected, "held messages", s.Queue)
		}
		c.addUnread(s.FailedParts.Unread, selected, "dead letters on the broker", s.Queue)
		c.addUnnamed(s, selected)
	}
	for _, what := range slices.Sorted(maps.Keys(c.uncounted)) {
		where := c.uncounted[what][0]
		if len(c.uncounted[what]) > 1 {
			where = textfmt.Count(len(c.uncounted[what]), "queue")
		}
		c.Notes = append(c.Notes, where+": the "+what+" could not be counted")
	}
	c.Ungrouped = contents.Failed(c.places...)
	return c.Messages
}

// canMatchUnstored reports whether f selects messages that still wait for a person, and not by the numbers that the
// store gives them.
func canMatchUnstored(f failures.Filter) bool {
	states, err := f.States()
	needsNumber := f.Has("number") || f.Has("after")
	return err == nil && slices.Contains(states, failures.Waiting) && !needsNumber
}
