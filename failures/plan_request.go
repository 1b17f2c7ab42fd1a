package failures

import (
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Kind is the action that a plan applies to its messages. The set is closed.
type Kind string

// The kinds.
const (
	Replay   Kind = "replay"    // sends each to the queue in which it has failed
	Discard  Kind = "discard"   // drops them; see [Plans.Undo]
	Answer   Kind = "answer"    // answers one request by hand
	GiveBack Kind = "give-back" // puts each back where the store took it from; see [Server.GiveBack]
)

// stateAfterKind is the state in which each kind leaves a message.
var stateAfterKind = map[Kind]State{Replay: Sent, Discard: Discarded, Answer: Answered, GiveBack: Returned}

// The bounds of a plan.
const (
	MaxPlan = 1_000_000 // messages
	MaxEdit = 256 << 10 // bytes of a body that a person has written
)

// Request says what a plan should do.
type Request struct {
	Kind Kind `json:"kind"`

	// Filter selects the messages. They must be [Waiting]. A replay also takes those that are [NoNews] or [Returned],
	// if the filter names that state. Limit takes only that many of the oldest; 0 means [MaxPlan].
	Filter Filter `json:"filter"`
	Limit  int    `json:"limit,omitempty"`

	// IncludeHeld lets a replay also take the messages of Filter that are held on the broker after their last attempt.
	// A [Server] must run to read them. A replay that edits or redirects leaves them out, and says so. See [HeldPart].
	IncludeHeld bool `json:"include_held,omitempty"`

	// AcceptWrappers concerns dead letters that do not say where they failed. A plan sends them to a queue that Filter
	// names, if their dead-letter queue is named after that queue and has no other known source. But it refuses those
	// that look like a "wrapper", an error report around the real message, unless AcceptWrappers is set. Set it only if
	// a person sees the preview.
	AcceptWrappers bool `json:"accept_wrappers,omitempty"`

	// Rate is the most messages in a second; 0 means no limit.
	Rate float64 `json:"rate,omitempty"`

	// NoTrial sends all messages at once, and does not stop if they fail. See [Trial].
	NoTrial bool `json:"no_trial,omitempty"`

	// Patience is the timeout of a trial: how long it waits for a report before it assumes success. With 0, it is as
	// long as the messages took from their first failure to their last, between 30 seconds and 30 minutes. The minimum
	// is 5 minutes if reports are expected, because Holdfast has parked the messages. It is also 5 minutes if they were
	// retried, and do not say for how long.
	Patience time.Duration `json:"patience_ns,omitempty"`

	// LeaveDoubtful lets a message wait for a person if nobody knows whether its copy has arrived. Otherwise the plan
	// sends a stored message again, in a replay with the header [broker.HeaderRepeat].
	LeaveDoubtful bool `json:"leave_doubtful,omitempty"`

	// Queue replays all messages to this queue, wherever they have failed.
	Queue string `json:"queue,omitempty"`

	// These work as in [triage.ReplayOptions].
	Malformed    bool              `json:"malformed,omitempty"`
	AcceptOrigin bool              `json:"accept_origin,omitempty"`
	RefuseKeys   []string          `json:"refuse_keys,omitempty"`
	Expiration   triage.Expiration `json:"expiration,omitempty"`

	// RetryPermitted also works as in [triage.ReplayOptions].
	RetryPermitted bool `json:"retry_permitted,omitempty"`

	// AcceptRisks has the codes of the risks that a person accepts, so that the plan does not refuse because of them.
	// See [Plan.Risks].
	AcceptRisks []string `json:"accept_risks,omitempty"`

	// Edit changes the copy in a replay, or is the reply of an answer. Filter must then match one message. In a plan
	// that the store returns, the edit has only What, except from [Plans.Get].
	Edit *Edit `json:"edit,omitempty"`

	// Changes edit each copy of a replay, in order: "set body.currency=EUR", "set body.qty:=1" for JSON,
	// "remove header.debug", "rename body.zip=postcode", "convert body.qty=number" or "move body.zip=body.address.zip".
	// A message that one of them does not fit is refused.
	// In a plan, they lack the values that the caller may not see.
	Changes []string `json:"changes,omitempty"`
}

func checkRate(rate float64) error {
	outOfRange := rate < 0.001 || rate > 1e9 || math.IsNaN(rate)
	if rate != 0 && outOfRange {
		return errorf(ErrInvalid, "a rate is 0.001 to 1,000,000,000 messages a second, or 0 for no limit, not %v", rate)
	}
	return nil
}

// Again returns the states, other than [Waiting], in which the plan takes messages, and so sends them again. The filter
// must name these states. state:all does not count: with consumers that send no receipts, each success ends as
// [NoNews], and would be sent again.
func (r *Request) Again() (states []State) {
	for _, s := range []State{NoNews, Returned} {
		if r.Kind == Replay && oneOf(string(s), r.Filter.Values("state")...) {
			states = append(states, s)
		}
	}
	return states
}

func (r *Request) check() error {
	switch {
	case stateAfterKind[r.Kind] == "":
		return errorf(ErrInvalid, "a plan is a replay, a discard or an answer, not %.60q", r.Kind)
	case r.Limit < 0 || r.Limit > MaxPlan:
		return errorf(ErrInvalid, "the limit of a plan is 1 to %d messages, not %d", MaxPlan, r.Limit)
	case r.Patience < 0:
		return errorf(ErrInvalid, "the patience of a trial cannot be %v", r.Patience)
	case r.Expiration != "" && !oneOf(r.Expiration, triage.Expirations()...):
		return errorf(ErrInvalid, "an expiration is one of %s, not %.60q", triage.Expirations(), r.Expiration)
	case r.Queue != sanitize(r.Queue, maxLine):
		return errorf(ErrInvalid, "%.60q is not the name of a queue", r.Queue)
	case !r.editFitsKind():
		return errorf(ErrInvalid, "an answer needs a reply, and only a replay can be edited")
	case len(r.Changes) > 0 && (r.Kind != Replay || r.Edit != nil):
		return errorf(ErrInvalid, "only a replay without another edit can set, remove or rename fields")
	}
	if _, err := queues.ParseCodes(r.AcceptRisks); err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	return checkRate(r.Rate)
}

func (r *Request) editFitsKind() bool {
	switch r.Kind {
	case Replay:
		return true
	case Answer: // the edit is its reply
		return r.Edit != nil
	default:
		return r.Edit == nil
	}
}
