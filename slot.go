package holdfast

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/memo"
)

// A handlerSlot is a place for one running handler. There are Concurrency of them, over
// all sessions: a handler that outlives its session still counts.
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

	memo memo.Memo // in ctx; empty when a call begins
}

// callState is the state of a handler call.
type callState uint8

const (
	callNone      callState = iota
	callRunning             // within its time
	callTimedOut            // its time is over, and its context has ended
	callAbandoned           // it did not return: its message was settled without it, and another has its slot
)

// context returns the handler's context, or its parent if there is a tracer. work is the context of all handlers.
func (s *handlerSlot) context(work context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx == nil || s.ctx.Err() != nil {
		s.ctx, s.cancel = context.WithCancelCause(memo.With(work, &s.memo))
	}
	return s.ctx
}

// retryContext returns the context for another try after ctx was cancelled. It keeps the tracer's values from ctx, and ends with
// the slot's next context.
func (s *handlerSlot) retryContext(ctx, work context.Context) context.Context {
	next := s.context(work)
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
	s.state, s.began, s.job = callRunning, now, j
	s.memo.Clear()
}

// end records that the handler has returned. It returns the state and duration of the call.
func (s *handlerSlot) end() (state callState, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state, took = s.state, time.Since(s.began)
	if state == callAbandoned {
		return state, took
	}
	s.avgDuration += (took - s.avgDuration) / 8
	s.state, s.job = callNone, nil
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

// checkTimeout ends the context of a call that takes longer than limit, or whose attempt takes longer than
// whole, unless that is 0. When the handler does not return then, check gives up on it and returns its job.
func (s *handlerSlot) checkTimeout(now time.Time, limit, whole time.Duration) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if whole > 0 {
		limit = min(limit, max(whole-s.spent, 0))
	}
	took := now.Sub(s.began)
	switch {
	case s.state == callRunning && took >= limit:
		s.state = callTimedOut
		s.cancel(fmt.Errorf("holdfast: the handler took longer than Policy.Timeout (%v)", limit))
	case s.state == callTimedOut && took >= limit+abandonAfter:
		s.state = callAbandoned
		return s.job
	}
	return nil
}

// elapsed is how long the handler has run in all tries of this attempt, and how long its message has waited for the
// handlers of an earlier session. Both are 0 if no handler runs.
func (s *handlerSlot) elapsed(now time.Time) (ran, behind time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == callNone || s.state == callAbandoned {
		return 0, 0
	}
	return s.spent + now.Sub(s.began), s.job.slotWait
}

// attemptExceeds reports whether the attempt has taken whole or longer, unless that is 0.
func (s *handlerSlot) attemptExceeds(whole time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return whole > 0 && s.spent+time.Since(s.began) >= whole
}

// abandonAfter is how long a handler gets to return after its context has ended.
const abandonAfter = 2 * time.Second

// slotPool are the slots of one consumer.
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
	for _, one := range s.list() {
		one.mu.Lock()
		if one.state != callNone {
			n++
		}
		one.mu.Unlock()
	}
	return n
}

// longestElapsed is [slot.running] for the message that has been here longest.
func (s *slotPool) longestElapsed() (ran, behind time.Duration) {
	now := time.Now()
	for _, one := range s.list() {
		if r, b := one.elapsed(now); r+b > ran+behind {
			ran, behind = r, b
		}
	}
	return ran, behind
}

// countRunningFor counts the handlers that have run for at least d.
func (s *slotPool) countRunningFor(d time.Duration) (n int) {
	now := time.Now()
	for _, one := range s.list() {
		if ran, _ := one.elapsed(now); ran >= d {
			n++
		}
	}
	return n
}

// avgDuration is the average duration of a call.
func (s *slotPool) avgDuration() (usual time.Duration) {
	list := s.list()
	for _, one := range list {
		one.mu.Lock()
		usual += one.avgDuration
		one.mu.Unlock()
	}
	return usual / time.Duration(len(list))
}

func (s *slotPool) list() []*handlerSlot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]*handlerSlot(nil), s.all...)
}

// replace gives the place of a handler that does not return to a new slot.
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
