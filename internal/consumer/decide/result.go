package decide

// This file turns a handler's error into a Result. An error can carry a verdict, which says what should become of the
// message: holdfast.Retry, Discard, Park, Hold, and so on.
//
// The service is the code behind the handler. Holdfast's own handlers, such as the sidecar that calls a service over
// HTTP, can add a hint about the cause to a verdict. An attempt is one delivery, and may call the handler several
// times.

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// Cause is why a call of the handler has ended. The set is closed.
type Cause uint8

// The causes.
const (
	Failed     Cause = iota // Retry, RetryAfter, or an error without a verdict
	Done                    // no error
	NotStarted              // the service did not get the message, because the consumer stops or its calls hang
	Unwanted                // Discard
	Rejected                // Park
	Malformed               // Park, for a body that cannot be read
	HalfDone                // Park, by the consumer: the inbox has skipped a retry because of a failed call's record
	NoAnswer                // the sidecar's service did not answer in time
	CutOff                  // an unexpected EOF, from a lost connection or a truncated body: another call tells which
	Crashed                 // holdfast.Suspect: the message may have crashed the service
	Busy                    // holdfast.Busy: the service refuses the call for now
	Held                    // Hold
	HeldForOne              // Hold, but in a batch one message may be the cause, so the others need not be held
	Outage                  // Hold, because a dependency of all messages seems to be down; it has no health check
	Awaited                 // Await: a dependency seems to be down, and its health check (Result.Ready) can tell
)

// ProbeAnswer is what the health check (Result.Ready) of an [Awaited] result has said.
type ProbeAnswer uint8

// The answers.
const (
	NotProbed ProbeAnswer = iota
	DependencyDown
	DependencyUp // so Result.Failure counts instead; the outage may just have ended, so the attempt gets extra calls
)

// BatchRole says how a message has failed in a batch with others.
type BatchRole uint8

// The roles.
const (
	NotInBatch    BatchRole = iota
	FailedWithAll           // the whole batch may have failed
	SingledOut              // the handler is known not to have failed the whole batch
)

// Result is a classified call of the handler.
type Result struct {
	Cause   Cause
	After   time.Duration     // the least wait that the handler asks for
	Service condition.Outcome // what the call says about the service
	Batch   BatchRole

	// Unexplained is set for a Busy that names no wait, and has no hint such as a rate limit. The service may then be
	// broken rather than busy.
	Unexplained bool

	// MayBeMisrouted is set for a Rejected or Malformed that a wrong URL would give to every message, such as a 404.
	MayBeMisrouted bool

	// OtherPlace is set for a HeldForOne that the inbox keeps, because its id has come from another queue or type.
	OtherPlace bool

	// Hung is set for a NoAnswer whose call still runs in the service. The consumer then runs the service's health
	// check. If that fails, it sets Probe to DependencyDown, and LastHealthy to when this process began the last check
	// that passed. That shows whether the service was well between two hangs of a message.
	Hung        bool
	LastHealthy time.Time

	Ready   func(context.Context) error // of Awaited: the health check
	Failure error                       // of Awaited: what counts if the dependency is up
	Probe   ProbeAnswer
}

// The kinds of verdict. They are strings, found through interfaces, because one build may have two copies of this
// module, which must understand each other's errors.
const (
	VerdictRetry   = "retry"
	VerdictHold    = "hold"
	VerdictPark    = "park"
	VerdictDiscard = "discard"
	VerdictAwait   = "await"
	VerdictSuspect = "suspect"
)

// MaxWait is the longest wait that a retry can ask for, and that one copy of a message can record.
const MaxWait = 24 * time.Hour

// verdictCauses has the cause for each kind of verdict, before refine narrows it.
var verdictCauses = map[string]Cause{
	VerdictRetry: Failed, VerdictHold: Held, VerdictPark: Rejected,
	VerdictDiscard: Unwanted, VerdictAwait: Awaited, VerdictSuspect: Crashed,
}

// verdictError is an error with a verdict. after is the wait that it asks for, or 0.
type verdictError interface {
	error
	HoldfastVerdict() (kind string, after time.Duration)
}

// awaitError is the verdict Await, which has the health check of a dependency.
type awaitError interface {
	error
	HoldfastAwait() func(context.Context) error
}

// reasonError is a verdict Park that names its [broker.Reason].
type reasonError interface {
	error
	HoldfastReason() string
}

// Classify reads a handler's error. addVerdict is the user's classifier for errors without a verdict, or nil. It is not
// called if timedOut, because the error then comes from the consumer's own deadline. An error's methods must not break
// the failure path, so a panic in them counts as [Failed].
func Classify(err error, addVerdict func(error) error, timedOut bool) (r Result) {
	if err == nil {
		return Result{Cause: Done, Service: condition.Succeeded}
	}
	if err == handlercall.ErrNotStarted { //nolint:errorlint // the methods of a handler's error may panic
		return Result{Cause: NotStarted}
	}
	defer func() {
		if recover() != nil {
			r = Result{Cause: Failed}
			r.Service = r.outcome(handlercall.NoHint, timedOut)
		}
	}()
	if addVerdict != nil && !timedOut && !HasVerdict(err) {
		if classified := addVerdict(err); classified != nil {
			err = classified
		}
	}
	r, _ = readVerdict(err)
	hint := handlercall.HintOf(err)
	r.refine(err, hint)
	r.MayBeMisrouted = r.IsPark() && hint == handlercall.WrongRoute
	r.Service = r.outcome(hint, timedOut)
	return r
}

// HasVerdict reports whether the outermost verdict in err is of a kind that this version knows. It is false if a method
// of err panics.
func HasVerdict(err error) (found bool) {
	defer func() { _ = recover() }()
	_, found = readVerdict(err)
	return found
}

func readVerdict(err error) (r Result, found bool) {
	verdict, found := errors.AsType[verdictError](err)
	if !found {
		return r, false
	}
	kind, after := verdict.HoldfastVerdict()
	cause, found := verdictCauses[kind]
	if !found {
		return r, false
	}
	// Busy has no kind of its own, but a marker method. A copy of this module that does not know it uses the kind.
	if _, busy := verdict.(interface{ HoldfastBusy() }); busy {
		return Result{Cause: Busy, After: max(after, 0)}, true
	}
	return Result{Cause: cause, After: min(max(after, 0), MaxWait)}, true
}

// refine narrows the cause by the hint, and by the rest of err's chain. Each case needs a matching cause, so the
// details of an inner verdict are ignored if the outermost verdict has overridden it. For example, a Retry around a
// Hold with the hint Outage stays Failed.
func (r *Result) refine(err error, hint handlercall.Hint) {
	switch {
	case r.isFromOtherPlace(err):
		*r = Result{Cause: HeldForOne, OtherPlace: true}
	case r.Cause == Failed && hint.IsTimeout():
		r.Cause = NoAnswer
		r.Hung = hint == handlercall.Hung
	case r.Cause == Failed && hint == handlercall.CutOff:
		r.Cause = CutOff
	case r.Cause == Held:
		r.Cause = causeOfHold(hint)
	case r.Cause == Rejected:
		r.Cause = causeOfPark(err)
	case r.Cause == Busy && r.After == 0 && hint == handlercall.NoHint:
		r.Unexplained = true
	case r.Cause == Awaited:
		r.Ready, r.Failure = unwrapAwait(err)
	}
}

// isFromOtherPlace goes by the text, which is all that arrives from a service that has called the inbox's SQL.
func (r *Result) isFromOtherPlace(err error) bool {
	return (r.Cause == Failed || r.Cause == Held) && strings.Contains(err.Error(), errortext.OtherPlace)
}

func causeOfHold(hint handlercall.Hint) Cause {
	switch hint {
	case handlercall.Outage:
		return Outage
	case handlercall.OneMessage:
		return HeldForOne
	default:
		return Held
	}
}

func causeOfPark(err error) Cause {
	reason, found := errors.AsType[reasonError](err)
	switch {
	case found && reason.HoldfastReason() == string(broker.ReasonMalformed):
		return Malformed
	case found && reason.HoldfastReason() == string(broker.ReasonHalfDone):
		return HalfDone
	}
	return Rejected
}

// unwrapAwait returns the health check of the verdict Await, and the error inside the verdict. A handler can wrap its
// error with a name under which operators see it grouped with similar ones. Unwrapping may lose that name, so failure
// gets it again.
func unwrapAwait(err error) (ready func(context.Context) error, failure error) {
	await, found := errors.AsType[awaitError](err)
	if !found {
		return nil, err
	}
	failure = errors.Unwrap(await)
	if failure == nil {
		failure = errors.New(VerdictAwait) // nil would count as done
	}
	return await.HoldfastAwait(), errortext.InGroup(failure, errortext.GroupName(err))
}

// outcome returns what a call that has returned an error says about the service. Package condition adds these up to
// judge whether the service as a whole is failing or busy.
func (r *Result) outcome(hint handlercall.Hint, timedOut bool) condition.Outcome {
	switch {
	case r.IsFinal(), r.OtherPlace, r.IsOutage(): // a verdict on the message, or on a dependency
		return condition.NoEvidence
	case timedOut, hint.IsTimeout():
		return condition.TimedOut
	case hint == handlercall.Unavailable:
		return condition.Unavailable
	case hint == handlercall.Throttled, r.Cause == Busy:
		return condition.Throttled
	case r.After > 0: // RetryAfter may mean a rate limit, but also that the message is not due yet
		return condition.NoEvidence
	}
	return condition.Failed
}

// IsFinal reports whether the handler wants no further call for the message.
func (r *Result) IsFinal() bool { return r.Cause == Done || r.Cause == Unwanted || r.IsPark() }

// IsPark reports whether the handler parks the message.
func (r *Result) IsPark() bool {
	return r.Cause == Rejected || r.Cause == Malformed || r.Cause == HalfDone
}

// IsOutage reports whether a dependency is down, or seems to be.
func (r *Result) IsOutage() bool { return r.Cause == Outage || r.Cause == Awaited }

// IsHold reports whether the handler asks for a wait without naming its length. Awaited is not included, because its
// health check decides how long it waits.
func (r *Result) IsHold() bool {
	busyWithoutWait := r.Cause == Busy && r.After == 0
	return r.Cause == Held || r.Cause == HeldForOne || r.Cause == Outage || busyWithoutWait
}

// NeedsHealthCheck reports whether a failing health check of the service would explain the result, and so excuse the
// message. A service that throttles is working, so that needs no check, unless the refusal is Unexplained.
func (r *Result) NeedsHealthCheck() bool {
	plainFailure := r.isRetry() && r.Service != condition.Throttled
	return plainFailure || r.Cause == Outage || r.Service == condition.Unavailable || r.Unexplained
}

// isRetry reports whether the call has simply failed, so that the backoff applies.
func (r *Result) isRetry() bool { return r.Cause == Failed || r.Cause == NoAnswer || r.Cause == CutOff }
