package engine

// Messages that wait for an earlier one of their key take room: in the prefetch, or in what a driver keeps of them. Once
// they have all of it, no message of another key arrives, although handlers are idle. The consumer cannot help that,
// and neither can a restart. So it only says so, in its health, its log and its reports to serve.

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// blockedPolls is for how many polls the keys must leave no room. That outlasts a short retry, and the time that the
	// dispatcher and a driver need to make room.
	blockedPolls = 10

	// unblockedStep is how many of those one poll with room undoes. A single message that ends makes room for a moment.
	unblockedStep = 3
)

// keyBlockWatch decides whether a consumer is blocked by keys. Run's goroutine owns it, and polls it once a second.
type keyBlockWatch struct {
	polls     int
	done      int64 // at the last poll
	isBlocked bool
}

// update takes one poll, and reports whether isBlocked has changed.
func (w *keyBlockWatch) update(lacksRoom bool) (changed bool) {
	if lacksRoom {
		w.polls = min(w.polls+1, blockedPolls)
	} else {
		w.polls = max(w.polls-unblockedStep, 0)
	}
	was := w.isBlocked
	w.isBlocked = w.polls == blockedPolls || was && w.polls > 0
	return w.isBlocked != was
}

func (w *keyBlockWatch) poll(s *consumerSession) {
	c := s.consumer
	counts := c.counts.snapshot()
	isMoving := counts.Done-w.done > 1 // a busy key fills the prefetch too, but then other keys get their turn
	w.done = counts.Done
	buffer, hasBuffer := s.driver.(optional.KeyBuffer)
	lacksRoom := !c.halted() && (hasBuffer && buffer.IsBlockedByKeys() || !isMoving && s.keysFillPrefetch(int(counts.InFlight)))
	if !w.update(lacksRoom) {
		return
	}
	var since time.Time
	if w.isBlocked {
		since = time.Now()
		c.emit(Event{Kind: EventWarning, Text: "messages that wait for an earlier one of their key leave no room for other keys, which wait too: " +
			"find why those keys fail or are slow; a restart does not help"})
	}
	c.status.update(func(h *Health) { h.BlockedByKeysSince = since })
}

// keysFillPrefetch reports whether a consumer that keeps an order can get no further message, and has an idle handler.
func (s *consumerSession) keysFillPrefetch(inFlight int) bool {
	c := s.consumer
	hasKeys := c.cfg.OrderBy != nil || c.cfg.StrictOrder && !s.ordersWholeQueue()
	_, _, copiesFillIt := c.copies.Health()
	if !hasKeys || copiesFillIt || len(c.slots.Free) == 0 || inFlight <= c.slots.ActiveCalls() {
		return false
	}
	return inFlight >= s.maxUnsettled() || c.keys.countOfLastFlow(s) >= max(c.copies.PrefetchSize(), 1)
}

// countOfLastFlow counts the jobs that came with the session's latest flow. Only those count against its prefetch.
func (k *keyQueues) countOfLastFlow(s *consumerSession) int {
	if k == nil {
		return 0
	}
	last := 0
	k.mu.Lock()
	for _, q := range k.byKey {
		if n := len(q.waiting); n > 0 && q.waiting[n-1].job.session == s {
			last = max(last, q.waiting[n-1].job.flow)
		}
	}
	k.mu.Unlock()
	return k.backlog(s, last).ofFlow
}
