// Package unstored describes the failed messages that the failure store (Holdfast's database) does not have. When many
// messages fail alike, a consumer parks a few as samples, and "holds" the rest on the broker to try them later. The
// store may also leave some dead-letter queues alone. A list of the store's error groups must add those messages, or it
// would show a few samples as the whole of a bug.
//
// [Of] finds them, and [Messages.Merge] adds them to a list.
package unstored

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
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
	places := []contents.Place{{Failed: stored.N, IsIncomplete: stored.More}, contents.Counted(m.Ungrouped)}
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

	// MayLackHolds says that the server has chosen which hold queues to read by older states than the caller has. So it
	// may have skipped one that has messages now.
	MayLackHolds bool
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

// Of returns the unstored messages that match f. states has the monitoring server's counts for each queue, and read the
// errors of the held messages. read is nil if those were not read, and then they are only counted.
func Of(f failures.Filter, states []queuestate.Status, names resolve.Table, read *Read) Messages {
	root, err := filter.Parse(string(f), time.Now())
	if err != nil || !canMatchUnstored(f) { // an invalid filter is reported by the list of stored groups
		return Messages{}
	}
	c := collector{root: root, names: names, wasRead: map[failures.Source]bool{}, uncounted: map[string][]string{}}
	if read != nil {
		c.addRead(read, states)
	}
	for i := range states {
		s := &states[i]
		covered := c.covers(s, s.Queue)
		if covered == filter.No {
			c.noteTopicList(s)
			continue
		}
		hasNoMatch := read != nil && s.HeldAfterLastAttempt() >= 0 && (!read.MayLackHolds || covered != filter.Yes)
		if !hasNoMatch && !c.wasRead[failures.Source(s.Source)] {
			c.addCounted(s.FailedParts.InHold, covered, "held messages", s.Queue)
		}
		c.addCounted(s.FailedParts.Unread, covered, "dead letters on the broker", s.Queue)
		c.addUnnamed(s, covered)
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
	return err == nil && slices.Contains(states, failures.Waiting) && !f.Has("number") && !f.Has("after")
}

// collector builds the result of [Of].
type collector struct {
	Messages
	root    *filter.Node             // the parsed filter
	names   resolve.Table            // the other spellings of each queue's name
	places  []contents.Place         // the parts of Ungrouped
	wasRead map[failures.Source]bool // the source queues that the Read mentions

	uncounted map[string][]string // the queues that could not be counted, by a phrase such as "held messages"
}

// covers says whether the filter selects all (Yes), perhaps some (Unknown) or none (No) of those messages of s that
// name origin as their queue.
func (c *collector) covers(s *queuestate.Status, origin string) filter.Result {
	values := map[string]string{"broker": s.Broker, "team": s.Team}
	return c.root.Eval(func(condition *filter.Node) filter.Result {
		switch {
		case condition.Is("queue"):
			return filter.If(condition.MatchesSource(c.names, s.Broker, origin))
		case condition.Is("broker", "team"):
			return filter.If(condition.Matches(values[condition.Name]))
		case condition.Is("state"):
			return filter.If(condition.Matches("all", string(failures.Waiting)))
		}
		return filter.Unknown
	})
}

// noteTopicList handles a Kafka group that reads several topics, whose queue is named */GROUP. A filter on one of those
// topics does not match that name. So if the queue may have failed messages, it adds a note.
func (c *collector) noteTopicList(s *queuestate.Status) {
	hasNone := s.FailedCount == queues.CountFailed(0)
	if doubt := c.root.ListDoubt(s.Queue); doubt != "" && !hasNone && !slices.Contains(c.Notes, doubt) {
		c.Notes = append(c.Notes, doubt)
	}
}

// addRead adds the groups of the held messages, and counts those messages that the read has left out.
func (c *collector) addRead(held *Read, states []queuestate.Status) {
	for _, id := range textfmt.LargestFirst(held.Groups) {
		g := HeldGroup{ID: id, Title: held.Titles[id], Count: held.Groups[id], Queues: map[string]int64{}}
		for _, e := range held.Examples[id] {
			c.wasRead[e.Source] = true
			g.add(e)
		}
		c.Held = append(c.Held, g)
	}
	for _, left := range held.LeftOut {
		source := failures.Source{Broker: left.Broker, Queue: left.Queue}
		c.wasRead[source] = true
		if left.Postponed {
			continue
		}
		haveAllFailed := slices.ContainsFunc(states, func(s queuestate.Status) bool {
			return failures.Source(s.Source) == source && s.FailedParts.InHold == queues.CountFailed(s.Held)
		})
		c.places = append(c.places, contents.Place{
			Unread: left.Count, MayBeOthers: !haveAllFailed, IsIncomplete: left.Count == 0, IsFiltered: !c.root.Only("broker", "team", "queue", "state"),
		})
		c.Notes = append(c.Notes, "no group has "+left.String())
	}
}

func (g *HeldGroup) add(e failures.HeldExample) {
	g.Queues[e.Source.Queue] += e.Count
	if g.FirstAt.IsZero() || e.Span.FirstAt.Before(g.FirstAt) {
		g.FirstAt = e.Span.FirstAt
		g.FirstRelease = e.Span.FirstRelease
	}
	if e.Span.LastAt.After(g.LastAt) {
		g.LastAt = e.Span.LastAt
	}
}

// addCounted adds messages that a server has only counted. A filter cannot check those, so they count as matches only
// if it covers the whole queue. what names them for people.
func (c *collector) addCounted(n queues.FailedCount, covered filter.Result, what, queue string) {
	switch {
	case n.Failed == 0:
		return
	case n.Failed < 0:
		c.uncounted[what] = append(c.uncounted[what], queue)
	default:
		c.Notes = append(c.Notes, fmt.Sprintf("%s: no group has the %s (%s). To see their errors, run holdfast parked", queue, what, n.FailedText()))
	}
	c.places = append(c.places, contents.Place{Unread: max(n.Failed, 0), MayBeOthers: n.FailedAtMost, IsIncomplete: n.FailedAtLeast, IsFiltered: covered != filter.Yes})
}

// addUnnamed handles the stored dead letters of s that do not say in which queue they have failed. A filter on the
// queue's name misses them. It counts those that are assigned to the queue (Adopted), and only mentions the others.
func (c *collector) addUnnamed(s *queuestate.Status, covered filter.Result) {
	for _, letters := range s.FailedParts.Adopted {
		if c.covers(s, letters.Topic) == filter.No {
			c.places = append(c.places, contents.Place{Unread: letters.Messages, IsFiltered: covered != filter.Yes})
			c.Notes = append(c.Notes, fmt.Sprintf("%s: the filter misses its letters that do not name it (%s): holdfast groups %s",
				s.Queue, textfmt.Number(letters.Messages), textfmt.ShellWord(filter.Part("place", letters.Place))))
		}
	}
	for _, letters := range s.Unnamed {
		if c.covers(s, letters.Topic) == filter.No && !slices.Contains(c.Notes, letters.String()) {
			c.Notes = append(c.Notes, letters.String())
		}
	}
}

// Group is a stored group whose counts and times include its held messages.
type Group struct {
	failures.Group
	Held int64 // the part of Count that is held
}

// Merge adds the held messages to the stored groups. A held group that is not among stored becomes a group of its own.
// The largest groups come first, and muted ones last.
func (m Messages) Merge(stored []failures.Group) (all []Group) {
	for _, g := range stored {
		all = append(all, Group{Group: g})
	}
	for _, held := range m.Held {
		i := slices.IndexFunc(all, func(g Group) bool { return g.ID == held.ID })
		if i < 0 {
			i = len(all)
			all = append(all, Group{Group: failures.Group{ID: held.ID, Title: held.Title, Headline: held.Title}})
		}
		all[i].add(held)
	}
	oneIf := map[bool]int{true: 1}
	slices.SortStableFunc(all, func(a, b Group) int { return cmp.Or(oneIf[a.Muted]-oneIf[b.Muted], cmp.Compare(b.Count, a.Count)) })
	return all
}

func (g *Group) add(held HeldGroup) {
	g.Held = held.Count
	g.Count += held.Count
	counts := map[string]int64{}
	for _, part := range []map[string]int64{g.Queues, held.Queues} {
		for queue, n := range part {
			counts[queue] += n
		}
	}
	g.Queues = counts
	if g.FirstAt.IsZero() || held.FirstAt.Before(g.FirstAt) {
		g.FirstAt = held.FirstAt
		g.FirstRelease = held.FirstRelease
	}
	if held.LastAt.After(g.LastAt) {
		g.LastAt = held.LastAt
	}
}

// IsOnlyHeld is true if the store has none of the group's messages, and so may not know its id.
func (g Group) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }
