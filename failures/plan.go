package failures

import (
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// A plan's life, in the order in which to read:
//
//	plan.go             what a person asks for, in a [Request]
//	plan_selection.go   says beforehand which queues and which other plans it concerns
//	plan_builder.go     selects the messages, stores an item for each, and makes the preview
//	plan_control.go     people start, approve, pause and cancel it
//	plan_executor.go    a server takes a lease on it, and reserves and settles batches
//	plan_publisher.go   sends a batch; plan_action.go decides about each message
//	trial.go            a replay sends a few messages first, and stops if they fail again
//	outcome.go          records what became of each copy
//
// This file has the plan and the request for one as callers see them, and plan_record.go has the stored form, and
// makes and audits each change of its stage.

// Stage is how far a plan has come. The set is closed.
type Stage string

// The stages.
const (
	Choosing  Stage = "choosing"  // its messages are being selected
	Ready     Stage = "ready"     // they are fixed, and it waits for its start
	Asked     Stage = "asked"     // it waits for the approval of a second person
	Trying    Stage = "trial"     // it sends a few messages, and waits for their outcomes
	Running   Stage = "running"   // it sends the rest
	Paused    Stage = "paused"    // by a person, or until its next trial: see [Plan.Waits]
	Stopped   Stage = "stopped"   // by itself; Note says why
	Finished  Stage = "done"      // it has dealt with every message; outcomes may still come
	Cancelled Stage = "cancelled" // the messages that it has not reached stay as they are
)

// Active reports whether a plan in this stage should be carried out now.
func (s Stage) Active() bool { return s == Trying || s == Running }

// Final reports whether a plan in this stage will never do anything again.
func (s Stage) Final() bool { return s == Finished || s == Cancelled }

// Plan is a bulk operation on stored messages, such as a replay or a discard. Its set of messages is fixed, unless it
// has a [Retry].
type Plan struct {
	ID int64 `json:"id"`
	Request

	Stage     Stage     `json:"stage"`
	Note      string    `json:"note,omitempty"` // why the plan has stopped or was cancelled, or what it waits for
	ChangedAt time.Time `json:"changed_at"`     // when it entered its stage

	Author   string    `json:"author"`
	Why      string    `json:"why"`
	MadeAt   time.Time `json:"made_at"`
	Starter  string    `json:"started_by,omitempty"`
	Approver string    `json:"approved_by,omitempty"`

	// AwaitsRelease is true while the plan waits for a new release of the consumers: see [Plans.StartAfterRelease].
	// Release is the release that has started it.
	AwaitsRelease bool   `json:"awaits_release,omitempty"`
	Release       string `json:"release,omitempty"`

	// Retry is set if the plan repeats its trial by itself: see [Plans.KeepTrying]. GaveUp counts the messages that
	// such a plan no longer tries, and leaves to a person.
	Retry  *Retry `json:"retry,omitempty"`
	GaveUp int64  `json:"gave_up,omitempty"`

	Preview
	Progress

	// Held counts the plan's messages that are not in the store, but held.
	Held HeldPart `json:"held,omitzero"`

	// Server names the server that carries the plan out. It has last renewed its lease at SeenAt.
	Server string    `json:"server,omitempty"`
	SeenAt time.Time `json:"seen_at,omitzero"`

	// SideEffects says what it costs to browse the plan's queues, such as a counted delivery. It is set in a [Mirror],
	// a temporary store whose plans look for their messages on the broker.
	SideEffects []string `json:"side_effects,omitempty"`

	// OnCopy is true in a [Mirror], whose discards cannot be undone. Backups are the files in which such a plan has
	// saved the originals of the messages that it has edited.
	OnCopy  bool     `json:"on_copy,omitempty"`
	Backups []string `json:"backups,omitempty"`

	// KeepClosed is the retention for the plan's messages, in place of [Policy].KeepClosed. It is only set in a store
	// with teams.
	KeepClosed time.Duration `json:"keep_closed_ns,omitempty"`

	blocked bool // it waits for another plan, which sends to the same queue
}

// Preview describes what a plan will do.
type Preview struct {
	// Total is the number of the plan's messages. Hash covers them and the request, so that an approval is for exactly
	// this plan.
	Total int64  `json:"total"`
	Hash  string `json:"hash"`

	Targets []Target         `json:"targets,omitempty"`
	Groups  map[string]int64 `json:"groups,omitempty"` // messages by group id; after 20 groups, the rest are "others"

	// Sources are the queues in which the matching messages have failed, including the messages that the plan leaves
	// out.
	Sources map[string]bool `json:"sources,omitempty"`

	// Queues counts the messages of a discard by the queue in which they have failed, the largest first. A plan from
	// release 0.0.9 or earlier lacks it.
	Queues []QueueCount `json:"queues,omitempty"`

	// Twins is how many of Total may reach their consumer twice. They seem to be duplicates of another message, or an
	// earlier plan may have delivered them already.
	Twins int64 `json:"twins,omitempty"`

	// FromOriginals is how many of Total are edited copies that have failed. The plan sends their unedited originals
	// instead. KeptEdits is how many may still have an earlier edit, because the store cannot find their originals.
	FromOriginals int64 `json:"from_originals,omitempty"`
	KeptEdits     int64 `json:"kept_edits,omitempty"`

	// MixedOrigins is set if the plan redirects messages that have failed in different queues to one queue. It names
	// some of the queues in which they have failed.
	MixedOrigins []string `json:"mixed_origins,omitempty"`

	// PatienceChosen is true if a person has set [Request].Patience. The trial is then not lengthened to cover a
	// service's own retries.
	PatienceChosen bool `json:"patience_chosen,omitempty"`

	// Wrappers is how many of Total are only sent because of [Request].AcceptWrappers.
	Wrappers int64 `json:"wrappers,omitempty"`

	// LargeHeaders is true if one of its messages has [triage.LargeHeaders].
	LargeHeaders bool `json:"large_headers,omitempty"`

	// These count the messages that match the filter, but are not part of Total.
	Refused map[string]int64 `json:"refused,omitempty"` // by reason
	Taken   map[int64]int64  `json:"taken,omitempty"`   // by the id of the open plan that has them
	Beyond  int64            `json:"beyond,omitempty"`  // did not fit within the limit
	Newer   Count            `json:"newer,omitzero"`    // arrived after the plan was made; only [Plans.Get] counts them

	// Unchecked counts the messages that are left out because the filter could not judge them.
	Unchecked triage.Unchecked `json:"unchecked,omitzero"`
}

// Target is a queue to which a plan sends messages.
type Target struct {
	Broker string `json:"broker"`
	Queue  string `json:"queue"`
	Count  int64  `json:"count"`

	// Bytes is the size of their bodies.
	Bytes int64 `json:"bytes,omitempty"`

	// FailedIn is the release in which the newest of these messages has failed.
	FailedIn string `json:"failed_in,omitempty"`

	// Ours is true if a consumer of Holdfast has parked or held one of the messages from this queue. Such a consumer
	// reports what becomes of each copy.
	Ours bool `json:"ours,omitempty"`

	// Republisher names the consumer's library, if that library needs a further permission to retry a copy: see
	// [triage.Republisher] and [triage.NeedsRetryPermission].
	Republisher string `json:"republisher,omitempty"`

	// Seen is the last polled status of the queue. Only [Plans.Get] sets it.
	Seen Observation `json:"seen,omitzero"`
}

// Progress counts what a plan has done.
type Progress struct {
	// Fates counts the messages that the plan has dealt with, by their state. [Waiting] counts the discards that were
	// undone.
	Fates map[State]int64 `json:"fates"`

	// Skipped counts, by reason, the messages for which no copy has arrived.
	Skipped map[string]int64 `json:"skipped,omitempty"`

	// InDoubt counts the messages that still wait in the store, although a copy may have arrived. Repeated counts those
	// that were in doubt, and were sent again.
	InDoubt  int64 `json:"in_doubt,omitempty"`
	Repeated int64 `json:"repeated,omitempty"`

	// Unconfirmed messages were in flight when the plan was paused, stopped or cancelled, and no server has recorded
	// their outcome yet. Their copies may have arrived.
	Unconfirmed int64 `json:"unconfirmed,omitempty"`

	// Quiet is true once the copies on which no consumer has reported have left their queue, and have had time to fail
	// without doing so: see [triage.EndTaken]. A later failure still counts.
	Quiet bool `json:"quiet,omitempty"`

	Trial Trial `json:"trial,omitzero"`
}

// ToGo returns how many messages the plan has not reached.
func (p *Plan) ToGo() int64 {
	return p.Total - sum(p.Fates) - sum(p.Skipped) - p.InDoubt - p.Unconfirmed - p.Held.Gone - p.Held.Left
}

// Awaited returns how many of the copies that the plan has sent have no final result yet.
func (p *Plan) Awaited() int64 { return p.Fates[Sent] + p.Fates[Retrying] }

// Failed counts the messages whose copy has failed, whether or not its consumer still retries it.
func (p *Plan) Failed() int64 { return p.Fates[FailedAgain] + p.Fates[Retrying] }

func sum[K comparable](counts map[K]int64) (all int64) {
	for _, n := range counts {
		all += n
	}
	return all
}

// countText adds one to the count of a text: see [addCount].
func countText(counts *map[string]int64, text string) { addCount(counts, text, 1) }

// addCount adds n to the count of a text, and makes the map if it is nil. The texts may all differ, and the map is
// stored, so those that no longer fit are counted as "others".
func addCount(counts *map[string]int64, text string, n int64) {
	const maxTexts = 20
	if *counts == nil {
		*counts = map[string]int64{}
	}
	if (*counts)[text] == 0 && len(*counts) >= maxTexts {
		text = "others"
	}
	(*counts)[text] += n
}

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
