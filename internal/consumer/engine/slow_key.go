package engine

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// A session starts with one message for each handler, and prefetches only after a hundred without a crash: see
// [flowMode]. With OrderBy, the messages of one slow key can fill that first prefetch. The other handlers would then
// be idle until a hundred of those are done. So the dispatcher restarts the flow, whose prefetch does not count the
// messages that it has.
//
// Each such step takes only one more message for each handler, and none is taken while a message with a crash runs or
// waits for its key. So a further crash counts against no more of a dead process's messages than it would otherwise.

// slowKeyThreshold is how long a key must have been busy before the dispatcher takes more messages. A faster one soon
// ends the first prefetch by itself.
const slowKeyThreshold = time.Second

// keyBacklog describes the jobs that run or wait for their key.
type keyBacklog struct {
	jobs     int
	ofFlow   int           // those that count against the current flow's prefetch
	crashed  bool          // one of them has a crash
	slow     bool          // one waits for a key that has been busy for slowKeyThreshold
	perJob   time.Duration // what a job of the slowest such key takes
	measured bool          // each such key has finished a job, so perJob is known
}

// backlog describes all jobs. The current flow is the one with that number in session s.
func (k *keyQueues) backlog(s *consumerSession, flow int) keyBacklog {
	k.mu.Lock()
	defer k.mu.Unlock()
	b := keyBacklog{measured: true}
	count := func(j *job) {
		b.jobs++
		if j.session == s && j.flow == flow {
			b.ofFlow++
		}
		b.crashed = b.crashed || j.driverFacts.Crashes > 0
	}
	for j := range k.running {
		count(j)
	}
	for _, q := range k.byKey {
		for _, w := range q.waiting {
			count(w.job)
		}
		if busy := time.Since(q.busySince); len(q.waiting) > 0 && q.blockedBy == nil && busy >= slowKeyThreshold {
			b.slow = true
			b.perJob = max(b.perJob, busy/time.Duration(max(q.finished, 1)))
			b.measured = b.measured && q.finished > 0
		}
	}
	return b
}

// slowKeyFillsFlow reports whether the dispatcher should take more messages, because a slow key keeps them from idle
// handlers. It waits until the flow is full: then no message is in transit, which could lose its position at the pause.
func (d *dispatcher) slowKeyFillsFlow() bool {
	c, s := d.consumer, d.session
	if c.keys == nil || d.mode != flowNoPrefetch || len(c.slots.Free) == 0 || !s.mayFetchPastKey() {
		return false
	}
	b := c.keys.backlog(s, d.flow)
	if !b.slow || b.crashed || b.ofFlow < d.prefetch || b.jobs >= min(c.cfg.Prefetch, c.prefetchLimit()) {
		return false
	}
	// The broker takes back what waits for too long. A prefetch that the user has set is judged as it would be after a
	// hundred messages. Otherwise, all must end in time even if they have the slowest key.
	userSetPrefetch := !c.prefetchIsDefault && c.cfg.Rate == 0
	if userSetPrefetch && c.slots.AvgDuration() > 0 && s.prefetchEndsInTime() {
		return true
	}
	return b.measured && b.perJob*time.Duration(b.jobs+d.prefetch) < c.timeouts.prefetchWaitLimit()
}

// mayFetchPastKey is false where a pause would hand the queue over, or spend deliveries. A broker with keys of its own
// holds back their messages itself.
func (s *consumerSession) mayFetchPastKey() bool {
	return !s.singleActive.pauseHandsOver() && !s.caps.Attempts && s.caps.Order != broker.OrderKey
}

// fetchPastSlowKey takes one more message for each handler.
func (d *dispatcher) fetchPastSlowKey(ctx context.Context) error {
	d.consumer.timeouts.fetchedPastKey.Store(true)
	return d.renewPrefetch(ctx)
}

// reviewSlowKeys is called at intervals. It wakes the dispatcher, which gets no message while its flow is full.
func (c *Consumer) reviewSlowKeys() {
	if c.keys.hasWaiting() && c.copies.PrefetchSize() <= c.cfg.Concurrency && !c.halted() {
		c.wakeDispatcher()
	}
}
