// Package slots limits how many handlers run at once, and for how long. Each call takes a [Slot] from the consumer's
// [Pool]. Start with Slot.
//
// An attempt is one delivery of a message, and can have several calls of the handler, which are its tries. A session is
// one subscription to the queue, and a reconnect begins a new one.
package slots

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// Slot is the permit to run one handler, and tracks that call's timeout. Job is the consumer's record of a delivery.
//
// A consumer keeps its slots across reconnects, so a handler that outlives its connection still counts against the
// concurrency. The handler's goroutine shares the slot with those that enforce timeouts and stops, under mu.
type Slot[Job any] struct {
	mu          sync.Mutex
	state       State
	began       time.Time     // when the last call began
	spent       time.Duration // from the start of the attempt until began: earlier tries, and the waits between them
	job         *Job
	call        Call
	avgDuration time.Duration // moving average of a call's duration

	// timer ends a call at its deadline. It is not reset for each call: when it fires, it is set for the call that runs then.
	timer    *time.Timer
	timerDue time.Time // zero while it is not set

	// ctx is the context of the call. Only a timeout or the end of its parent cancels it, not the handler's return. So
	// it is reused from message to message, which saves about as much time as the rest of a slot's work takes.
	ctx    context.Context
	cancel context.CancelCauseFunc

	memo handlercall.Memo // what the inbox and the producer remember during a call; ctx carries it, and Begin resets it
}

// Call describes the call in a slot, for those who ask the pool what is running.
type Call struct {
	Message     *broker.Message // only for the memo; others read the copies below, since the handler may change it
	MessageID   string
	Redelivered bool
	Key         string        // the ordering key, or else the id
	Try         int           // the number of this call within its attempt, from 1
	SlotWait    time.Duration // how long its message waited for a slot, because handlers of an earlier session still ran

	Timeout      time.Duration // the user's
	AttemptLimit time.Duration // for all tries of an attempt together, from the broker's own timeout; 0 is none
}

// State is the state of a handler call.
type State uint8

// The states.
const (
	Idle      State = iota
	Running         // within its time
	TimedOut        // its time is over, and its context has ended
	Abandoned       // it did not return: its message was settled without it, and its slot was replaced
)

// Context returns the context for the next call, which a timeout cancels. It derives from handlerCtx, the consumer's
// context for all calls. A tracer may wrap it before the handler gets it.
func (s *Slot[Job]) Context(handlerCtx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx == nil || s.ctx.Err() != nil {
		s.ctx, s.cancel = WithExpiry(handlercall.WithMemo(handlerCtx, &s.memo))
	}
	return s.ctx
}

// RetryContext returns the context for another try after ctx was cancelled. It keeps the values of ctx, such as a
// tracer's span, and ends with the slot's next context.
func (s *Slot[Job]) RetryContext(ctx, handlerCtx context.Context) context.Context {
	next := s.Context(handlerCtx) // a new one, which the next timeout cancels
	ctx, end := WithExpiry(context.WithoutCancel(ctx))
	context.AfterFunc(next, func() { end(context.Cause(next)) })
	return ctx
}

// Begin records that the handler is about to be called for j, and returns when its time is over.
func (s *Slot[Job]) Begin(j *Job, call Call) (deadline time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if call.Try > 1 {
		s.spent += now.Sub(s.began) // the previous try, and the wait after it
	} else {
		s.spent = 0
	}
	s.state = Running
	s.began = now
	s.job = j
	s.call = call
	s.memo.Begin(call.Message)
	deadline = now.Add(s.timeout().limit)
	if s.timerDue.IsZero() || deadline.Before(s.timerDue) {
		s.setTimer(deadline)
	}
	return deadline
}

// timeout returns the time that the call may take, as the error for exceeding it. The lock is held.
func (s *Slot[Job]) timeout() timeoutError {
	if left := s.call.AttemptLimit - s.spent; s.call.AttemptLimit > 0 && left < s.call.Timeout {
		return timeoutError{limit: max(left, 0), lowered: true}
	}
	return timeoutError{limit: s.call.Timeout}
}

// setTimer needs the lock.
func (s *Slot[Job]) setTimer(due time.Time) {
	s.timerDue = due
	if s.timer == nil {
		s.timer = time.AfterFunc(time.Until(due), s.onTimer)
	} else {
		s.timer.Reset(time.Until(due))
	}
}

func (s *Slot[Job]) onTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timerDue = time.Time{}
	s.expireIfDue(time.Now())
	if s.state == Running {
		s.setTimer(s.began.Add(s.timeout().limit))
	}
}

// expireIfDue ends the context of a call whose time is over. The lock is held.
func (s *Slot[Job]) expireIfDue(now time.Time) {
	if timeout := s.timeout(); s.state == Running && now.Sub(s.began) >= timeout.limit {
		s.state = TimedOut
		s.cancel(timeout)
	}
}

// StopTimer releases the timer of a slot that is no longer needed.
func (s *Slot[Job]) StopTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
		s.timerDue = time.Time{}
	}
}

// Began returns the start of the last call.
func (s *Slot[Job]) Began() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.began
}

// End records that the handler has returned. It returns the state and duration of the call.
func (s *Slot[Job]) End() (state State, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	took = time.Since(s.began)
	s.expireIfDue(s.began.Add(took)) // a client that has copied the deadline may notice it before the timer does
	state = s.state
	if state == Abandoned { // the pool no longer uses this slot
		return state, took
	}
	s.avgDuration += (took - s.avgDuration) / 8 // the new call has a weight of one eighth
	s.state = Idle
	s.job = nil
	return state, took
}

// Abandon gives up on a call that has not ended, and returns its job. Without such a call, it returns nil.
func (s *Slot[Job]) Abandon() *Job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != Running && s.state != TimedOut {
		return nil
	}
	s.state = Abandoned
	return s.job
}

// CheckTimeout applies the newest attemptLimit to the running call, which may end it before its deadline.
//
// If the handler has still not returned AbandonAfter after its time, CheckTimeout abandons the call and returns its job,
// which the caller must then settle. Otherwise it returns nil.
func (s *Slot[Job]) CheckTimeout(now time.Time, attemptLimit time.Duration) *Job {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.call.AttemptLimit = attemptLimit
	if s.state == TimedOut && now.Sub(s.began) >= s.timeout().limit+AbandonAfter {
		s.state = Abandoned
		return s.job
	}
	s.expireIfDue(now)
	return nil
}

// elapsed is how long the handler has run in all tries of this attempt, and how long its message has waited for the
// handlers of an earlier session. Both are 0 if no handler runs.
func (s *Slot[Job]) elapsed(now time.Time) (ran, slotWait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == Idle || s.state == Abandoned { // an abandoned handler may run, but its message is settled
		return 0, 0
	}
	return s.spent + now.Sub(s.began), s.call.SlotWait
}

// AttemptExceeds reports whether the attempt has taken attemptLimit or longer, unless that is 0.
func (s *Slot[Job]) AttemptExceeds(attemptLimit time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return attemptLimit > 0 && s.spent+time.Since(s.began) >= attemptLimit
}

// AbandonAfter is how long a handler gets to return after its context has ended. A longer time would delay the
// message's retry, and a shorter one would leave handlers behind that are only cleaning up.
const AbandonAfter = 2 * time.Second
