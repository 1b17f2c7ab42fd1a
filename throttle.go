package holdfast

import (
	"fmt"
	"sync"
	"time"
)

// eventLimiter lets one event of a kind through in a minute. Anybody who can publish
// to a queue can write a capture that does not validate, and must not fill a log.
type eventLimiter struct {
	mu         sync.Mutex
	last       time.Time
	suppressed int
}

const eventLimitInterval = time.Minute

// allow reports whether to emit this event, and how many were suppressed since the last one.
func (t *eventLimiter) allow(now time.Time) (ok bool, kept int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.last) < eventLimitInterval {
		t.suppressed++
		return false, 0
	}
	kept, t.last, t.suppressed = t.suppressed, now, 0
	return true, kept
}

func (c *Consumer) emitBadCapture(m *Message, err error) {
	ok, kept := c.badCaptureEvents.allow(time.Now())
	if !ok {
		return
	}
	ev := Event{Kind: EventBadCapture, MessageID: m.ID, Origin: m.Origin, Err: err}
	if kept > 0 {
		ev.Text = fmt.Sprintf("and %d more since the last such event", kept)
	}
	c.emit(ev)
}
