package engine

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/slots"
)

// Two timeouts limit a call. Policy.Timeout is the user's. The broker may have its own, such as RabbitMQ's consumer
// timeout, after which it takes a message back without counting a failure. The consumer cannot read that one, so it
// learns it when it first exceeds it.

type handlerSlot = slots.Slot[job]

// enforceTimeouts watches the handlers that run for too long, until ctx ends. If one does not return after its context
// has ended, it is left behind: its message fails, and a new slot replaces its own.
func (c *Consumer) enforceTimeouts(ctx context.Context) {
	defer func() {
		for _, s := range c.slots.List() {
			s.StopTimer()
		}
	}()
	for {
		// Check twenty times within a timeout. Check at least once a second, because a much shorter limit may be learned
		// meanwhile, and at most every 10 ms, to bound the cost.
		interval := min(max(c.handlerTimeout()/20, 10*time.Millisecond), time.Second)
		if !wait.Sleep(ctx, interval) {
			return
		}
		now := time.Now()
		for _, s := range c.slots.List() {
			if j := s.CheckTimeout(now, c.timeouts.attemptLimit()); j != nil {
				c.slots.Replace(s)
				j.facts.Took = now.Sub(s.Began())
				c.emit(j.newEvent(EventSlowHandler, 0, errHandlerAbandoned))
				j.failLostHandler(errHandlerAbandoned)
			}
		}
	}
}

// handlerTimeout is how long a handler may run: Policy.Timeout, or less where the broker
// was seen to take messages away sooner.
func (c *Consumer) handlerTimeout() time.Duration {
	if learned := c.timeouts.attemptLimit(); learned > 0 {
		return min(learned, c.cfg.Policy.Timeout)
	}
	return c.cfg.Policy.Timeout
}

// adaptiveTimeouts holds what the consumer has learned about the broker's own delivery timeout. Durations are in
// nanoseconds, and 0 means unknown. Any goroutine may read them.
type adaptiveTimeouts struct {
	// Written by Run's goroutine between sessions, or by onOverdue.
	maxAttempt      atomic.Int64 // limit for an attempt, where the broker allows less than the policy
	maxPrefetchWait atomic.Int64 // limit for the wait of a prefetched message
	maxPlace        atomic.Int64 // limit for the wait of a message that keeps its place
	ignoredOnce     atomic.Bool  // adaptTimeouts has ignored one doubtful timeout, and will believe the next

	fetchedPastKey atomic.Bool // since the last timeout, the dispatcher has taken more messages because of a slow key

	// Written by the driver's callbacks.
	longestSettled atomic.Int64              // the longest handler call whose message could still be settled
	overdueAt      atomic.Pointer[time.Time] // when the broker last took a message back without ending the session
}

// attemptLimit is how long all tries of an attempt may take together, since the broker's clock keeps running between
// them. It is 0 until the broker has timed out a delivery.
func (t *adaptiveTimeouts) attemptLimit() time.Duration { return time.Duration(t.maxAttempt.Load()) }

// prefetchWaitLimit is how long a prefetched message may wait for a handler.
func (t *adaptiveTimeouts) prefetchWaitLimit() time.Duration {
	if learned := time.Duration(t.maxPrefetchWait.Load()); learned > 0 {
		return min(defaultMaxPrefetchWait, learned)
	}
	return defaultMaxPrefetchWait
}

// placeLimit is how long a message may stay in the consumer to keep its place.
func (t *adaptiveTimeouts) placeLimit() time.Duration {
	limit := defaultPlaceLimit
	for _, learned := range [...]time.Duration{time.Duration(t.maxPlace.Load()), t.attemptLimit() / 2} {
		if learned > 0 {
			limit = min(limit, learned)
		}
	}
	return limit
}

// recordSettled notes that the broker accepted a settlement after a handler call of this length.
func (t *adaptiveTimeouts) recordSettled(took time.Duration) {
	// If the broker timed out a delivery during this call, it may have been this one. The broker ignores a late
	// acknowledgement without an error, so the settlement does not prove that such a long call is allowed.
	if at := t.overdueAt.Load(); at != nil && time.Since(*at) < took {
		return
	}
	if int64(took) > t.longestSettled.Load() {
		t.longestSettled.Store(int64(took))
	}
}

// onOverdue is called when the broker has taken a message back, and the session goes on.
func (c *Consumer) onOverdue() {
	now := time.Now()
	c.timeouts.overdueAt.Store(&now) // for recordSettled
	c.emit(Event{Kind: EventWarning, Text: "a message exceeded the broker's consumer timeout, and is delivered again"})
	c.adaptTimeouts()
}

// adaptTimeouts lowers one of two limits after the broker has taken back a message that this consumer kept for too
// long. The broker counts no failure for that, and would redeliver the message for ever. It does not say where the time
// went, so adaptTimeouts compares the longest running call with the wait of a prefetched message:
//
//   - If the message seems to have waited in the prefetch, the consumer from now on prefetches only while that wait is
//     much shorter.
//   - Otherwise a handler ran for too long. The next ones get less time, so that they fail before the broker acts, and
//     the backoff applies.
//
// It changes nothing if the time went into something else.
func (c *Consumer) adaptTimeouts() {
	if c.adaptPlaceLimit() {
		return
	}
	// BrokerTookBack records the timeout, and reports whether an outage may explain it.
	if askCondition(c, func(m *condition.Machine, _ time.Time) bool { return m.BrokerTookBack() }) {
		return
	}
	// Take the message that has been running longest. The broker's clock also ran while it waited for a slot that a
	// handler of an earlier session still had, so that wait counts.
	inHandler, slotWait := c.slots.LongestElapsed()
	ran := inHandler + slotWait
	waited := c.prefetchWait()
	allowed := c.cfg.Policy.Timeout * time.Duration(c.cfg.Policy.Tries) // for all calls of one attempt
	if inHandler < allowed && ran > allowed {
		return // only the wait for a slot took it beyond the policy's time, so the policy already fits the broker
	}
	if copyWait := c.copies.TakeLongestWait(); copyWait > ran {
		return // a failed message has waited longer than that for the broker to store its copy
	}
	// The factors from here on are rules of thumb, since it is not known which message the broker took.
	if ran < time.Duration(c.timeouts.longestSettled.Load())*3/4 {
		return // much longer calls have been settled, so the call at fault is none of those that still run
	}
	// It prefetches if it takes more messages than it can run at once.
	prefetches := c.timeouts.fetchedPastKey.Swap(false) || c.copies.PrefetchSize() > c.cfg.Concurrency
	if prefetches && ran < 2*waited { // the wait in the prefetch is over a third of the time
		c.timeouts.maxPrefetchWait.Store(int64(waited / 4)) // well below the wait that was too long
		c.emit(Event{Kind: EventWarning, Duration: waited, Text: fmt.Sprintf(
			"the broker took a message away that had waited here for too long: with handlers that take %v, %d prefetched messages are too many; the consumer now prefetches fewer",
			c.slots.AvgDuration().Round(time.Millisecond), c.cfg.Prefetch)})
		return
	}
	// If a call this long has been settled, the timeout is doubtful: a driver can mistake a queue that was declared again
	// for one, and a limit learned from that would fail every message. So believe it only the second time.
	if ran <= time.Duration(c.timeouts.longestSettled.Load()) {
		if ignoredBefore := c.timeouts.ignoredOnce.Swap(true); !ignoredBefore {
			return
		}
	}
	// ran is now the estimate of the broker's timeout. Keep a quarter of it as a margin, and subtract the time that a
	// handler gets to return after its own timeout. If ran is only a few seconds, that would leave nothing, so a handler
	// gets at least a quarter.
	limit := max(ran*3/4-slots.AbandonAfter, ran/4)
	before := c.timeouts.attemptLimit()
	isLower := before <= 0 || limit < before // 0 is no limit yet
	if limit <= 0 || !isLower {              // the new limit is 0 if no handler was running
		return
	}
	c.timeouts.maxAttempt.Store(int64(limit))
	c.emit(Event{Kind: EventWarning, Duration: ran, Text: fmt.Sprintf(
		"the broker took a message away from a running handler after %v; from now on a handler gets %v for all calls of an attempt: "+
			"set the handler's timeout below the broker's consumer timeout, divided by the number of those calls",
		ran.Round(time.Millisecond), limit.Round(time.Millisecond))})
}

// shortestBrokerTimeout is half of the least consumer timeout that RabbitMQ supports.
const shortestBrokerTimeout = 30 * time.Second

// adaptPlaceLimit halves the time for which messages keep their places, if one of those had been here longer than any
// other when the session ended. It reports whether it did.
func (c *Consumer) adaptPlaceLimit() bool {
	if c.keys == nil {
		return false
	}
	kept := &c.session.Load().kept
	kept.mu.Lock()
	waited := kept.oldest
	kept.mu.Unlock()
	if inHandler, slotWait := c.slots.LongestElapsed(); waited <= max(inHandler+slotWait, c.prefetchWait(), shortestBrokerTimeout) {
		return false
	}
	c.timeouts.maxPlace.Store(int64(waited / 2))
	return true
}

var errGoexit = errors.New("the handler ended its goroutine instead of returning (runtime.Goexit, as a test's FailNow does)")

// handleGoexit settles a delivery whose handler ended its goroutine, which is ours too.
func (j *job) handleGoexit(slot *handlerSlot) {
	if state, _ := slot.End(); state == slots.Abandoned {
		return // enforceTimeouts or forceStop has taken the job over
	}
	j.session.consumer.slots.Free <- slot // not releaseSlot, because failLostHandler releases the job's key itself
	j.failLostHandler(errGoexit)
}

var errHandlerAbandoned = errors.New("the handler did not return in time; it was left behind, and may still be running")

// failLostHandler fails an attempt whose handler will not return. If the handler ran on the dispatcher's goroutine, nothing
// receives messages any more. The session then ends, so that the next one starts a new dispatcher.
func (j *job) failLostHandler(err error) {
	s := j.session
	j.err = err
	timedOut := errors.Is(err, errHandlerAbandoned)
	j.result = decide.Classify(err, nil, timedOut)
	j.facts.OutOfTime = true // so that decide chooses an outcome, not another try
	j.decide()
	// With one slot (Concurrency 1), the dispatcher either runs the handler itself, or waits for it. StrictOrder does
	// neither, and sets a wake that does nothing.
	dispatcherWaits := j.wake != nil
	onDispatcher := cap(s.consumer.slots.Free) == 1 && !dispatcherWaits
	// No further message will run here if the dispatcher is lost, or if the queue is to pass to the next single active
	// consumer. Such a consumer must then stop its flow before it settles, as in mustPauseBefore.
	isLastMessage := onDispatcher || (dispatcherWaits && s.singleActive.handOverDue(s.stopCtx))
	if isLastMessage && s.singleActive.pauseHandsOver() {
		s.pauseFlow()
	}
	j.settle()
	s.consumer.releaseKey(j) // with OrderBy, the next message of its key may run
	if dispatcherWaits {
		j.wake()
	} else if onDispatcher {
		s.consumer.dispatcherLost.Store(true) // later dispatchers give each handler a goroutine of its own
		s.fail(err)
	}
}
