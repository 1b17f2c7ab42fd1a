package demo

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
)

// exampleEvery is how soon the next example of the same outcome may come, so that a person can read them.
const exampleEvery = 1500 * time.Millisecond

// eventPrinter turns the events of the consumer into lines for people.
type eventPrinter struct {
	mu          sync.Mutex
	lastKind    map[string]holdfast.EventKind // the latest of each order
	lastPrinted map[holdfast.EventKind]time.Time
	all         bool              // not only examples
	printLine   func(line string) // may be nil
}

func newEventPrinter(say func(string)) *eventPrinter {
	return &eventPrinter{lastKind: map[string]holdfast.EventKind{}, lastPrinted: map[holdfast.EventKind]time.Time{}, printLine: say}
}

// Observe implements [holdfast.Observer].
func (c *eventPrinter) Observe(e holdfast.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	text := describe(e, c.lastKind[e.MessageID])
	if text == "" {
		return
	}
	c.lastKind[e.MessageID] = e.Kind
	if c.printLine != nil && (c.all || e.Time.Sub(c.lastPrinted[e.Kind]) >= exampleEvery) {
		c.lastPrinted[e.Kind] = e.Time
		c.printLine(fmt.Sprintf("  %-9s  %s  %.66s", e.Kind, e.MessageID, text)) // cut to fit a line
	}
}

// parkedBefore notes an order that an earlier run has parked.
func (c *eventPrinter) parkedBefore(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastKind[id] = holdfast.EventParked
}

// printAll leaves nothing out from now on.
func (c *eventPrinter) printAll(say func(string)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.printLine = say
	c.all = true
}

// describe says what an event means to an order, given its outcome before. An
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
