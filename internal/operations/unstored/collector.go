package unstored

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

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
			Unread:       left.Count,
			MayBeOthers:  !haveAllFailed,                                   // some may be only postponed
			IsIncomplete: left.Count == 0,                                  // their number is not known
			IsFiltered:   !c.root.Only("broker", "team", "queue", "state"), // the filter has conditions on single messages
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
