package holdfast

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// job is one delivery on its way: received, run, settled.
type job struct {
	session      *consumerSession
	delivery     broker.Delivery
	driverFacts  broker.Facts
	input        decisionInput
	decision     decision
	cause        error
	retryAfter   time.Duration // the delay from RetryAfter, or what is left of it
	reply        *Reply
	slotWait     time.Duration // how long it waited for the handlers of an earlier session
	took         time.Duration
	refusals     int
	brakeCounted bool // the brake has counted it
	keepPending  bool // it is not sent back for its charges: see [suspicion.thin]

	settleStart time.Time // when the fate went to the driver
	copyStart   time.Time // when it began to wait for its copy, or zero
	captureID   string
	span        Span // nil if the attempt is not traced

	wake func() // lets the dispatcher go on; nil unless it waits for the handler on another goroutine
}

func (s *consumerSession) newJob(got broker.Delivery) *job {
	s.consumer.counts.addReceived()
	j := &job{session: s, delivery: got, driverFacts: got.Facts()}
	m := got.Message()
	// A message with our capture was delivered before, whatever the broker says.
	m.Redelivered = m.Redelivered || j.driverFacts.Redelivered || j.driverFacts.Crashes > 0 || j.driverFacts.Capture != nil
	if err := j.driverFacts.CaptureErr; err != nil {
		s.consumer.emitBadCapture(m, err)
	}
	j.input = newDecisionInput(m, j.driverFacts, s.caps)
	j.retryAfter = j.input.remainingDelay
	return j
}

// run calls the handler until there is a fate, and settles.
func (j *job) run(place *handlerSlot) {
	s, returned := j.session, false
	defer func() {
		if !returned {
			j.handleGoexit(place)
		}
	}()
	ctx := j.startSpan(place.context(s.consumer.handlerCtx))
	for j.input.try = 1; ; j.input.try++ {
		late, left := j.try(ctx, place)
		if left {
			returned = true
			return // its message is already settled, and its slot was replaced
		}
		j.input.outOfTime = j.cause != nil && place.attemptExceeds(s.consumer.timeouts.attemptLimit())
		if j.decision = j.decide(late); !j.decision.run {
			break
		}
		wait := j.decision.wait + rand.N(100*time.Millisecond)
		j.emit(EventTryFailed, wait, j.cause)
		if !s.sleepBetweenTries(wait) {
			j.input.stopping = true
			j.decision = decide(s.policy, j.input, handlerResult{})
			break
		}
		if late {
			ctx = place.retryContext(ctx, s.consumer.handlerCtx)
		}
	}
	returned = true
	if j.mustPauseBeforeSettle() {
		s.pauseFlow()
	}
	j.settle()
	s.consumer.slots.free <- place
}

// try calls the handler once. late means that it timed out. left means that it overran so far that its message was
// settled without it.
func (j *job) try(ctx context.Context, place *handlerSlot) (late, left bool) {
	m := j.delivery.Message()
	m.Try = j.input.try
	place.begin(j)
	reply, err := callHandler(ctx, j.session.consumer.handler, m)
	state, took := place.end()
	if state == callAbandoned {
		return false, true
	}
	j.reply, j.cause, j.took = reply, err, took
	return state == callTimedOut && j.session.consumer.handlerCtx.Err() == nil, false
}

// callHandler invokes the handler. A panic is an error.
func callHandler(ctx context.Context, handle replyHandler, m *Message) (reply *Reply, err error) {
	defer func() {
		if v := recover(); v != nil {
			reply, err = nil, &PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return handle(ctx, m)
}

// decide decides what becomes of a message whose handler has returned.
func (j *job) decide(late bool) decision {
	s := j.session
	if j.cause == nil {
		return decide(s.policy, j.input, handlerResult{kind: kindDone})
	}
	j.input.stopping = s.consumer.handlerCtx.Err() != nil
	r := j.classify(j.cause, late)
	if r.kind == kindAwait && !j.input.stopping && !s.consumer.confirmOutage(j.redactError(j.cause), r.ready) {
		r = j.classify(r.failure, late)
		r.dependencyUp = true
	}
	j.retryAfter = r.after
	return decide(s.policy, j.input, r)
}

// classify reads the verdict of a failure. A handler that was late is not classified: its error comes from our deadline,
// not from a dependency.
func (j *job) classify(err error, late bool) handlerResult {
	c := j.session.consumer
	classify := c.cfg.Policy.Classify
	if late {
		classify = nil
	}
	r := classifyError(err, classify)
	if r.kind == kindPark && c.cfg.Answer != nil {
		c.emit(Event{Kind: EventParkIgnored, Err: j.redactError(err), Text: "a request cannot be parked by its handler, since a caller waits: this counts as a retry"})
		r.kind = kindRetry
	}
	return r
}

// classifyError reads an error and what classify makes of it. An error's methods must not break the failure path, so a panic
// counts as a retry.
func classifyError(err error, classify func(error) error) (r handlerResult) {
	defer func() {
		if recover() != nil {
			r = handlerResult{kind: kindRetry}
		}
	}()
	r.kind, r.after = verdictOf(err)
	if r.kind == kindNone && classify != nil {
		if classified := classify(err); classified != nil {
			err = classified
			r.kind, r.after = verdictOf(err)
		}
	}
	if r.kind == kindAwait {
		r.ready, r.failure = unwrapAwait(err)
	}
	reason, ok := errors.AsType[interface {
		error
		HoldfastReason() string
	}](err)
	r.malformed = ok && reason.HoldfastReason() == string(ReasonMalformed)
	return r
}

// sleepBetweenTries races the shutdown and the end of the session: in both
// cases the delivery goes back with nothing spent.
func (s *consumerSession) sleepBetweenTries(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-s.stopCtx.Done():
		return false
	case <-s.driver.Done():
		return false
	}
}

// mustPauseBeforeSettle reports whether the flow must have stopped before this message is settled. A short grace
// period can end before the stop has paused the session, and a released message would then come here again.
func (j *job) mustPauseBeforeSettle() bool {
	s := j.session
	if s.singleActive.pauseHandsOver() {
		return s.singleActive.handOverDue(s.stopCtx) && s.consumer.slots.busy() == 1
	}
	return j.input.stopping && s.stopCtx.Err() != nil
}

var errGoexit = errors.New("the handler ended its goroutine instead of returning (runtime.Goexit, as a test's FailNow does)")

// handleGoexit settles a delivery whose handler ended its goroutine, which is ours too.
func (j *job) handleGoexit(place *handlerSlot) {
	if state, _ := place.end(); state == callAbandoned {
		return
	}
	j.session.consumer.slots.free <- place
	j.failLostHandler(errGoexit)
}

var errHandlerAbandoned = errors.New("the handler did not return in time; it was left behind, and may still be running")

// abandonHandler settles the message of a handler that does not return.
func (j *job) abandonHandler(took time.Duration) {
	j.took = took
	j.emit(EventSlowHandler, 0, errHandlerAbandoned)
	j.failLostHandler(errHandlerAbandoned)
}

// failLostHandler fails an attempt whose handler will not return. Where the handler had the dispatcher's goroutine, a new session
// gets a new one.
func (j *job) failLostHandler(err error) {
	s := j.session
	j.cause, j.input.try = err, s.policy.Tries
	j.decision = decide(s.policy, j.input, handlerResult{kind: kindRetry})
	awaited := j.wake != nil
	inPlace := cap(s.consumer.slots.free) == 1 && !awaited
	if s.singleActive.pauseHandsOver() && (inPlace || awaited && s.singleActive.handOverDue(s.stopCtx)) {
		s.pauseFlow()
	}
	j.settle()
	if awaited {
		j.wake()
	} else if inPlace {
		s.consumer.dispatcherLost.Store(true)
		s.fail(err)
	}
}
