package failures

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/edit"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file decides what a plan does with one message, and checks that again just before it is done.

// actionBuilder decides what a plan publishes for a message. The preview and the execution both use it.
type actionBuilder struct {
	*planRecord
	replay    triage.ReplayOptions
	changes   patch.Patch // [Request].Changes, parsed
	originals originalFinder

	// These are read for each batch, because the policy may change after the preview.
	secrets   sensitive.Rule // the messages that no plan may send
	hideRules redact.Rules   // the values that a change must not reveal

	// namedQueues has the queues that the filter names, as each broker spells them. Naming a queue confirms a message's
	// claim to have failed there. The key is the id of a message's parked or dead-letter queue, its [Place], which
	// implies the broker. It may be nil.
	namedQueues map[int64][]string
}

func newActionBuilder(p *planRecord) (*actionBuilder, error) {
	b := &actionBuilder{planRecord: p, replay: triage.ReplayOptions{
		Queue:          p.Queue,
		Force:          p.Queue != "",
		Malformed:      p.Malformed || p.edits(),
		AcceptOrigin:   p.AcceptOrigin,
		Expiration:     p.Expiration,
		Named:          p.Filter.Values("queue"),
		RetryPermitted: p.RetryPermitted,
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

func (b *actionBuilder) loadRules(t *tx) {
	b.secrets = secretRule(t)
	b.namedQueues = resolvedNamesByPlace(t, b.replay.Named)
	if len(b.Changes) > 0 {
		b.hideRules = loadPolicy(t).Hide.rules()
	}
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
	a, refusal = b.replayAction(m)
	if refusal != "" || b.Edit == nil {
		return a, refusal
	}
	changesKey := !oneOf(b.Edit.Key, "", a.Target.Key)
	if a.Target.Direct && changesKey {
		return a, queues.RetryPermission.Refusef("its copy goes by the default exchange, where the key cannot change, unless its library may write to the exchange of the replay")
	}
	// If m is an edited copy that has failed, the new edit applies to its original.
	toSend := m.unedited().Stored
	b.applyEdit(toSend, &a)
	dlqformat.RestoreSQSNumbers(toSend.Message.Headers, toSend.Native)
	return a, triage.Unreplayable(toSend)
}

// replayAction returns the action that replays m. If m is an edited copy that has failed, the action sends its unedited
// original, but to the queue in which m has failed.
func (b *actionBuilder) replayAction(m storedMessage) (a broker.Action, refusal string) {
	options := b.replay
	options.ID = b.replayIDFor(m)
	options.Named = slices.Concat(options.Named, b.namedQueues[m.queueID])
	// A dead letter that does not say where it failed goes to the only queue that uses its dead-letter queue: see
	// plan_own_letters.go.
	if owner := b.Owners[m.Queue]; owner != "" && triage.Source(m.Stored) == "" {
		options.Queue = owner
		options.BelongsToQueue = b.sendsToOwner
	}
	a, refusal = options.Copy(m.Stored)
	if refusal != "" || m.original == nil {
		return a, refusal
	}
	if moves.IsSecret(b.secrets, m.original.Stored) {
		return a, sensitive.Refusal
	}
	options.Queue = a.Target.Queue
	options.Force = true // the original may have failed in another queue
	a, refusal = options.Copy(m.original.Stored)
	if refusal == "" { // the count of replays goes on from the failed copy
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

func (b *actionBuilder) replayIDFor(m storedMessage) string {
	return replayID{b.ID, b.Secret, m.seq}.String()
}
