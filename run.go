package holdfast

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// job is one delivery on its way: received, run, settled.
type job struct {
	stint    *stint
	d        broker.Delivery
	known    broker.Facts
	facts    facts
	decision decision
	cause    error
	after    time.Duration // the delay from RetryAfter, or what is left of it
	reply    *Reply
	behind   time.Duration // how long it waited for the handlers of an earlier session
	took     time.Duration
	refusals int
	ruled    bool // the brake has counted it
	stays    bool // it is not sent back for its charges: see [suspicion.thin]

	settling  time.Time // when the fate went to the driver
	copying   time.Time // when it began to wait for its copy, or zero
	captureID string
	span      Span // nil if the attempt is not traced

	wake func() // lets the dispatcher go on; nil unless it waits for the handler on another goroutine
}

// run calls the handler until there is a fate, and settles.
func (j *job) run(place *slot) {
	s, returned := j.stint, false
	defer func() {
		if !returned {
			j.exited(place)
		}
	}()
	ctx := j.trace(place.context(s.consumer.work))
	for j.facts.try = 1; ; j.facts.try++ {
		late, left := j.try(ctx, place)
		if left {
			returned = true
			return // its message is already settled, and its slot was replaced
		}
		j.facts.overtime = j.cause != nil && place.outlasts(s.consumer.timeouts.attemptLimit())
		if j.decision = j.judge(late); !j.decision.run {
			break
		}
		wait := j.decision.wait + rand.N(100*time.Millisecond)
		j.tell(EventTryFailed, wait, j.cause)
		if !s.sleepBetweenTries(wait) {
			j.facts.stopping = true
			j.decision = decide(s.policy, j.facts, ruling{})
			break
		}
		if late {
			ctx = place.again(ctx, s.consumer.work)
		}
	}
	returned = true
	if j.pausesFirst() {
		s.handOver()
	}
	j.settle()
	s.consumer.slots.free <- place
}

// pausesFirst reports whether the flow must have stopped before this message is settled. A short grace
// period can end before the stop has paused the session, and a released message would then come here again.
func (j *job) pausesFirst() bool {
	s := j.stint
	if s.singleActive.pauseHandsOver() {
		return s.singleActive.handOverDue(s.stopping) && s.consumer.slots.busy() == 1
	}
	return j.facts.stopping && s.stopping.Err() != nil
}

// try calls the handler once. late means that it timed out. left means that it overran so far that its message was
// settled without it.
func (j *job) try(ctx context.Context, place *slot) (late, left bool) {
	m := j.d.Message()
	m.Try = j.facts.try
	place.begin(j)
	reply, err := call(ctx, j.stint.consumer.handle, m)
	state, took := place.end()
	if state == callLeft {
		return false, true
	}
	j.reply, j.cause, j.took = reply, err, took
	return state == callLate && j.stint.consumer.work.Err() == nil, false
}

// call invokes the handler. A panic is an error.
func call(ctx context.Context, handle answer, m *Message) (reply *Reply, err error) {
	defer func() {
		if v := recover(); v != nil {
			reply, err = nil, &PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return handle(ctx, m)
}

// judge decides what becomes of a message whose handler has returned.
func (j *job) judge(late bool) decision {
	s := j.stint
	if j.cause == nil {
		return decide(s.policy, j.facts, ruling{kind: kindDone})
	}
	j.facts.stopping = s.consumer.work.Err() != nil
	r := j.ruling(j.cause, late)
	if r.kind == kindAwait && !j.facts.stopping && !s.consumer.away(j.shown(j.cause), r.ready) {
		r = j.ruling(r.failure, late)
		r.again = true
	}
	j.after = r.after
	return decide(s.policy, j.facts, r)
}

// ruling reads the verdict of a failure. A handler that was late is not classified: its error comes from our deadline,
// not from a dependency.
func (j *job) ruling(err error, late bool) ruling {
	c := j.stint.consumer
	classify := c.cfg.Policy.Classify
	if late {
		classify = nil
	}
	r := rulingOf(err, classify)
	if r.kind == kindPark && c.cfg.Answer != nil {
		c.event(Event{Kind: EventParkIgnored, Err: j.shown(err), Text: "a request cannot be parked by its handler, since a caller waits: this counts as a retry"})
		r.kind = kindRetry
	}
	return r
}

// rulingOf reads an error and what classify makes of it. An error's methods must not break the failure path, so a panic
// counts as a retry.
func rulingOf(err error, classify func(error) error) (r ruling) {
	defer func() {
		if recover() != nil {
			r = ruling{kind: kindRetry}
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
		r.ready, r.failure = awaited(err)
	}
	reason, ok := errors.AsType[interface {
		error
		HoldfastReason() string
	}](err)
	r.malformed = ok && reason.HoldfastReason() == string(ReasonMalformed)
	return r
}

var errGoexit = errors.New("the handler ended its goroutine instead of returning (runtime.Goexit, as a test's FailNow does)")

// exited settles a delivery whose handler ended its goroutine, which is ours too.
func (j *job) exited(place *slot) {
	if state, _ := place.end(); state == callLeft {
		return
	}
	j.stint.consumer.slots.free <- place
	j.lost(errGoexit)
}

var errLeft = errors.New("the handler did not return in time; it was left behind, and may still be running")

// leave settles the message of a handler that does not return.
func (j *job) leave(took time.Duration) {
	j.took = took
	j.tell(EventSlowHandler, 0, errLeft)
	j.lost(errLeft)
}

// lost fails an attempt whose handler will not return. Where the handler had the dispatcher's goroutine, a new session
// gets a new one.
func (j *job) lost(err error) {
	s := j.stint
	j.cause, j.facts.try = err, s.policy.Tries
	j.decision = decide(s.policy, j.facts, ruling{kind: kindRetry})
	awaited := j.wake != nil
	inPlace := cap(s.consumer.slots.free) == 1 && !awaited
	if s.singleActive.pauseHandsOver() && (inPlace || awaited && s.singleActive.handOverDue(s.stopping)) {
		s.handOver()
	}
	j.settle()
	if awaited {
		j.wake()
	} else if inPlace {
		s.consumer.hijacked.Store(true)
		s.end(err)
	}
}

// describe returns the text of an error and of what it wraps. An error whose methods panic (such as a typed nil pointer)
// still gets a text.
func describe(err error) (text, cause string) {
	defer func() {
		if v := recover(); v != nil {
			text, cause = fmt.Sprintf("an error of type %T that cannot be printed", err), ""
		}
	}()
	return err.Error(), causeText(err)
}
