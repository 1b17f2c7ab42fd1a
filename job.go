package holdfast

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// job is one delivery, from its receipt until it is settled.
//
// It has no lock, because one goroutine owns it at a time: the dispatcher, then the handler's goroutine, then the
// driver's callback, which may pass it on to retry the settlement. If the handler does not return, enforceTimeouts or
// forceStop takes the job over through its handlerSlot.
type job struct {
	// Set on receipt, and read-only afterwards.
	session     *consumerSession
	delivery    broker.Delivery
	driverFacts broker.Facts
	key         string // see [condition.Call]

	// Updated by the current owner.
	input        decisionInput
	decision     decision
	cause        error
	verdict      verdictKind // of cause
	metOutage    bool
	retryAfter   time.Duration // the delay from RetryAfter, or what is left of it
	reply        *Reply
	took         time.Duration // duration of the last handler call
	span         Span          // nil if the attempt is not traced
	settleStart  time.Time     // when the settlement went to the driver
	copyStart    time.Time     // when it began to wait for its copy, or zero
	captureID    string
	refusals     int // how often the broker has refused the settlement
	brakeProbe   bool
	brakeCounted bool // the brake counts a job only once

	shared         *batching.SharedError // set if the last call failed in a batch with others
	alone          bool                  // further calls get a batch of their own
	waitsForOutage bool                  // it counts in Health.Holding

	// Set by the dispatcher before the handler starts.
	buffered    bool          // it arrived before the flow last changed
	keepPending bool          // do not requeue it for its crashes: see [crashTracker.requeueCrashed]
	slotWait    time.Duration // how long it waited for the handlers of an earlier session
	wake        func()        // unblocks the dispatcher; nil unless that waits for the handler on another goroutine
}

// newJob counts a delivery as received, and gathers the facts for deciding its fate.
func (s *consumerSession) newJob(delivery broker.Delivery) *job {
	s.consumer.counts.addReceived()
	j := &job{session: s, delivery: delivery, driverFacts: delivery.Facts()}
	m := delivery.Message()
	m.OrderingKey = ByOrderingKey(m)
	j.key = cmp.Or(m.OrderingKey, m.ID)
	if j.key == "" && j.driverFacts.Capture != nil {
		j.key = j.driverFacts.Capture.ID
	}
	// A message with our failure headers was delivered before, whatever the broker says.
	m.Redelivered = m.Redelivered || j.driverFacts.Redelivered || j.driverFacts.Crashes > 0 || j.driverFacts.Capture != nil
	if err := j.driverFacts.CaptureErr; err != nil {
		s.consumer.emitBadCapture(m, err)
	}
	j.input = newDecisionInput(m, j.driverFacts, s.caps)
	j.input.canKeep = s.mayRetryUncopied(j.driverFacts)
	j.retryAfter = j.input.remainingDelay
	return j
}

// run calls the handler until there is a fate, and settles.
func (j *job) run(slot *handlerSlot) {
	if !j.awaitRate() {
		j.session.consumer.releaseSlot(j, slot)
		return
	}
	s, returned := j.session, false
	defer func() {
		if !returned {
			j.handleGoexit(slot)
		}
	}()
	ctx := j.startSpan(slot.context(s.consumer.handlerCtx))
	for j.input.try = 1; ; j.input.try++ {
		timedOut, abandoned := j.try(ctx, slot)
		if abandoned {
			returned = true
			return // its message is already settled, and its slot was replaced
		}
		j.input.outOfTime = j.cause != nil && slot.attemptExceeds(s.consumer.timeouts.attemptLimit())
		j.decision = j.decide(timedOut)
		if !j.decision.run {
			break
		}
		wait := j.decision.wait + rand.N(100*time.Millisecond)
		j.emit(EventTryFailed, wait, j.cause)
		if !s.sleepBetweenTries(wait) || !s.awaitRateBetweenTries() {
			j.input.stopping = true
			j.decision = decide(s.policy, j.input, handlerResult{})
			break
		}
		if j.lostPartition() {
			returned = true
			j.endOutageWait()
			j.abandon(j.cause)
			s.consumer.releaseSlot(j, slot)
			return
		}
		if timedOut {
			ctx = slot.retryContext(ctx, s.consumer.handlerCtx)
		}
	}
	returned = true
	if j.mustPauseBeforeSettle() {
		s.pauseFlow()
	}
	j.settle()
	s.consumer.releaseSlot(j, slot)
}

// try calls the handler once. abandoned means that it overran its timeout so far that its message was settled
// without it.
func (j *job) try(ctx context.Context, slot *handlerSlot) (timedOut, abandoned bool) {
	m := j.delivery.Message()
	m.Try = j.input.try
	if j.alone {
		ctx = batching.Alone(ctx)
	}
	if j.brakeProbe {
		ctx = handlercall.AsBrakeProbe(ctx)
	}
	if j.isNearCrashLimit() {
		ctx = handlercall.AsNearCrashLimit(ctx)
	}
	slot.begin(j)
	reply, err := callHandler(ctx, j.session.consumer.handler, m)
	state, took := slot.end()
	if state == callAbandoned {
		return false, true
	}
	j.reply = reply
	j.took = took
	j.setCause(err)
	return state == callTimedOut && j.session.consumer.handlerCtx.Err() == nil, false
}

func (j *job) isNearCrashLimit() bool {
	crashes := j.driverFacts.Crashes
	if j.input.brokerCounts {
		crashes = max(crashes, j.input.unsettled(j.session.policy))
	}
	return crashes > 0 && crashes+provenCrashes >= j.session.policy.Crashes
}

// callHandler invokes the handler. A panic is an error.
func callHandler(ctx context.Context, handle replyHandler, m *Message) (reply *Reply, err error) {
	defer func() {
		if v := recover(); v != nil {
			reply = nil
			err = &PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return handle(ctx, m)
}

// decide decides what becomes of a message whose handler has returned.
func (j *job) decide(timedOut bool) decision {
	s := j.session
	if j.cause == nil {
		j.recordCall(condition.Succeeded)
		return decide(s.policy, j.input, handlerResult{kind: kindDone})
	}
	if j.cause == handlercall.ErrNotStarted { //nolint:errorlint // the methods of a handler's error may panic
		j.cause = nil
		j.input.stopping = true
		return decideRequeue(j.input)
	}
	j.input.stopping = s.consumer.handlerCtx.Err() != nil
	r := j.askHealth(j.classify(j.cause, timedOut))
	if r.kind == kindAwait && j.outlastsOutage(r.ready) {
		return decision{run: true}
	}
	if r.kind == kindAwait && !j.input.stopping && !s.consumer.confirmOutage(j.redactError(j.cause), r.ready) {
		r = j.classify(r.failure, timedOut)
		r.dependencyUp = true
	}
	j.recordFailure(r, timedOut)
	if j.keepsPlaceInPartition(r) {
		j.input.stopping = true
	}
	switch {
	case !j.waitsThroughFailover(r):
	case s.consumer.halted():
		j.input.stopping = true // it waits in its queue instead
	default:
		j.beginOutageWait()
		return decision{run: true, wait: wait.Backoff(j.input.try-1, initialBackoff, outageProbeWait)}
	}
	return j.decideFailure(r)
}

// decideFailure asks [decide], with what only the running consumer knows.
func (j *job) decideFailure(r handlerResult) decision {
	s := j.session
	if r.kind == kindAwait && j.input.lap > 0 && s.consumer.startedInOutage() {
		j.input.lapJustSpent = true
	}
	j.input.request = s.consumer.cfg.Answer != nil
	r.turn = j.bookTurn(r)
	if r.holds(s.policy, j.input) {
		r.kind = kindHold
	}
	j.retryAfter = max(r.after, r.turn)
	j.verdict = r.kind
	j.metOutage = r.isOutage()
	input := j.input
	if r.kind == kindHold && r.turn == 0 && j.isEarlyRun() {
		input.lap-- // it is still in the last lap
	}
	d := decide(s.policy, input, r)
	if j.mustRunAlone(r, d) {
		j.alone = true
		return decision{run: true}
	}
	return d
}

// classify reads the verdict of a failure. A handler that timed out is not classified: its error comes from our
// deadline, not from a dependency.
func (j *job) classify(err error, timedOut bool) handlerResult {
	c := j.session.consumer
	classify := c.cfg.Policy.Classify
	if timedOut {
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
	r.busy = isBusy(err)
	r.hint = hintFor(r, err)
	reason, ok := errors.AsType[interface {
		error
		HoldfastReason() string
	}](err)
	r.malformed = ok && reason.HoldfastReason() == string(ReasonMalformed)
	return r
}

// hintFor leaves out the hints of a hold that another verdict has overridden.
func hintFor(r handlerResult, err error) handlercall.Hint {
	hint := handlercall.HintOf(err)
	ofHold := hint == handlercall.Outage || hint == handlercall.OneMessage
	if ofHold && (r.kind != kindHold || r.busy) || r.kind == kindAwait {
		return handlercall.NoHint
	}
	return hint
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
func (j *job) handleGoexit(slot *handlerSlot) {
	if state, _ := slot.end(); state == callAbandoned {
		return
	}
	j.session.consumer.slots.free <- slot
	j.failLostHandler(errGoexit)
}

var errHandlerAbandoned = errors.New("the handler did not return in time; it was left behind, and may still be running")

// failLostHandler fails an attempt whose handler will not return. Where the handler had the dispatcher's goroutine, a new session
// gets a new one.
func (j *job) failLostHandler(err error) {
	s := j.session
	j.cause = err
	j.recordFailure(handlerResult{kind: kindRetry}, errors.Is(err, errHandlerAbandoned))
	j.input.try = s.policy.Tries
	j.decision = decide(s.policy, j.input, handlerResult{kind: kindRetry})
	awaited := j.wake != nil
	onDispatcher := cap(s.consumer.slots.free) == 1 && !awaited
	if s.singleActive.pauseHandsOver() && (onDispatcher || awaited && s.singleActive.handOverDue(s.stopCtx)) {
		s.pauseFlow()
	}
	j.settle()
	s.consumer.releaseKey(j)
	if awaited {
		j.wake()
	} else if onDispatcher {
		s.consumer.dispatcherLost.Store(true)
		s.fail(err)
	}
}
