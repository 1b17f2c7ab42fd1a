package failures

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/edit"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/internal/queues"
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

	// AcceptWrappers concerns dead letters that do not say where they failed. If Filter names a queue, the plan sends
	// it such dead letters from its own dead-letter queue: one that is named after it, and has no other known source.
	// It refuses those that look like an error report around the real message, unless AcceptWrappers is set. Set it
	// only if a person sees the preview.
	AcceptWrappers bool `json:"accept_wrappers,omitempty"`

	// Rate is the most messages in a second; 0 means no limit.
	Rate float64 `json:"rate,omitempty"`

	// NoTrial sends all messages at once, and does not stop if they fail. See [Trial].
	NoTrial bool `json:"no_trial,omitempty"`

	// Patience is the timeout of a trial: how long it waits for a report before it assumes success. With 0, it is as
	// long as the messages took from their first failure to their last, but at least 30 seconds. It is at least 5
	// minutes if Holdfast has parked them, because its consumers should report, or if they were retried and do not say
	// for how long.
	Patience time.Duration `json:"patience_ns,omitempty"`

	// LeaveDoubtful lets a message wait for a person if nobody knows whether its copy has arrived. Otherwise the plan
	// sends it again, with the header [broker.HeaderRepeat].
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

// Edit is a message that a person has written. In a replay, it replaces body and headers. The
// message id and the record of failures stay, and so does the stored original.
type Edit struct {
	Body    []byte         `json:"-"`
	Headers map[string]any `json:"-"`

	// If Key or ContentType is empty, the original's is used.
	Key         string `json:"-"`
	ContentType string `json:"-"`

	// What names the changes, such as "body, header tenant".
	What string `json:"what"`
}

func checkRate(rate float64) error {
	if rate != 0 && (rate < 0.001 || rate > 1e9 || math.IsNaN(rate)) {
		return errorf(ErrInvalid, "a rate is 0.001 to 1,000,000,000 messages a second, or 0 for no limit, not %v", rate)
	}
	return nil
}

// Again returns the states, other than [Waiting], in which the plan takes messages. The filter must name them.
// state:all does not count: with consumers that send no receipts, each success ends as [NoNews], and would be sent
// again.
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
	case r.Kind != Replay && (r.Edit != nil) != (r.Kind == Answer):
		return errorf(ErrInvalid, "an answer needs a reply, and only a replay can be edited")
	case len(r.Changes) > 0 && (r.Kind != Replay || r.Edit != nil):
		return errorf(ErrInvalid, "only a replay without another edit can set, remove or rename fields")
	}
	if _, err := queues.ParseCodes(r.AcceptRisks); err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	return checkRate(r.Rate)
}

// check refuses an edit of the stored message that is too long, that contradicts its encoding, or that breaks its JSON.
func (e *Edit) check(stored *broker.Stored, kind Kind) error {
	m := stored.Message
	if len(e.Body) > MaxEdit && !bytes.Equal(e.Body, m.Body) {
		return errorf(ErrInvalid, "an edited body has at most %d bytes, not %d", MaxEdit, len(e.Body))
	}
	edited := &broker.Message{Body: e.Body, Headers: e.Headers, ContentType: cmp.Or(e.ContentType, m.ContentType)}
	if kind != Answer { // a reply does not get the encoding of its request
		edited.ContentEncoding = m.ContentEncoding
	}
	err := content.Check(m, edited)
	if err == nil && kind != Answer && edited.ContentType == m.ContentType {
		err = content.CheckEncoded(m, e.Body, e.Headers)
	}
	if err == nil && kind != Answer {
		err = content.CheckWrapper(stored, e.Body)
	}
	if err == nil && edited.ContentType == "" && json.Valid(m.Body) {
		err = content.CheckJSON(e.Body)
	}
	if err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	return nil
}

// actionBuilder decides what a plan publishes for a message. The preview and the execution both use it.
type actionBuilder struct {
	*planRecord
	replay    triage.ReplayOptions
	changes   patch.Patch // [Request].Changes, parsed
	originals originalFinder

	// These are read for each batch, because the policy may change after the preview.
	secrets sensitive.Rule // the messages that no plan may send
	hidden  redact.Rules   // the values that a change must not reveal

	// named has the queues of the filter as the broker spells them, by the id of a [Place] on that broker. It may be nil.
	named map[int64][]string
}

func (b *actionBuilder) loadRules(t *tx) {
	b.secrets = secretRule(t)
	b.named = resolvedNamesByPlace(t, b.replay.Named)
	if len(b.Changes) > 0 {
		b.hidden = loadPolicy(t).Hide.rules()
	}
}

func newActionBuilder(p *planRecord) (*actionBuilder, error) {
	b := &actionBuilder{planRecord: p, replay: triage.ReplayOptions{
		Queue: p.Queue, Force: p.Queue != "", Malformed: p.Malformed || p.edits(), AcceptOrigin: p.AcceptOrigin, Expiration: p.Expiration,
		Named: p.Filter.Values("queue"), RetryPermitted: p.RetryPermitted,
	}}
	var err error
	if b.replay.RefuseKeys, err = triage.ParseRefusedKeys(p.RefuseKeys); err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	if b.changes, err = patch.Parse(p.Changes); err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	return b, nil
}

func (b *actionBuilder) replayIDFor(m storedMessage) string {
	return replayID{b.ID, b.Secret, m.seq}.String()
}

// action returns what to do with m, or why m is refused. A copy always goes to a queue, and not to its original
// exchange. If the plan has an [Edit], action applies it to m in place.
func (b *actionBuilder) action(m storedMessage) (a broker.Action, refusal string) {
	switch {
	case b.Kind == Discard:
		return broker.Action{Verb: broker.VerbDrop}, ""
	case b.Kind != Answer && moves.IsSecret(b.secrets, m.Stored):
		return a, queues.Secret.Refusef(sensitive.Refusal)
	case b.Kind == GiveBack:
		return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: m.Queue}}, ""
	case b.Kind == Answer && m.Message.ReplyTo == "":
		return a, "it has no reply address"
	case b.Kind == Answer:
		reply := &broker.Reply{Body: b.Edit.Body, Headers: b.Edit.Headers, ContentType: cmp.Or(b.Edit.ContentType, m.Message.ContentType)}
		return broker.Action{Verb: broker.VerbReply, Target: broker.Target{Queue: m.Message.ReplyTo}, Reply: reply}, ""
	}
	if a, refusal = b.replayAction(m); refusal == "" && b.Edit != nil {
		if a.Target.Direct && !oneOf(b.Edit.Key, "", a.Target.Key) {
			return a, queues.RetryPermission.Refusef("its copy goes by the default exchange, where the key cannot change, unless its library may write to the exchange of the replay")
		}
		b.applyEdit(m.unedited().Stored, &a)
		dlqformat.RestoreSQSNumbers(m.unedited().Message.Headers, m.unedited().Native)
		refusal = triage.Unreplayable(m.unedited().Stored)
	}
	return a, refusal
}

// replayAction returns the action that replays m. If m is an edited copy that has failed, the action sends its unedited
// original, but to the queue in which m has failed.
func (b *actionBuilder) replayAction(m storedMessage) (a broker.Action, refusal string) {
	options := b.replay
	options.ID = b.replayIDFor(m)
	options.Named = slices.Concat(options.Named, b.named[m.queueID])
	if owner := b.Owners[m.Queue]; owner != "" && triage.Source(m.Stored) == "" { // see plan_own_letters.go
		options.Queue = owner
		options.BelongsToQueue = b.adopts
	}
	a, refusal = options.Copy(m.Stored)
	if refusal != "" || m.original == nil {
		return a, refusal
	}
	if moves.IsSecret(b.secrets, m.original.Stored) {
		return a, sensitive.Refusal
	}
	options.Queue = a.Target.Queue
	options.Force = true
	if a, refusal = options.Copy(m.original.Stored); refusal == "" {
		a.Stamp[broker.HeaderReplays] = triage.Replays(m.Stored) + 1
	}
	return a, refusal
}

func (b *actionBuilder) applyEdit(m *broker.Stored, a *broker.Action) {
	e := b.Edit
	edit.Stamp(m.Message, *a, e.What, b.Author)
	*m.Message = *edit.Apply(m, a, e.Body, e.Headers)
	m.Message.ContentType = cmp.Or(e.ContentType, m.Message.ContentType)
	a.Target.Key = cmp.Or(e.Key, a.Target.Key)
}

// message returns all of the edit but its body as a message, so that it can be stored in an envelope.
func (e *Edit) message() *broker.Stored {
	return &broker.Stored{Message: &broker.Message{Headers: e.Headers, ContentType: e.ContentType, Origin: broker.Origin{Key: e.Key}}}
}

// loadEdit fills in the fields of the plan's [Edit] that its record lacks. They stay empty if retention has removed the
// edit along with its message.
func (p *planRecord) loadEdit(t *tx) {
	if e := p.Edit; e != nil {
		var head []byte
		t.Each(`SELECT envelope, body FROM {edits} WHERE plan_id = $1`, sqlArgs{p.ID}, sqlArgs{&head, &e.Body}, func() {
			m := decodeEnvelope(head, nil).Message
			e.Headers = m.Headers
			e.ContentType = m.ContentType
			e.Key = m.Origin.Key
		})
	}
}
