package decide

import (
	"context"
	"errors"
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
	Failed     Cause = iota // an error without a verdict, Retry or RetryAfter
	Done                    // no error
	NotStarted              // the service did not get the message, because the consumer stops or its calls hang
	Unwanted                // Discard
	Rejected                // Park
	Malformed               // Park, for a body that cannot be read
	NoAnswer                // the sidecar's service did not answer in time
	CutOff                  // a lost connection, or a short body: another call tells which
	Crashed                 // Suspect
	Busy                    // the service refuses the call for now
	Held                    // Hold
	HeldForOne              // Hold, which a single message of a batch can have caused
	Outage                  // a dependency seems to be down, and there is nothing to ask
	Awaited                 // a dependency seems to be down, and Result.Ready can tell
)

// ProbeAnswer is what the probe of an [Awaited] result has said.
type ProbeAnswer uint8

// The answers.
const (
	NotProbed ProbeAnswer = iota
	DependencyDown
	DependencyUp // the result is that of the error inside, and another try is free
)

// BatchRole says how a message has failed in a batch with others.
type BatchRole uint8

// The roles.
const (
	NotInBatch BatchRole = iota
	FailedWithAll
	SingledOut
)

// Result is a classified call of the handler.
type Result struct {
	Cause   Cause
	After   time.Duration     // the least wait that the handler asks for
	Service condition.Outcome // what the call says about the service
	Batch   BatchRole

	// Unexplained is a Busy that names neither a wait nor a rate limit.
	Unexplained bool

	// MayBeMisrouted is a Rejected or Malformed that a wrong route would give to every message.
	MayBeMisrouted bool

	// Hung is a NoAnswer whose call still runs. If the health check fails too, Probe is DependencyDown, and LastHealthy is
	// when this process began the last check that passed.
	Hung        bool
	LastHealthy time.Time

	Ready   func(context.Context) error // of Awaited
	Failure error                       // of Awaited: what counts if the dependency is up
	Probe   ProbeAnswer
}

// The kinds of verdict. Two copies of the module in one build exchange these strings.
const (
	VerdictRetry   = "retry"
	VerdictHold    = "hold"
	VerdictPark    = "park"
	VerdictDiscard = "discard"
	VerdictAwait   = "await"
	VerdictSuspect = "suspect"
)

// MaxWait is the longest wait that a verdict can ask for.
const MaxWait = 24 * time.Hour

var verdictCauses = map[string]Cause{
	VerdictRetry: Failed, VerdictHold: Held, VerdictPark: Rejected, VerdictDiscard: Unwanted, VerdictAwait: Awaited, VerdictSuspect: Crashed,
}

type verdictError interface {
	error
	HoldfastVerdict() (kind string, after time.Duration)
}

type awaitError interface {
	error
	HoldfastAwait() func(context.Context) error
}

type reasonError interface {
	error
	HoldfastReason() string
}

// Classify reads a handler's error. addVerdict is the policy's classifier, or nil. It does not see a call that has timed out,
// whose error comes from our deadline. An error's methods must not break the failure path, so a panic counts as [Failed].
func Classify(err error, addVerdict func(error) error, timedOut bool) (r Result) {
	if err == nil {
		return Result{Cause: Done, Service: condition.Succeeded}
	}
	if err == handlercall.ErrNotStarted { //nolint:errorlint // the methods of a handler's error may panic
		return Result{Cause: NotStarted}
	}
	defer func() {
		if recover() != nil {
			r = Result{}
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

// HasVerdict reports whether the outermost verdict in err is of a kind that this version knows.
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
	if _, busy := verdict.(interface{ HoldfastBusy() }); busy {
		cause = Busy
	}
	return Result{Cause: cause, After: min(max(after, 0), MaxWait)}, true
}

// refine reads the rest of err's chain. It ignores what belongs to a verdict that the outermost has overridden.
func (r *Result) refine(err error, hint handlercall.Hint) {
	switch {
	case r.Cause == Failed && hint.IsTimeout():
		r.Cause = NoAnswer
		r.Hung = hint == handlercall.Hung
	case r.Cause == Failed && hint == handlercall.CutOff:
		r.Cause = CutOff
	case r.Cause == Held && hint == handlercall.Outage:
		r.Cause = Outage
	case r.Cause == Held && hint == handlercall.OneMessage:
		r.Cause = HeldForOne
	case r.Cause == Rejected && isMalformed(err):
		r.Cause = Malformed
	case r.Cause == Busy && r.After == 0 && hint == handlercall.NoHint:
		r.Unexplained = true
	case r.Cause == Awaited:
		r.Ready, r.Failure = unwrapAwait(err)
	}
}

func isMalformed(err error) bool {
	reason, found := errors.AsType[reasonError](err)
	return found && reason.HoldfastReason() == string(broker.ReasonMalformed)
}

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

func (r *Result) outcome(hint handlercall.Hint, timedOut bool) condition.Outcome {
	switch {
	case r.IsFinal(), r.IsOutage():
		return condition.NoEvidence
	case timedOut, hint.IsTimeout():
		return condition.TimedOut
	case hint == handlercall.Unavailable:
		return condition.Unavailable
	case hint == handlercall.Throttled, r.Cause == Busy:
		return condition.Throttled
	case r.After > 0: // programs use RetryAfter for rate limits and for schedules alike
		return condition.NoEvidence
	}
	return condition.Failed
}

// IsFinal reports whether the handler wants no further call for the message.
func (r *Result) IsFinal() bool { return r.Cause == Done || r.Cause == Unwanted || r.IsPark() }

// IsPark reports whether the handler parks the message.
func (r *Result) IsPark() bool { return r.Cause == Rejected || r.Cause == Malformed }

// IsOutage reports whether a dependency is down, or seems to be.
func (r *Result) IsOutage() bool { return r.Cause == Outage || r.Cause == Awaited }

// IsHold reports whether the handler asks for a wait without naming its length.
func (r *Result) IsHold() bool {
	return r.Cause == Held || r.Cause == HeldForOne || r.Cause == Outage || r.Cause == Busy && r.After == 0
}

// NeedsHealthCheck reports whether a failing health check would explain the result.
func (r *Result) NeedsHealthCheck() bool {
	return r.isRetry() && r.Service != condition.Throttled || r.Cause == Outage || r.Service == condition.Unavailable || r.Unexplained
}

func (r *Result) isRetry() bool { return r.Cause == Failed || r.Cause == NoAnswer || r.Cause == CutOff }
