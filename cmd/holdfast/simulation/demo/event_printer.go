package demo

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
)

// exampleInterval is the least time between two lines about the same kind of event, so that a person can read them.
const exampleInterval = 1500 * time.Millisecond

// eventPrinter turns the events of the consumer into lines for people.
type eventPrinter struct {
	mu          sync.Mutex
	lastKind    map[string]holdfast.EventKind // by the order's id: its latest event that was worth a line
	lastPrinted map[holdfast.EventKind]time.Time
	unthrottled bool              // ignore exampleInterval
	printLine   func(line string) // may be nil
}

func newEventPrinter(printLine func(string)) *eventPrinter {
	return &eventPrinter{lastKind: map[string]holdfast.EventKind{}, lastPrinted: map[holdfast.EventKind]time.Time{}, printLine: printLine}
}

// Observe implements [holdfast.Observer].
func (p *eventPrinter) Observe(e holdfast.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	text := describe(e, p.lastKind[e.MessageID])
	if text == "" {
		return
	}
	p.lastKind[e.MessageID] = e.Kind
	isDue := p.unthrottled || e.Time.Sub(p.lastPrinted[e.Kind]) >= exampleInterval
	if p.printLine != nil && isDue {
		p.lastPrinted[e.Kind] = e.Time
		p.printLine(fmt.Sprintf("  %-9s  %s  %.66s", e.Kind, e.MessageID, text)) // cut to fit a line
	}
}

// noteParkedEarlier records that an earlier run has parked an order (given up on it), so that its success is described
// as a replay.
func (p *eventPrinter) noteParkedEarlier(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastKind[id] = holdfast.EventParked
}

// printAll sends all further lines to printLine, however fast they come.
func (p *eventPrinter) printAll(printLine func(string)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.printLine = printLine
	p.unthrottled = true
}

// describe says what an event means for an order, given the order's previous event. It returns "" for an event that is
// not worth a line, such as a success at the first attempt.
func describe(e holdfast.Event, previous holdfast.EventKind) string {
	switch e.Kind {
	case holdfast.EventDone:
		return describeDone(e, previous)
	case holdfast.EventDelayed:
		return fmt.Sprintf("attempt %d: %v; again in %v", e.Attempt, e.Err, e.Wait)
	case holdfast.EventHeld:
		return fmt.Sprintf("%v; back in %v", e.Err, holdTime)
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
		return fmt.Sprint(e.Err) // the error already begins with "malformed"
	}
	return fmt.Sprintf("%s: %v", e.Reason, e.Err)
}

func describeDone(e holdfast.Event, previous holdfast.EventKind) string {
	switch {
	case previous == holdfast.EventHeld:
		return "came back from its hold and is charged"
	case previous == holdfast.EventParked:
		return "replayed, and charged"
	case e.Attempt > 1:
		return fmt.Sprintf("charged on attempt %d", e.Attempt)
	default:
		return ""
	}
}
