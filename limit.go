package holdfast

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// handlerTimeout is how long a handler may run: Policy.Timeout, or less where the broker
// was seen to take messages away sooner.
func (c *Consumer) handlerTimeout() time.Duration {
	if learned := c.timeouts.attemptLimit(); learned > 0 {
		return min(learned, c.cfg.Policy.Timeout)
	}
	return c.cfg.Policy.Timeout
}

// adaptTimeouts adapts the limits after the broker has taken back a message that this consumer kept for too long. The broker
// counts no failure for that, and would redeliver the message for ever.
//
// If nothing was prefetched, a handler ran for too long. The next one gets less time, so it fails before the broker acts
// and the ladder applies. If messages were prefetched, they may have waited for too long. Then the consumer prefetches
// only while the wait is much shorter. Two cases teach nothing. If the broker accepted no copies, a failed message waited
// longest. If no handler has run as long as earlier ones that were settled, the one at fault has just ended.
//
// The broker's time also runs while a message waits for the handlers of an earlier session, so that wait counts. If it
// alone has taken the message beyond the policy's time, the policy already fits the broker.
//
// A handler that has run no longer than one that was settled teaches only the second time. A driver can mistake a queue
// that was declared again for a timeout, and a limit learned from that would fail every message.
func (c *Consumer) adaptTimeouts() {
	own, behind := c.slots.longestElapsed()
	ran, waited := own+behind, c.prefetchWait()
	if most := c.cfg.Policy.Timeout * time.Duration(c.cfg.Policy.Tries); own < most && ran > most {
		return
	}
	if c.copies.takeLongestWait() > ran || ran < time.Duration(c.timeouts.longestSettled.Load())*3/4 {
		return
	}
	if c.copies.prefetchExceeds(c.cfg.Concurrency) && ran < 2*waited {
		c.timeouts.maxPrefetchWait.Store(int64(waited / 4))
		c.emit(Event{Kind: EventWarning, Duration: waited, Text: fmt.Sprintf(
			"the broker took a message away that had waited here for too long: with handlers that take %v, %d prefetched messages are too many; the consumer now prefetches fewer",
			c.slots.avgDuration().Round(time.Millisecond), c.cfg.Prefetch)})
		return
	}
	if ran <= time.Duration(c.timeouts.longestSettled.Load()) && !c.timeouts.ignoredOnce.Swap(true) {
		return
	}
	limit := max(ran*3/4-abandonAfter, ran/4)
	if before := c.timeouts.attemptLimit(); limit <= 0 || before > 0 && limit >= before {
		return
	}
	c.timeouts.maxAttempt.Store(int64(limit))
	c.emit(Event{Kind: EventWarning, Duration: ran, Text: fmt.Sprintf(
		"the broker took a message away from a running handler after %v; from now on a handler gets %v for all its tries: "+
			"set Policy.Timeout below the broker's consumer timeout, divided by Policy.Tries",
		ran.Round(time.Millisecond), limit.Round(time.Millisecond))})
}

// prefetchWait is how long the last message of a full prefetch waits for its turn.
func (c *Consumer) prefetchWait() time.Duration {
	return c.slots.avgDuration() * time.Duration(c.cfg.Prefetch) / time.Duration(c.cfg.Concurrency)
}

// defaultMaxPrefetchWait is how long a prefetched message may wait for its turn: RabbitMQ takes it
// away after 30 minutes, running or not.
const defaultMaxPrefetchWait = 5 * time.Minute

// prefetchFitsTimeout reports whether a full prefetch would be handled in time.
func (c *Consumer) prefetchFitsTimeout() bool {
	return c.prefetchWait() < c.timeouts.prefetchWaitLimit()
}

// enforceTimeouts cuts off handlers that run for too long, until ctx ends.
func (c *Consumer) enforceTimeouts(ctx context.Context) {
	for {
		limit := c.handlerTimeout()
		if !sleep(ctx, min(max(limit/20, 10*time.Millisecond), 10*time.Second)) {
			return
		}
		now := time.Now()
		for _, s := range c.slots.list() {
			if j := s.checkTimeout(now, limit, c.timeouts.attemptLimit()); j != nil {
				c.slots.replace(s)
				j.abandonHandler(now.Sub(s.began))
			}
		}
	}
}

// fitToBroker fits the policy to the broker's own delivery limit. A message must be parked on its last delivery at the latest,
// or the broker takes it away.
func (p Policy) fitToBroker(caps broker.Capabilities) Policy {
	if caps.NativeLimit > 0 && !caps.Attempts {
		p.Crashes = min(p.Crashes, max(caps.NativeLimit-1, 1))
	}
	return p
}

// adaptiveTimeouts holds what the consumer has learned about the broker's own delivery timeout. Durations are in
// nanoseconds, and 0 means unknown. Any goroutine may read them.
type adaptiveTimeouts struct {
	// Written by Run's goroutine between sessions.
	maxAttempt      atomic.Int64 // limit for an attempt, where the broker allows less than the policy
	maxPrefetchWait atomic.Int64 // limit for the wait of a prefetched message
	ignoredOnce     atomic.Bool  // a timeout that contradicts longestSettled was ignored

	// Written by the driver's callbacks.
	longestSettled atomic.Int64 // the longest handler call whose message could still be settled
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

// recordSettled notes that the broker accepted a settlement after a handler call of this length.
func (t *adaptiveTimeouts) recordSettled(took time.Duration) {
	if int64(took) > t.longestSettled.Load() {
		t.longestSettled.Store(int64(took))
	}
}
