package failed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file finds the failed messages that are still on a broker. Serve's counts say which queues have some. Their
// holds are read if the cost allows that, and whatever stays unread is named. Start with [Holds.Find].

// MaxReadUnasked is the most held messages that a page about many queues reads by itself.
const MaxReadUnasked = 10_000

// The reasons why messages were not read, other than those that a server gives.
const (
	whyBilled      = "this broker bills each read"
	whyOtherBilled = "the broker of another queue bills each read"
	whyNotAsked    = "this only counts them"
	whyNoCount     = "serve has no recent count of them"
	whyNotReached  = "serve has not read them"
	whyInPlace     = "they wait with a consumer that keeps an order, and only its log shows them"
	whyOnBroker    = "they are still on the broker, and holdfast parked shows their errors"
)

// Queue is a source queue that the person may see.
type Queue struct {
	*queuestate.Status
	IsBilled bool // its broker bills each read
}

// Read is the result of reading the holds.
type Read struct {
	failures.HeldList
	At  time.Time
	Err error // why there is no result; people see its text
}

// ErrStillReading is the Err of a read that takes longer than a list waits.
var ErrStillReading = errors.New("serve is still reading them")

// Holds knows the source queues, and how to read their holds.
type Holds struct {
	Queues []Queue
	Names  resolve.Table // the other spellings of each queue's name

	// MaxUnasked is the most held messages that [ReadIfCheap] reads, or 0 for any number.
	MaxUnasked int64

	// Read has a server read the holds. failedInHolds is how many failed messages those have by serve's counts.
	Read func(ctx context.Context, f failures.Filter, failedInHolds int64) Read
}

// Find is a [Finder].
func (h Holds) Find(ctx context.Context, f failures.Filter, reading Reading) (Unstored, error) {
	f = h.withConsumerGroups(f)
	root, err := filter.Parse(string(f), time.Now())
	if err != nil || !canMatchUnstored(f) { // the list of the store reports an invalid filter
		return Unstored{}, nil
	}
	c := &collector{root: root, names: h.Names, whyUnread: whyNotReached}
	var selected []Queue
	for _, q := range h.Queues {
		if c.selects(q.Status, q.Queue) == filter.No {
			c.noteMultiTopicGroup(q.Status)
		} else {
			selected = append(selected, q)
		}
	}
	h.readIfAllowed(ctx, f, reading, selected, c)
	for _, q := range c.withUnwatched(selected) {
		c.addQueue(q)
	}
	return c.finish(), ctx.Err()
}

// readIfAllowed gives c the held messages of the selected queues, or the reason why they stay unread.
func (h Holds) readIfAllowed(ctx context.Context, f failures.Filter, reading Reading, selected []Queue, c *collector) {
	var failedInHolds int64
	var isBilled, hasUncounted bool
	for _, q := range selected {
		n := q.HeldAfterLastAttempt()
		failedInHolds += max(n, 0)
		isBilled = isBilled || (n > 0 && q.IsBilled)
		hasUncounted = hasUncounted || n < 0
	}
	isWorthReading := failedInHolds > 0 || (hasUncounted && reading == ReadAlways)
	switch {
	case !isWorthReading:
	case reading == ReadNever:
		c.whyUnread = whyNotAsked
	case reading == ReadIfCheap && isBilled:
		c.whyUnread = whyOtherBilled
		c.OffersRead = true
	case reading == ReadIfCheap && h.MaxUnasked > 0 && failedInHolds > h.MaxUnasked:
		c.whyUnread = "a list reads at most " + textfmt.Number(h.MaxUnasked) + " by itself"
		c.OffersRead = true
	default:
		c.addRead(h.Read(ctx, f, failedInHolds))
	}
}

// withConsumerGroups adds to f the consumer groups (TOPIC/GROUP) of each topic that f names. In a list of stored
// messages, a topic also selects its groups. But holds are read with the stricter rules of a replay, where it does not.
func (h Holds) withConsumerGroups(f failures.Filter) failures.Filter {
	for _, topic := range f.Values("queue") {
		for _, q := range h.Queues {
			for _, group := range h.Names.Groups(q.Broker, topic, []string{q.Queue}) {
				f = f.And("queue", group)
			}
		}
	}
	return f
}

// canMatchUnstored reports whether f selects messages that still wait for a person, and not by the numbers that the
// store gives them.
func canMatchUnstored(f failures.Filter) bool {
	states, err := f.States()
	needsNumber := f.Has("number") || f.Has("after")
	return err == nil && slices.Contains(states, failures.Waiting) && !needsNumber
}

// collector builds the result of [Holds.Find].
type collector struct {
	Unstored
	root  *filter.Node // the parsed filter
	names resolve.Table

	read      Read   // zero if there was none
	whyUnread string // for the holds that read does not mention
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

func (c *collector) addRead(read Read) {
	if read.Err != nil {
		c.whyUnread = read.Err.Error()
		return
	}
	c.read = read
	c.Held = heldGroups(&read.HeldCount)
	c.HeldCount = read.Total
	c.HeldQueues = heldQueues(&read.HeldCount)
	c.HeldMessages = read.Messages
	c.ReadAt = read.At
	c.wholeHolds = map[failures.Source]int64{}
	for _, in := range read.Read {
		c.wholeHolds[in] = 0
	}
	for _, examples := range read.Examples {
		for _, example := range examples {
			c.wholeHolds[example.Source] += example.Count
		}
	}
}

// heldQueues adds up a read by queue, the largest first.
func heldQueues(read *failures.HeldCount) []HeldQueue {
	bySource := map[failures.Source]HeldQueue{}
	for _, examples := range read.Examples {
		for _, example := range examples {
			in := example.Source
			bySource[in] = HeldQueue{Broker: in.Broker, Queue: in.Queue, Place: example.Place, Count: bySource[in].Count + example.Count}
		}
	}
	return slices.SortedFunc(maps.Values(bySource), func(a, b HeldQueue) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Broker, b.Broker))
	})
}

// addQueue names the failed messages of a queue that are neither stored nor read.
func (c *collector) addQueue(q Queue) {
	c.addHold(q)
	c.addNotRead(q.Status, HeldInPlace, q.HeldInPlace, whyInPlace)
	why := whyOnBroker
	if q.FailedParts.Unread.Failed < 0 {
		why = whyNoCount + ", or they may be live work"
	}
	c.addNotRead(q.Status, DeadLetters, q.FailedParts.Unread, why)
	c.addUnnamed(q.Status)
}

// addHold names the held messages of q that were not read.
func (c *collector) addHold(q Queue) {
	in := failures.Source(q.Source)
	found, wasRead := c.wholeHolds[in]
	leftOut := slices.DeleteFunc(slices.Clone(c.read.LeftOut), func(l failures.HeldLeftOut) bool {
		return l.Broker != in.Broker || l.Queue != in.Queue || l.Postponed // postponed messages have not failed
	})
	if !wasRead && len(leftOut) == 0 {
		c.addNotRead(q.Status, HeldMessages, q.FailedParts.InHold, c.whyHoldIsUnread(q))
	}
	// If serve has counted as many failed messages as held ones, none is only postponed.
	haveAllFailed := q.Held > 0 && q.FailedParts.InHold == queues.CountFailed(q.Held)
	for _, l := range leftOut {
		delete(c.wholeHolds, in)
		n := queues.FailedCount{Failed: l.Count, FailedAtMost: !haveAllFailed}
		hasReadNone := found == 0 && len(leftOut) == 1
		switch {
		case hasReadNone && (l.Count == 0 || l.Missed) && q.HeldAfterLastAttempt() > 0:
			n = q.FailedParts.InHold
		case l.Count == 0: // the server does not know their number
			n = queues.CountFailed(queues.Uncounted)
		}
		c.addNotRead(q.Status, HeldMessages, n, l.Why)
		c.NotRead[len(c.NotRead)-1].StaysHeld = !l.Missed
	}
}

func (c *collector) whyHoldIsUnread(q Queue) string {
	switch {
	case q.HeldAfterLastAttempt() < 0:
		return whyNoCount
	case c.whyUnread == whyOtherBilled && q.IsBilled:
		return whyBilled
	}
	return c.whyUnread
}

func (c *collector) addNotRead(s *queuestate.Status, kind Kind, n queues.FailedCount, why string) {
	if n.Failed != 0 {
		mayNotMatch := c.selects(s, s.Queue) != filter.Yes
		c.NotRead = append(c.NotRead, NotRead{Broker: s.Broker, Queue: s.Queue, Kind: kind, Why: why, FailedCount: n, MayNotMatch: mayNotMatch})
	}
}

// addUnnamed handles the stored dead letters of s that do not say in which queue they have failed. A filter on the
// queue's name misses them. It counts those that are assigned to the queue (Adopted), and only mentions the others.
func (c *collector) addUnnamed(s *queuestate.Status) {
	for _, letters := range s.FailedParts.Adopted {
		if c.selects(s, letters.Topic) == filter.No { // otherwise the list of the store has them
			why := fmt.Sprint("they do not name their queue, so only the filter ", filter.Part("place", letters.Place), " finds them")
			c.addNotRead(s, DeadLetters, queues.CountFailed(letters.Messages), why)
		}
	}
	for _, letters := range s.Unnamed {
		if c.selects(s, letters.Topic) == filter.No {
			c.addNote(letters.String())
		}
	}
}

// noteMultiTopicGroup handles a Kafka group that reads several topics, whose queue is named */GROUP. A filter on one of
// those topics does not match that name. So if the queue may have failed messages, it adds a note.
func (c *collector) noteMultiTopicGroup(s *queuestate.Status) {
	if s.FailedCount != queues.CountFailed(0) {
		c.addNote(c.root.ListDoubt(s.Queue))
	}
}

func (c *collector) addNote(note string) {
	if note != "" && !slices.Contains(c.Notes, note) {
		c.Notes = append(c.Notes, note)
	}
}

// withUnwatched adds the queues that a read mentions, although serve has no state for them.
func (c *collector) withUnwatched(known []Queue) []Queue {
	for _, l := range c.read.LeftOut {
		in := incident.Source{Broker: l.Broker, Queue: l.Queue}
		if !slices.ContainsFunc(known, func(q Queue) bool { return q.Source == in }) {
			known = append(known, Queue{Status: &queuestate.Status{Source: in}})
		}
	}
	return known
}

func (c *collector) finish() Unstored {
	var places []contents.Place
	for _, n := range c.NotRead {
		// A filter cannot check unread messages, so they count only if it selects their whole queue.
		places = append(places, contents.Place{
			Unread: max(n.Failed, 0), MayBeTooHigh: n.FailedAtMost, IsIncomplete: n.FailedAtLeast || n.Failed < 0, IsFiltered: n.MayNotMatch,
		})
	}
	c.Ungrouped = contents.Failed(places...)
	c.Notes = append(c.Gaps(), c.Notes...)
	return c.Unstored
}
