package failures

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/triage"
)

// A replay may edit the copies that it sends. If such a copy fails, it is stored as a new message, with the edit in it.
// A later replay of that message sends the stored original instead, so that a wrong edit does not stay in the message.
// This section finds these originals. Start with [originalFinder.find].

// maxEditChain bounds how many failed copies may lie between a message and its original.
const maxEditChain = 200

// noPlan is an id that no plan has.
const noPlan = 0

// originalFinder finds the originals of edited copies. It may be used across transactions.
type originalFinder struct {
	plans map[int64]*planRecord // a cache, by id; nil for a plan that is gone

	// Some consumers drop the headers of a replay, so their failed copies are "unmarked": they have no replay id.
	// unmarked maps the number of a failed copy to the plan and the message from which the copy was made. It covers the
	// plans whose record has an edit, and the copies up to the number unmarkedUpTo.
	unmarked     map[int64]replayID
	unmarkedUpTo int64
}

func isEdited(m *broker.Stored) bool {
	inner, _ := m.Unwrapped()
	return inner.Headers[broker.HeaderEdited] != nil
}

// mayBeEdited reports whether m may be an edited copy. It needs no query, so most batches can do without a transaction.
func (f *originalFinder) mayBeEdited(m storedMessage) bool {
	switch {
	case triage.ReplayID(m.Stored) != "":
		return isEdited(m.Stored)
	case m.seq <= f.unmarkedUpTo:
		return f.unmarked[m.seq].plan != 0
	}
	return outcome.Identity(m.Stored) != "" // its consumer may have dropped the headers
}

// sentBy returns the plan that has sent m with an edit, and the number of the message from which it made m. The plan is
// nil if m is no such copy.
func (f *originalFinder) sentBy(t *tx, m storedMessage) (_ *planRecord, from int64) {
	if !f.mayBeEdited(m) {
		return nil, 0
	}
	id, hasReplayID := parseReplayID(triage.ReplayID(m.Stored))
	if !hasReplayID {
		f.loadUnmarked(t, m.seq)
		id = f.unmarked[m.seq]
	}
	if id.plan == 0 || id.seq >= m.seq { // an original is older than its copy
		return nil, 0
	}
	p := f.plan(t, id.plan)
	if p == nil {
		return nil, 0
	}
	if hasReplayID && p.Secret != id.secret { // the id is forged, or from another store
		return nil, 0
	}
	return p, id.seq
}

// loadUnmarked loads unmarked anew, unless it covers the message number upTo.
func (f *originalFinder) loadUnmarked(t *tx, upTo int64) {
	if upTo <= f.unmarkedUpTo {
		return
	}
	f.unmarked = map[int64]replayID{}
	f.unmarkedUpTo = t.Counters[counterGrouped] // the newest message that the store has processed
	var id replayID
	var failedCopy int64
	t.Each(`SELECT plan_id, seq, again FROM {items} WHERE again > 0 AND plan_id IN (SELECT id FROM {plans} WHERE record LIKE $1 OR record LIKE $2)`,
		sqlArgs{likePlanWithChanges, likePlanWithEdit}, sqlArgs{&id.plan, &id.seq, &failedCopy}, func() { f.unmarked[failedCopy] = id })
}

func (f *originalFinder) plan(t *tx, id int64) *planRecord {
	if f.plans == nil {
		f.plans = map[int64]*planRecord{}
	}
	if _, known := f.plans[id]; !known {
		p, err := findPlan(t, id)
		if err == nil {
			p.loadEdit(t)
		}
		f.plans[id] = p
	}
	return f.plans[id]
}

// find sets the field original of each message that is an edited copy, unless the plan with the id exceptPlan has sent
// it. The message from which a copy was made, its parent, may be an edited copy too. So find calls itself for the
// parents, and generations limits how often.
func (f *originalFinder) find(t *tx, messages []storedMessage, exceptPlan int64, generations int) {
	// Both are by index into messages.
	senders := map[int]*planRecord{}
	parentOf := map[int]int64{}
	for i, m := range messages {
		if p, from := f.sentBy(t, m); p != nil && p.ID != exceptPlan {
			senders[i] = p
			parentOf[i] = from
		}
	}
	if len(senders) == 0 || generations == 0 {
		return
	}
	parents := loadMessages(t, slices.Compact(slices.Sorted(maps.Values(parentOf))))
	f.find(t, parents, noPlan, generations-1)
	for i, p := range senders {
		at := slices.IndexFunc(parents, func(parent storedMessage) bool { return parent.seq == parentOf[i] })
		if at >= 0 && p.isSenderOfCopy(messages[i].Stored, parents[at]) {
			messages[i].original = new(parents[at].unedited())
		}
	}
}

// isSenderOfCopy reports whether m is the plan's copy of parent, by making that copy again and comparing the bodies.
// The headers of m do not prove it, because a handler may pass them on to new messages.
func (p *planRecord) isSenderOfCopy(m *broker.Stored, parent storedMessage) bool {
	received := outcome.ValuesWithoutNotes(triage.AsReplayed(m))
	// parent may be an edited copy itself. This release then edits its original, but earlier ones edited parent.
	for _, from := range []*broker.Stored{parent.unedited().Stored, parent.Stored} {
		if sent := p.copyOf(from); sent != nil && outcome.ValuesWithoutNotes(sent) == received {
			return true
		}
	}
	return false
}

// copyOf returns what a consumer gets when the plan replays m with its edit or its changes. It returns nil if the
// changes do not fit.
func (p *planRecord) copyOf(m *broker.Stored) *broker.Message {
	sent, err := p.parsedChanges().Apply(m, redact.Rules{})
	if err != nil {
		return nil
	}
	if p.Edit != nil {
		sent = new(*m)
		sent.Message = content.Edited(m.Message, p.Edit.Body, p.Edit.Headers)
	}
	return triage.AsReplayed(sent)
}

// unedited returns the message from which a replay of m starts: its original if one was found, and otherwise m.
func (m storedMessage) unedited() storedMessage {
	if m.original != nil {
		return *m.original
	}
	return m
}

// originalNumber returns the number of the original of m if m is an edited copy, and otherwise 0.
func originalNumber(t *tx, m storedMessage) int64 {
	found := []storedMessage{m}
	new(originalFinder).find(t, found, noPlan, maxEditChain)
	if found[0].original == nil {
		return 0
	}
	return found[0].original.seq
}

// findOriginals finds the originals for a replay. It skips the plan's own failed copies, which it sends again as they
// are.
func (b *actionBuilder) findOriginals(t *tx, messages []storedMessage) {
	if b.Kind == Replay {
		b.originals.find(t, messages, b.ID, maxEditChain)
	}
}

// readOriginals is findOriginals in a transaction of its own, if any message needs one.
func (pb *planBuilder) readOriginals(ctx context.Context, messages []storedMessage) error {
	if pb.Kind != Replay || !slices.ContainsFunc(messages, pb.originals.mayBeEdited) {
		return nil
	}
	return pb.db.read(ctx, "reading originals", func(t *tx) error {
		pb.findOriginals(t, messages)
		return nil
	})
}

// loadPlanned loads messages of the plan, with their originals if the preview has found any.
func (b *actionBuilder) loadPlanned(t *tx, seqs []int64) []storedMessage {
	messages := loadMessages(t, seqs)
	if b.FromOriginals > 0 {
		b.findOriginals(t, messages)
	}
	return messages
}

// loadOriginals returns just the originals that loadPlanned would find, by the numbers of their copies.
func (b *actionBuilder) loadOriginals(t *tx, seqs []int64) map[int64]*storedMessage {
	originals := map[int64]*storedMessage{}
	for b.FromOriginals > 0 && len(seqs) > 0 {
		var some []storedMessage
		some, seqs = loadBatch(t, seqs)
		b.findOriginals(t, some)
		for _, m := range some {
			originals[m.seq] = m.original
		}
	}
	return originals
}

// keepsEdit reports whether a replay of m would send an edit of another plan, because no unedited original was found.
func (p *planRecord) keepsEdit(m storedMessage) bool {
	return p.Kind == Replay && isEdited(m.unedited().Stored) && !p.hasSent(m.Stored)
}

func (pb *planBuilder) countEarlierEdit(t *tx, m *parsedMessage) {
	if m.original != nil {
		pb.FromOriginals++
	}
	if pb.keepsEdit(m.storedMessage) || pb.mayKeepEdit(t, m) {
		pb.KeptEdits++
	}
}

func (p *Plan) earlierEditWarnings() (all []string) {
	if p.FromOriginals > 0 {
		all = append(all, "an earlier edit of "+textfmt.Amount(p.FromOriginals, "message")+" has failed: this plan starts from the original, without that edit")
	}
	if p.KeptEdits > 0 {
		all = append(all, "an earlier edit may still be in "+textfmt.Amount(p.KeptEdits, "message")+
			" that failed after an edited copy was sent: the store cannot tell the original, so check the values before you start")
	}
	return all
}

// withoutNeededOriginals takes the messages that retention is about to remove, and leaves out those that a replay may
// still need: the originals of edited copies that have failed, and are still in the store.
func withoutNeededOriginals(t *tx, messages []messageState) []messageState {
	failed := slices.DeleteFunc(slices.Clone(messages), func(m messageState) bool { return m.state != FailedAgain })
	edited := sentEdited(t, failed)
	maps.DeleteFunc(edited, func(_ int64, wasEdited bool) bool { return !wasEdited })
	if len(edited) == 0 {
		return messages
	}
	needed := queryColumn[int64](t, `SELECT i.seq FROM {items} i JOIN {states} s ON s.seq = i.again WHERE -i.seq = ANY($1)`, negated(slices.Collect(maps.Keys(edited))))
	return slices.DeleteFunc(messages, func(m messageState) bool { return slices.Contains(needed, m.seq) })
}
