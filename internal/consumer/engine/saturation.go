package engine

import "time"

const (
	// saturatedPolls is for how many polls in a row the handlers must be busy. If they keep up with the traffic, some
	// poll finds them idle.
	saturatedPolls = 15
	// saturatedPercent is how many of the handlers must be busy. Some are always between two messages.
	saturatedPercent = 90

	// saturatedCalls is how many messages each handler must finish meanwhile. A few long calls are no backlog.
	saturatedCalls = 10

	// minSaturatedCall is the time below which a call is too short for more handlers to help.
	minSaturatedCall = time.Millisecond
)

// saturationWatch warns, once, if a consumer has a backlog and would be faster with a higher Concurrency. Run's
// goroutine owns it, and polls it once a second.
type saturationWatch struct {
	polls      int   // how many in a row found the handlers busy
	doneBefore int64 // how many messages were done before the first of those
	reported   bool
}

func (w *saturationWatch) poll(s *consumerSession) {
	c := s.consumer
	if w.reported || s.needsOneHandler() {
		return
	}
	done := c.counts.snapshot().Done
	if 100*c.slots.ActiveCalls() < saturatedPercent*c.cfg.Concurrency {
		w.polls = 0
		w.doneBefore = done
		return
	}
	w.polls++
	hadFewCalls := done-w.doneBefore < int64(saturatedCalls*c.cfg.Concurrency)
	if w.polls < saturatedPolls || hadFewCalls || c.slots.AvgDuration() < minSaturatedCall {
		return
	}
	w.reported = true
	c.emit(Event{Kind: EventWarning, Text: "the concurrency limits this consumer: all its handlers stay busy while messages wait; " +
		"if more may run at once, raise Concurrency (--concurrency), and keep the order of each key with OrderBy (--order-by)"})
}

// needsOneHandler reports whether the whole queue is meant to run in order.
func (s *consumerSession) needsOneHandler() bool {
	cfg := &s.consumer.cfg
	switch {
	case s.maxUnsettled() == 1: // only one message at a time can arrive
		return true
	case s.caps.SingleActive && cfg.OrderBy == nil:
		return true
	}
	return cfg.StrictOrder && s.ordersWholeQueue()
}
