package unstored

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// collector builds the result of [Of].
type collector struct {
	Messages
	root       *filter.Node             // the parsed filter
	names      resolve.Table            // the other spellings of each queue's name
	places     []contents.Place         // the parts of Ungrouped
	inHoldRead map[failures.Source]bool // the source queues that the Read mentions

	uncounted map[string][]string // the queues that could not be counted, by a phrase such as "held messages"
}

// selects says whether the filter selects all (Yes), perhaps some (Unknown) or none (No) of some failed messages of s.
// origin is the queue that those messages name as where they failed. It may also be only a topic, or empty.
func (c *collector) selects(s *queuestate.Status, origin string) filter.Result {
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

// noteMultiTopicGroup handles a Kafka group that reads several topics, whose queue is named */GROUP. A filter on one of
// those topics does not match that name. So if the queue may have failed messages, it adds a note.
func (c *collector) noteMultiTopicGroup(s *queuestate.Status) {
	hasNone := s.FailedCount == queues.CountFailed(0)
	if warning := c.root.ListDoubt(s.Queue); warning != "" && !hasNone && !slices.Contains(c.Notes, warning) {
		c.Notes = append(c.Notes, warning)
	}
}

// addHeldGroups adds the groups of the held messages, and counts those messages that the read has left out.
func (c *collector) addHeldGroups(held *Read, states []queuestate.Status) {
	for _, id := range textfmt.LargestFirst(held.Groups) {
		g := HeldGroup{ID: id, Title: held.Titles[id], Count: held.Groups[id], Queues: map[string]int64{}}
		for _, e := range held.Examples[id] {
			c.inHoldRead[e.Source] = true
			g.add(e)
		}
		c.Held = append(c.Held, g)
	}
	for _, leftOut := range held.LeftOut {
		source := failures.Source{Broker: leftOut.Broker, Queue: leftOut.Queue}
		c.inHoldRead[source] = true
		if leftOut.Postponed { // they have not failed
			continue
		}
		// If the queue's count of failed held messages equals that of all held messages, none is only postponed.
		haveAllFailed := slices.ContainsFunc(states, func(s queuestate.Status) bool {
			return failures.Source(s.Source) == source && s.FailedParts.InHold == queues.CountFailed(s.Held)
		})
		c.places = append(c.places, contents.Place{
			Unread:       leftOut.Count,
			MayBeTooHigh: !haveAllFailed,                                   // some may be only postponed
			IsIncomplete: leftOut.Count == 0,                               // their number is not known
			IsFiltered:   !c.root.Only("broker", "team", "queue", "state"), // the filter has conditions on single messages
		})
		c.Notes = append(c.Notes, "no group has "+leftOut.String())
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

// addUnread adds messages that a server has only counted. A filter cannot check those, so they count as matches only if
// it selects the whole queue. what names them for people, as in "held messages".
func (c *collector) addUnread(n queues.FailedCount, selected filter.Result, what, queue string) {
	switch {
	case n.Failed == 0:
		return
	case n.Failed < 0:
		c.uncounted[what] = append(c.uncounted[what], queue)
	default:
		c.Notes = append(c.Notes, fmt.Sprintf("%s: no group has the %s (%s). To see their errors, run holdfast parked", queue, what, n.FailedText()))
	}
	c.places = append(c.places, contents.Place{Unread: max(n.Failed, 0), MayBeTooHigh: n.FailedAtMost, IsIncomplete: n.FailedAtLeast, IsFiltered: selected != filter.Yes})
}

// addUnnamed handles the stored dead letters of s that do not say in which queue they have failed. A filter on the
// queue's name misses them. It counts those that are assigned to the queue (Adopted), and only mentions the others.
func (c *collector) addUnnamed(s *queuestate.Status, selected filter.Result) {
	for _, letters := range s.FailedParts.Adopted {
		if c.selects(s, letters.Topic) == filter.No { // otherwise the list of stored groups already has them
			c.places = append(c.places, contents.Place{Unread: letters.Messages, IsFiltered: selected != filter.Yes})
			c.Notes = append(c.Notes, fmt.Sprintf("%s: the filter misses its letters that do not name it (%s): holdfast groups %s",
				s.Queue, textfmt.Number(letters.Messages), textfmt.ShellWord(filter.Part("place", letters.Place))))
		}
	}
	for _, letters := range s.Unnamed {
		if c.selects(s, letters.Topic) == filter.No && !slices.Contains(c.Notes, letters.String()) {
			c.Notes = append(c.Notes, letters.String())
		}
	}
}
