package failures

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// A replay can change the copies that it sends: one message by an [Edit], or each of them by [Request].Changes. This
// file applies and previews both, and keeps a wrong edit from staying in a message.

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

// check refuses an edit of the stored message that is too long, that contradicts its encoding, or that breaks its JSON.
func (e *Edit) check(stored *broker.Stored, kind Kind) error {
	m := stored.Message
	if len(e.Body) > MaxEdit && !bytes.Equal(e.Body, m.Body) {
		return errorf(ErrInvalid, "an edited body has at most %d bytes, not %d", MaxEdit, len(e.Body))
	}
	edited := &broker.Message{Body: e.Body, Headers: e.Headers, ContentType: cmp.Or(e.ContentType, m.ContentType), Formats: m.Formats}
	if kind != Answer { // a reply does not get the encoding of its request
		edited.ContentEncoding = m.ContentEncoding
	}
	err := content.Check(m, edited) // the body must fit its declared compression, charset and type
	if err == nil && kind != Answer && edited.ContentType == m.ContentType {
		err = content.CheckEncoded(m, e.Body, e.Headers) // JSON or XML must not replace a binary format
	}
	if err == nil && kind != Answer {
		err = content.CheckWrapper(stored, e.Body) // of an error report, a replay sends only the message inside
	}
	if err == nil && edited.ContentType == "" && json.Valid(m.Body) { // undeclared JSON must stay JSON
		err = content.CheckJSON(e.Body)
	}
	if err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	return nil
}

// message returns the edit's headers, content type and key as a message, so that they can be stored in an envelope.
func (e *Edit) message() *broker.Stored {
	return &broker.Stored{Message: &broker.Message{Headers: e.Headers, ContentType: e.ContentType, Origin: broker.Origin{Key: e.Key}}}
}

// loadEdit fills in the fields of the plan's [Edit] that its record lacks. They stay empty if retention has removed the
// edit along with its message.
func (p *planRecord) loadEdit(t *tx) {
	if e := p.Edit; e != nil {
		var encodedHeaders []byte
		t.Each(`SELECT envelope, body FROM {edits} WHERE plan_id = $1`, sqlArgs{p.ID}, sqlArgs{&encodedHeaders, &e.Body}, func() {
			m := decodeEnvelope(encodedHeaders, nil).Message
			e.Headers = m.Headers
			e.ContentType = m.ContentType
			e.Key = m.Origin.Key
		})
	}
}

// This section applies [Request].Changes, such as "set body.currency=EUR", to each message of a replay, and shows their
// effect in the preview.

func (r *Request) edits() bool { return r.Edit != nil || len(r.Changes) > 0 }

// parsedChanges parses Changes, for showing or comparing them. It returns an empty patch if [Store.Erase] has made them
// unreadable. Sending must fail in that case, so it uses [actionBuilder].changes instead.
func (r *Request) parsedChanges() patch.Patch {
	changes, _ := patch.Parse(r.Changes)
	return changes
}

// needsChanges reports whether the plan must apply its Changes to m. A plan that keeps trying sends its own failed
// copies again, and those have the changes already.
func (p *planRecord) needsChanges(m *broker.Stored) bool {
	return len(p.Changes) > 0 && !p.hasSent(m)
}

// hasSent reports whether m is a copy that this plan has sent, according to its replay id.
func (p *planRecord) hasSent(m *broker.Stored) bool {
	id, _ := parseReplayID(triage.ReplayID(m))
	return id.plan == p.ID && id.secret == p.Secret
}

// withChanges returns what the plan sends for m, or why its changes do not fit.
func (b *actionBuilder) withChanges(m *broker.Stored) (_ *broker.Stored, refusal *queues.RefusalError) {
	if !b.needsChanges(m) {
		return m, nil
	}
	edited, err := b.changes.Apply(m, b.hideRules)
	if err != nil {
		return nil, queues.UnfitChange.Refusef("%w", err)
	}
	return edited, nil
}

// changeResult is what the changes do to one message.
type changeResult struct {
	refusal *queues.RefusalError // why they do not fit, or nil
	growth  int                  // of its body, in bytes; may be negative
}

// tryChanges applies the changes to a batch for the preview, and keeps the results in pb.changeResults. It runs outside
// a transaction, so that no lock is held while the bodies are decoded.
func (pb *planBuilder) tryChanges(parsed []*parsedMessage) {
	if len(pb.Changes) == 0 {
		return
	}
	pb.changeResults = make(map[int64]changeResult, len(parsed))
	for _, m := range parsed {
		edited, refusal := pb.withChanges(m.unedited().Stored)
		result := changeResult{refusal: refusal}
		if refusal == nil {
			result.growth = len(edited.Message.Body) - len(m.Message.Body)
		}
		pb.changeResults[m.seq] = result
	}
}

// SampleDiff shows what [Request].Changes do to the first few messages of a plan, without hidden values. Removed and
// added lines begin with - and +. It is empty for somebody who may not read their bodies.
func (ps Plans) SampleDiff(ctx context.Context, id int64) (lines []string, err error) {
	err = ps.db.read(ctx, "comparing a plan's messages", func(t *tx) error {
		p, err := findPlanInScope(t, id)
		if err == nil {
			lines = p.diffOf(t, p.itemsAfter(t, 0, Samples))
		}
		return err
	})
	return lines, err
}

// diffOf is [Plans.SampleDiff] for these items.
func (p *planRecord) diffOf(t *tx, items []planItem) (lines []string) {
	if len(p.Changes) == 0 || !t.bodies.hasPlan(t, p) {
		return nil
	}
	rules := loadPolicy(t).Hide.rules()
	for _, it := range items {
		for _, m := range (&actionBuilder{planRecord: p}).loadPlanned(t, []int64{it.seq}) {
			if !p.needsChanges(m.Stored) {
				continue
			}
			// The diff would show the original, which may have failed in a queue that the caller may not see.
			if m.original != nil && len(seqsInScope(t, []int64{m.original.seq})) == 0 {
				continue
			}
			lines = append(lines, fmt.Sprintf("message %d:", m.seq))
			lines = append(lines, p.parsedChanges().Diff(m.unedited().Stored, rules)...)
		}
	}
	return lines
}

const maxShownBody = 4 << 10

// FirstBody is the body of the first copy that a replay would send. A preview shows it before the start.
type FirstBody struct {
	// Text is decoded, masked and cut to 4 KiB. It is empty for somebody who may not read the bodies of the plan.
	Text string `json:"text,omitempty"`

	// MayBeWrapper is true if the body looks like an error report that has the real message inside.
	MayBeWrapper bool `json:"may_be_wrapper,omitempty"`
}

// Warnings warns if the body may be a wrapper. wrappers is [Preview].Wrappers. If that is not 0, the plan has such a
// warning already, and this one is left out.
func (b FirstBody) Warnings(wrappers int64) []string {
	if !b.MayBeWrapper || wrappers > 0 {
		return nil
	}
	return []string{"the first body " + wrapperWarning}
}

// FirstBody returns the first body of a replay that has not started. It is empty for a plan that edits its messages:
// see [Plans.SampleDiff].
func (ps Plans) FirstBody(ctx context.Context, id int64) (first FirstBody, err error) {
	err = ps.db.read(ctx, "reading a plan's first message", func(t *tx) error {
		p, err := findPlanInScope(t, id)
		if err == nil && oneOf(p.Stage, Ready, Asked) {
			first = p.firstBody(t, p.itemsAfter(t, 0, 1))
		}
		return err
	})
	return first, err
}

// firstBody returns the body of the first of items. If there are none, the plan begins with a held message, whose body
// is in its record.
func (p *planRecord) firstBody(t *tx, items []planItem) (first FirstBody) {
	if p.Kind != Replay || p.edits() {
		return first
	}
	switch {
	case len(items) > 0:
		for _, m := range (&actionBuilder{planRecord: p}).loadPlanned(t, []int64{items[0].seq}) {
			sent := m.unedited().Stored
			first = FirstBody{Text: shownBody(loadPolicy(t).Hide.rules(), sent), MayBeWrapper: moves.MayBeWrapper(sent)}
		}
	case p.HeldBodyRules == t.Counters[counterHideChanges]: // it was masked by the present rules for hidden values
		first.Text = p.HeldBody
	}
	if !t.bodies.hasPlan(t, p) {
		first.Text = ""
	}
	return first
}

// shownBody returns the text of [FirstBody] for m: the body as its consumer would get it in a replay.
func shownBody(rules redact.Rules, m *broker.Stored) string {
	copied := *m
	copied.Message = triage.AsReplayed(m)
	text := masked.Of(rules, &copied, m.Message).Body().Text
	shortened := string(text[:min(len(text), maxShownBody)])
	return strings.ToValidUTF8(strings.ReplaceAll(shortened, "\x00", "\uFFFD"), "\uFFFD")
}

// CanChangeEdit reports whether [Plans.ChangeEdit] may find something to do.
func (p *Plan) CanChangeEdit() bool {
	isBusy := p.Stage.Active() || p.Stage == Choosing
	unfinished := p.ToGo() + p.Fates[FailedAgain] + sum(p.Refused)
	return len(p.Changes) > 0 && !isBusy && unfinished > 0
}

// ChangeEdit corrects the [Request].Changes of a replay that does not run. It cancels that plan, and makes a new one
// with a trial. The new plan has the messages that the old one has not sent, and those that have failed again, whose
// unedited originals it uses. It does nothing before [Plans.Start]. If by has no reason, the new plan keeps the old
// one's.
func (ps Plans) ChangeEdit(ctx context.Context, id int64, changes []string, by Act) (Plan, error) {
	if len(changes) == 0 {
		return Plan{}, errorf(ErrInvalid, "what should change? Give all changes anew, such as set body.currency=EUR")
	}
	if _, err := patch.Parse(changes); err != nil {
		return Plan{}, errorf(ErrInvalid, "%v", err)
	}
	var request Request
	var numbers []int64
	err := ps.change(ctx, id, by, "change the edit of", []Stage{Ready, Asked, Paused, Stopped, Finished, Cancelled}, func(t *tx, p *planRecord) error {
		request = p.Request
		numbers = p.unfinishedMessages(t)
		by.Why = cmp.Or(strings.TrimSpace(by.Why), p.Why)
		switch {
		case p.Kind != Replay:
			return errorf(ErrInvalid, "only a replay can be edited")
		case p.hasUnsettledItems():
			return errorf(ErrConflict, "a copy of plan %d may be on its way: try again in a moment", id)
		case len(numbers) == 0:
			return errorf(ErrConflict, "no message of plan %d waits any more", id)
		}
		if !p.Stage.Final() {
			p.enterStage(t, Cancelled, Act{By: by.By, Why: "its edit was changed, in a new plan"}, "cancelled")
		}
		return nil
	})
	if err != nil {
		return Plan{}, err
	}
	request.Edit = nil
	request.Changes = changes
	request.NoTrial = false
	return ps.newForNumbers(ctx, request, numbers, by)
}

// unfinishedMessages returns the numbers of the plan's messages that still need a replay: those that it has not sent,
// and the stored copies of those that have failed again. The plan's filter may miss such a copy, which has a new
// number, and often another group. So the query reads that number from the item's column "again".
func (p *planRecord) unfinishedMessages(t *tx) (seqs []int64) {
	states := []string{string(Waiting)}
	for _, state := range p.Again { // the other states in which the plan takes a message
		states = append(states, string(state))
	}
	inAnyScope := queryColumn[int64](t, `SELECT DISTINCT s.seq FROM {items} i JOIN {states} s ON s.seq = CASE WHEN i.again > 0 THEN i.again ELSE i.seq END
		WHERE i.plan_id = $1 AND s.plan_id <> $1 AND s.state = ANY($2)`, p.ID, states)
	for some := range slices.Chunk(inAnyScope, walkStep) {
		seqs = append(seqs, seqsInScope(t, some)...)
	}
	slices.Sort(seqs)
	return seqs
}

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
