package holdfast

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// enforceTimeouts cuts off handlers that run for too long, until ctx ends.
func (c *Consumer) enforceTimeouts(ctx context.Context) {
	for {
		limit := c.handlerTimeout()
		if !wait.Sleep(ctx, min(max(limit/20, 10*time.Millisecond), time.Second)) { // a limit that is learned meanwhile must apply soon
			return
		}
		now := time.Now()
		for _, s := range c.slots.list() {
			if j := s.checkTimeout(now, c.cfg.Policy.Timeout, c.timeouts.attemptLimit()); j != nil {
				c.slots.replace(s)
				j.abandonHandler(now.Sub(s.began))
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

// handlerSlot is the permit to run one handler, and tracks that call's timeout. There are Concurrency slots across
// all sessions: a handler that outlives its session still counts. The handler's goroutine shares the slot with
// enforceTimeouts and Run's goroutine, under mu.
type handlerSlot struct {
	mu          sync.Mutex
	state       callState
	began       time.Time
	spent       time.Duration // on earlier tries of this attempt, when the call began
	job         *job
	avgDuration time.Duration // moving average of a call's duration

	// ctx is the context of the call. It is reused from message to message until it is cancelled, because making one costs
	// as much as everything else here.
	ctx    context.Context
	cancel context.CancelCauseFunc

	memo handlercall.Memo // in ctx; empty when a call begins
}

// callState is the state of a handler call.
type callState uint8

const (
	callNone      callState = iota
	callRunning             // within its time
	callTimedOut            // its time is over, and its context has ended
	callAbandoned           // it did not return: its message was settled without it, and another has its slot
)

// context returns the handler's context, or its parent if there is a tracer.
func (s *handlerSlot) context(handlerCtx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx == nil || s.ctx.Err() != nil {
		s.ctx, s.cancel = context.WithCancelCause(handlercall.WithMemo(handlerCtx, &s.memo))
	}
	return s.ctx
}

// retryContext returns the context for another try after ctx was cancelled. It keeps the tracer's values from ctx, and ends with
// the slot's next context.
func (s *handlerSlot) retryContext(ctx, handlerCtx context.Context) context.Context {
	next := s.context(handlerCtx)
	ctx, end := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(next, func() { end(context.Cause(next)) })
	return ctx
}

// begin records that the handler is about to be called for j.
func (s *handlerSlot) begin(j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if j.input.try > 1 {
		s.spent += now.Sub(s.began)
	} else {
		s.spent = 0
	}
	s.state = callRunning
	s.began = now
	s.job = j
	s.memo.Clear()
}

// end records that the handler has returned. It returns the state and duration of the call.
func (s *handlerSlot) end() (state callState, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state = s.state
	took = time.Since(s.began)
	if state == callAbandoned {
		return state, took
	}
	s.avgDuration += (took - s.avgDuration) / 8
	s.state = callNone
	s.job = nil
	return state, took
}

// abandon gives up on a call that has not ended, and returns its job.
func (s *handlerSlot) abandon() *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != callRunning && s.state != callTimedOut {
		return nil
	}
	s.state = callAbandoned
	return s.job
}

// checkTimeout cancels a call that takes longer than limit, or whose attempt takes longer than attemptLimit,
// unless that is 0. If the handler still does not return, it abandons the call and returns its job.
func (s *handlerSlot) checkTimeout(now time.Time, limit, attemptLimit time.Duration) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	lowered := attemptLimit > 0 && attemptLimit-s.spent < limit
	if lowered {
		limit = max(attemptLimit-s.spent, 0)
	}
	took := now.Sub(s.began)
	switch {
	case s.state == callRunning && took >= limit:
		s.state = callTimedOut
		cause := fmt.Errorf("holdfast: the handler took longer than Policy.Timeout (%v)", limit)
		if lowered {
			cause = fmt.Errorf("%w, %w", cause, handlercall.ErrTimeoutLowered)
		}
		s.cancel(cause)
	case s.state == callTimedOut && took >= limit+abandonAfter:
		s.state = callAbandoned
		return s.job
	}
	return nil
}

// elapsed is how long the handler has run in all tries of this attempt, and how long its message has waited for the
// handlers of an earlier session. Both are 0 if no handler runs.
func (s *handlerSlot) elapsed(now time.Time) (ran, slotWait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == callNone || s.state == callAbandoned {
		return 0, 0
	}
	return s.spent + now.Sub(s.began), s.job.slotWait
}

// attemptExceeds reports whether the attempt has taken attemptLimit or longer, unless that is 0.
func (s *handlerSlot) attemptExceeds(attemptLimit time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return attemptLimit > 0 && s.spent+time.Since(s.began) >= attemptLimit
}

// abandonAfter is how long a handler gets to return after its context has ended.
const abandonAfter = 2 * time.Second

// slotPool holds the handler slots of one consumer.
type slotPool struct {
	free chan *handlerSlot

	mu  sync.Mutex
	all []*handlerSlot
}

func newSlotPool(n int) *slotPool {
	s := &slotPool{free: make(chan *handlerSlot, n), all: make([]*handlerSlot, n)}
	for i := range s.all {
		s.all[i] = &handlerSlot{}
		s.free <- s.all[i]
	}
	return s
}

func (s *slotPool) busy() int { return cap(s.free) - len(s.free) }

// activeCalls counts the handlers that have not returned in time. A slot is busy for longer: until the driver has its message.
func (s *slotPool) activeCalls() (n int) {
	for _, slot := range s.list() {
		slot.mu.Lock()
		if slot.state != callNone {
			n++
		}
		slot.mu.Unlock()
	}
	return n
}

// longestElapsed is [handlerSlot.elapsed] for the message that has been here longest.
func (s *slotPool) longestElapsed() (ran, slotWait time.Duration) {
	now := time.Now()
	for _, slot := range s.list() {
		if r, b := slot.elapsed(now); r+b > ran+slotWait {
			ran = r
			slotWait = b
		}
	}
	return ran, slotWait
}

// oldestCall returns the key and the age of the call that has run longest.
func (s *slotPool) oldestCall() (key string, age time.Duration) {
	for _, slot := range s.list() {
		slot.mu.Lock()
		if ran := time.Since(slot.began); slot.state == callRunning && ran > age {
			key = slot.job.key
			age = ran
		}
		slot.mu.Unlock()
	}
	return key, age
}

// countRunningFor counts the handlers that have run for at least d.
func (s *slotPool) countRunningFor(d time.Duration) (n int) {
	now := time.Now()
	for _, slot := range s.list() {
		if ran, _ := slot.elapsed(now); ran >= d {
			n++
		}
	}
	return n
}

// avgDuration is the average duration of a call.
func (s *slotPool) avgDuration() (avg time.Duration) {
	list := s.list()
	for _, slot := range list {
		slot.mu.Lock()
		avg += slot.avgDuration
		slot.mu.Unlock()
	}
	return avg / time.Duration(len(list))
}

func (s *slotPool) list() []*handlerSlot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]*handlerSlot(nil), s.all...)
}

// replace puts a new slot into the pool for one whose handler was abandoned.
func (s *slotPool) replace(lost *handlerSlot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.all {
		if s.all[i] == lost {
			s.all[i] = &handlerSlot{}
			s.free <- s.all[i]
		}
	}
}

// adaptiveTimeouts holds what the consumer has learned about the broker's own delivery timeout. Durations are in
// nanoseconds, and 0 means unknown. Any goroutine may read them.
type adaptiveTimeouts struct {
	// Written by Run's goroutine between sessions, or by onOverdue.
	maxAttempt      atomic.Int64 // limit for an attempt, where the broker allows less than the policy
	maxPrefetchWait atomic.Int64 // limit for the wait of a prefetched message
	ignoredOnce     atomic.Bool  // a timeout that contradicts longestSettled was ignored

	// Written by the driver's callbacks.
	longestSettled atomic.Int64              // the longest handler call whose message could still be settled
	overdueAt      atomic.Pointer[time.Time] // the last timeout that a session outlived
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
	if at := t.overdueAt.Load(); at != nil && time.Since(*at) < took {
		return // the broker ignores a late acknowledgement without an error
	}
	if int64(took) > t.longestSettled.Load() {
		t.longestSettled.Store(int64(took))
	}
}

// onOverdue is called when the broker has taken a message back, and the session goes on.
func (c *Consumer) onOverdue() {
	now := time.Now()
	c.timeouts.overdueAt.Store(&now)
	c.emit(Event{Kind: EventWarning, Text: "a message exceeded the broker's consumer timeout, and is delivered again"})
	c.adaptTimeouts()
}

// adaptTimeouts adapts the limits after the broker has taken back a message that this consumer kept for too long. The broker
// counts no failure for that, and would redeliver the message for ever.
//
// If nothing was prefetched, a handler ran for too long. The next one gets less time, so it fails before the
// broker acts and the backoff schedule applies. If messages were prefetched, they may have waited for too long.
// Then the consumer prefetches only while the wait is much shorter. Two cases change no limit. If the broker
// accepted no copies, a failed message waited longest. If no handler has run as long as earlier ones that were
// settled, the one at fault has just ended.
//
// The broker's time also runs while a message waits for the handlers of an earlier session, so that wait counts. If it
// alone has taken the message beyond the policy's time, the policy already fits the broker.
//
// A handler that has run no longer than one that was settled changes the limit only the second time. A driver can
// mistake a queue that was declared again for a timeout, and a limit learned from that would fail every message.
func (c *Consumer) adaptTimeouts() {
	if askCondition(c, func(m *condition.Machine, _ time.Time) bool { return m.BrokerTookBack() }) {
		return // the time went into an outage
	}
	own, slotWait := c.slots.longestElapsed()
	ran, waited := own+slotWait, c.prefetchWait()
	if most := c.cfg.Policy.Timeout * time.Duration(c.cfg.Policy.Tries); own < most && ran > most {
		return
	}
	if c.copies.takeLongestWait() > ran || ran < time.Duration(c.timeouts.longestSettled.Load())*3/4 {
		return
	}
	if c.copies.prefetchSize() > c.cfg.Concurrency && ran < 2*waited {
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
			"set the handler's timeout below the broker's consumer timeout, divided by the number of tries",
		ran.Round(time.Millisecond), limit.Round(time.Millisecond))})
}

// prefetchWait is how long the last message of a full prefetch waits for a handler.
func (c *Consumer) prefetchWait() time.Duration {
	if c.keys != nil { // all may have one key
		return c.slots.avgDuration() * time.Duration(c.cfg.Prefetch)
	}
	return c.slots.avgDuration() * time.Duration(c.cfg.Prefetch) / time.Duration(c.cfg.Concurrency)
}

// defaultMaxPrefetchWait is how long a prefetched message may wait for a handler: RabbitMQ takes it
// away after 30 minutes, running or not.
const defaultMaxPrefetchWait = 5 * time.Minute

// prefetchFitsTimeout reports whether a full prefetch would be handled in time.
func (c *Consumer) prefetchFitsTimeout() bool {
	return c.prefetchWait() < c.timeouts.prefetchWaitLimit()
}

// abandonHandler settles the message of a handler that does not return.
func (j *job) abandonHandler(took time.Duration) {
	j.took = took
	j.emit(EventSlowHandler, 0, errHandlerAbandoned)
	j.failLostHandler(errHandlerAbandoned)
}
