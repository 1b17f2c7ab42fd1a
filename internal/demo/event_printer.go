package demo

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
)

// exampleEvery is how soon the next example of the same fate may come, so that a person can read them.
const exampleEvery = 1500 * time.Millisecond

// commentary turns the events of the consumer into lines for people.
type commentary struct {
	mu    sync.Mutex
	fates map[string]holdfast.EventKind // the latest of each order
	last  map[holdfast.EventKind]time.Time
	all   bool              // not only examples
	say   func(line string) // may be nil
}

func newCommentary(say func(string)) *commentary {
	return &commentary{fates: map[string]holdfast.EventKind{}, last: map[holdfast.EventKind]time.Time{}, say: say}
}

// Observe implements [holdfast.Observer].
func (c *commentary) Observe(e holdfast.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	text := describe(e, c.fates[e.MessageID])
	if text == "" {
		return
	}
	c.fates[e.MessageID] = e.Kind
	if c.say != nil && (c.all || e.Time.Sub(c.last[e.Kind]) >= exampleEvery) {
		c.last[e.Kind] = e.Time
		c.say(fmt.Sprintf("  %-9s  %s  %.66s", e.Kind, e.MessageID, text)) // cut to fit a line
	}
}

// parkedBefore notes an order that an earlier run has parked.
func (c *commentary) parkedBefore(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fates[id] = holdfast.EventParked
}

// sayAll leaves nothing out from now on.
func (c *commentary) sayAll(say func(string)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.say, c.all = say, true
}

// describe says what an event means to an order, given its fate before. An
// order that is done at once is not worth a line: most are.
func describe(e holdfast.Event, was holdfast.EventKind) string {
	switch e.Kind {
	case holdfast.EventDone:
		return describeDone(e, was)
	case holdfast.EventDelayed:
		return fmt.Sprintf("attempt %d: %v; again in %v", e.Attempt, e.Err, e.Wait)
	case holdfast.EventHeld:
		return fmt.Sprintf("%v; back in %v", e.Err, hold)
	case holdfast.EventParked:
		return describePark(e)
	case holdfast.EventDiscarded:
		return "dropped on purpose; nothing of it stays"
	default:
		return ""
	}
}

func describePark(e holdfast.Event) string {
	if e.Reason == holdfast.ReasonMalformed {
		return fmt.Sprint(e.Err) // which begins with that word
	}
	return fmt.Sprintf("%s: %v", e.Reason, e.Err)
}

func describeDone(e holdfast.Event, was holdfast.EventKind) string {
	switch {
	case was == holdfast.EventHeld:
		return "came back from its hold and is charged"
	case was == holdfast.EventParked:
		return "replayed, and charged"
	case e.Attempt > 1:
		return fmt.Sprintf("charged on attempt %d", e.Attempt)
	default:
		return ""
	}
}
