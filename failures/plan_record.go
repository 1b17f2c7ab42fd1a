package failures

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// This file has the stored form of a plan, [planRecord], and of its items.

// planRecord is a plan as it is stored: the public [Plan], and the state that servers need to carry it out. It is
// stored as JSON, so its fields must keep their names.
type planRecord struct {
	Plan

	// Secret is part of each [replayID] of the plan, so that a stranger cannot forge a report on its messages.
	Secret string

	// Operators is a version flag for Filter. It is false in a record from an older release, whose filters had no
	// operators. There, -acme was the word acme, and no negation. See [planRecord.UnmarshalJSON].
	Operators bool

	// These are message numbers.
	Cursor   int64 // the plan has dealt with its messages up to this one
	Reserved int64 // those after Cursor, up to this one, may be in flight
	Last     int64 // its last message
	Newest   int64 // the newest message that it has considered, even if it has left that one out

	// Again has the states, other than [Waiting], in which the plan takes a message: see [Request.Again].
	Again []State `json:",omitempty"`

	// Origins is [Preview].Sources with the brokers. An older release leaves it out: see [planRecord.sources].
	Origins []Source `json:",omitempty"`

	// Places has the ids of the parked and dead-letter queues in which the plan's copies arrive if they fail again.
	Places map[int64]bool

	// Ahead has the numbers of messages beyond Cursor whose outcomes the current trial ignores. Such a message was sent
	// before the trial began. Or it was in doubt, sending it again has failed, and the trial has counted that failure.
	Ahead []int64 `json:",omitempty"`

	// Retried counts the trial's failed copies that their consumers are still retrying. The trial waits for those
	// retries until RetriedBy.
	Retried   int64     `json:",omitempty"`
	RetriedBy time.Time `json:",omitzero"`

	// Releases has an entry for each target, if the plan was scheduled for a release.
	Releases []releaseWatch `json:",omitempty"`

	// Followed is about the messages that have joined a plan which keeps trying.
	Followed followedMessages `json:",omitzero"`

	// OverflowKnown is true once a person was told that the copies may push live messages out of a full queue.
	// RoomChecked is true if a server has checked the targets since the last start: see [planExecutor.checkTargets].
	OverflowKnown, RoomChecked bool `json:",omitempty"`

	// CopiesIn names the dead-letter queues in which the filter has also selected a duplicate of a message that is sent
	// from another queue, as after a fanout. See [replayHistory].
	CopiesIn map[string]bool `json:",omitempty"`

	// Owners maps a dead-letter queue to the only queue that uses it, if the filter names that queue. Dead letters that
	// do not say where they failed are sent there.
	Owners map[string]string `json:",omitempty"`

	// These count held messages (see [HeldPart]). HeldUnlogged were sent, but are not yet in the audit log.
	// HeldFailedAgain were sent, and then parked.
	HeldUnlogged, HeldFailedAgain int64 `json:",omitempty"`

	// HeldBody is the text of [FirstBody] if the first message is a held one, which the store does not have. It is
	// dropped at the start. HeldBodyRules is the value of counterHideChanges when it was masked, and shows whether the
	// rules for hidden values have changed since.
	HeldBody      string `json:",omitempty"`
	HeldBodyRules int64  `json:",omitempty"`

	// Doubts counts the leases in a row that have ended with messages in doubt, and without progress. The plan stops at
	// [maxUnconfirmedLeases].
	Doubts int

	// Token is the fencing token of the server that has the lease on the plan. The lease ends at Until, unless that
	// server renews it.
	Token int64
	Until time.Time
}

func findPlan(t *tx, id int64) (*planRecord, error) {
	if found := queryPlans(t, `WHERE id = $1`, id); len(found) > 0 {
		return found[0], nil
	}
	return nil, planNotFound(id)
}

func planNotFound(id int64) error {
	return errorf(ErrNotFound, "there is no plan %d: see holdfast plan list", id)
}

// openPlans returns the plans that may still send something, oldest first.
func openPlans(t *tx) []*planRecord {
	return queryPlans(t, `WHERE open ORDER BY id`)
}

// reachedAllStored reports whether the plan has dealt with all of its messages that are in the store. Held messages may
// remain: see [planRecord.reachedAll].
func (p *planRecord) reachedAllStored() bool { return p.Cursor >= p.Last }

// hasUnsettledItems reports whether a server has reserved messages, and has not yet recorded whether it has sent them.
func (p *planRecord) hasUnsettledItems() bool { return p.Reserved > p.Cursor }

// mayTake reports whether a message is in a state in which the plan acts on it, and the plan has not done so yet.
func (p *planRecord) mayTake(m messageState) bool {
	return m.plan != p.ID && (m.state == Waiting || oneOf(m.state, p.Again...))
}

// public returns the plan as the caller may see it, with hidden values masked.
func (p *planRecord) public(t *tx) Plan {
	shown := p.retries().countedOnce()
	shown.OnCopy = t.mirrored()
	shown.Held = shown.Held.within(t.scope)
	if len(p.Changes) > 0 {
		shown.Changes = p.parsedChanges().Lines(loadPolicy(t).Hide.rules(), t.bodies.hasPlan(t, p))
	}
	shown.Trial.Error = maskTrialError(t, p.ID, p.Trial.Error)
	if p.Held.Total > 0 && t.mayHaveUnmaskedNotes(p.ID) { // the titles may show what newer rules hide
		shown.Held.Titles = nil
	}
	shown.Note = maskStopReason(t, p.ID, p.Note)
	if t.hasTeams() {
		shown.KeepClosed = loadPolicy(t).shortestFor(t, p.sources(t)).KeepClosed
	}
	if !t.bodies.hasPlan(t, p) {
		shown.Filter = Filter(filter.MaskValues(string(p.Filter)))
	}
	if p.hasUnsettledItems() && !p.Stage.Active() {
		for _, it := range p.inFlightItems(t) {
			if it.mark != InDoubt { // those have their own count
				shown.Unconfirmed++
			}
		}
	}
	return shown
}

// enterStage changes the stage, and writes an event to the audit log, such as "replay started" if happened is
// "started". The caller saves the plan.
func (p *planRecord) enterStage(t *tx, stage Stage, by Act, happened string) {
	if p.Stage == Choosing { // now its messages are known
		p.Why = maskReason(t, p.ID, p.Why)
	}
	if by.By != systemAct.By {
		by.Why = maskReason(t, p.ID, by.Why)
	}
	p.Stage = stage
	p.ChangedAt = t.Now
	p.Note = ""
	if oneOf(stage, Paused, Stopped, Cancelled) {
		p.Note = sanitize(by.Why, maxNote)
	}
	if !oneOf(stage, Ready, Asked) {
		p.HeldBody = ""
	}
	if stage.Final() {
		p.AwaitsRelease = false
	}
	if p.Retry != nil {
		p.Retry.NextAt = time.Time{}
	}
	ranUnattended := p.Release != "" || p.Retry != nil
	if stage == Finished && ranUnattended {
		p.retries().listForResultNotification(t)
	}
	p.auditStage(t, by, happened)
}

// auditStage logs a change of stage. If the plan was made or started, the event counts the messages that are to go.
// Otherwise it counts those that are dealt with. A plan that passes its trial also enters [Running], which is no start:
// by is then the plain systemAct, without a reason.
func (p *planRecord) auditStage(t *tx, by Act, happened string) {
	n := sum(p.Fates) - p.Followed.Retaken // a message that the plan has tried again counts once
	if oneOf(p.Stage, Ready, Asked, Trying, Running) && by != systemAct {
		n = p.ToGo()
	}
	detail := "hash " + p.Hash
	if len(p.Changes) > 0 {
		detail += "; " + p.parsedChanges().What()
	}
	if p.Held.Total > 0 {
		detail += fmt.Sprintf("; %d of its messages were held", p.Held.Total)
	}
	by.audit(t, Event{Action: string(p.Kind) + " " + happened, Plan: p.ID, Count: n, Detail: detail})
}

// countTransition updates the counts of the plan and of its trial for a message that is about to get the state to.
func (p *planRecord) countTransition(m messageState, to State, now time.Time) {
	isNewToPlan := m.plan != p.ID
	if !isNewToPlan {
		p.Fates[m.state]--
		if p.Fates[m.state] == 0 {
			delete(p.Fates, m.state)
		}
	}
	p.Fates[to]++
	isOnTrial := p.Kind == Replay && m.seq > p.Trial.After && !oneOf(m.seq, p.Ahead...)
	if !isOnTrial {
		return
	}
	if isNewToPlan {
		p.Trial.recordSent(now)
	}
	timedOutWithoutReport := m.state == NoNews && !m.hadOutcome
	lacksOutcome := isNewToPlan || m.state == Sent || timedOutWithoutReport
	if lacksOutcome && !oneOf(to, Sent, NoNews) {
		p.Trial.recordOutcome(to != Done)
	}
	p.trial().countRetry(m.state, to)
}

// replayID names the copy of one message in one plan. It travels in a header of the copy, and comes back with the
// report on it.
type replayID struct {
	plan   int64
	secret string
	seq    int64 // the message's number; negative for a [heldItem]
}

func (id replayID) String() string { return fmt.Sprintf("%d-%s.%d", id.plan, id.secret, id.seq) }

func parseReplayID(text string) (id replayID, ok bool) {
	plan, rest, _ := strings.Cut(text, "-")
	secret, seq, _ := strings.Cut(rest, ".")
	id.plan, _ = strconv.ParseInt(plan, 10, 32) // an invalid number fails the comparison below
	id.seq, _ = strconv.ParseInt(seq, 10, 64)
	id.secret = secret
	return id, id.String() == text
}

// redirects reports whether the plan sends any message to another queue than the one in which it has failed.
func (p *planRecord) redirects() bool {
	return p.Queue != "" && !maps.Equal(p.Sources, map[string]bool{p.Queue: true})
}

// These are LIKE patterns for the stored JSON of a plan that edits its messages.
const (
	likePlanWithChanges = `%"changes":%`
	likePlanWithEdit    = `%"edit":%`
)

func (p *planRecord) save(t *tx) {
	t.NextID(counterPlanSaves) // servers poll this counter
	isOpen := !p.Stage.Final() || p.hasUnsettledItems()
	t.Upsert(failuredb.Row{Table: "plans", Key: "id", Replace: "open record"}, p.ID, isOpen, t.EncodeRecord(p))
}

// queryPlans reads plans. rest is the SQL after FROM.
func queryPlans(t *tx, rest string, args ...any) []*planRecord {
	return queryRecords[planRecord](t, `SELECT record FROM {plans} `+rest, args...)
}

// Mark flags a message in a plan that was refused, skipped, in doubt or repeated. Most have none.
type Mark string

// The marks.
const (
	Refused  Mark = "refused"  // the plan has never tried it
	Skipped  Mark = "skipped"  // no copy has arrived
	InDoubt  Mark = "in_doubt" // nobody knows whether its copy has arrived
	Repeated Mark = "repeated" // it was in doubt, and was sent again
)

// Item is one message in one plan.
type Item struct {
	Plan   int64  `json:"plan"`
	Number int64  `json:"number"`
	ID     string `json:"id,omitempty"`

	// State is the message's present state, and ChangedBy the plan that has set it.
	State     State `json:"state"`
	ChangedBy int64 `json:"changed_by,omitempty"`

	// Note explains the mark, or is the error with which the copy has failed. Again is the number under which that
	// failed copy was stored.
	Mark  Mark   `json:"mark,omitempty"`
	Note  string `json:"note,omitempty"`
	Again int64  `json:"again,omitempty"`
}

// Items returns what became of the messages of a plan, oldest first. With troubled, it only
// returns those with a mark or a note.
func (ps Plans) Items(ctx context.Context, id int64, troubled bool, p Paging) (page Page[Item], err error) {
	err = ps.db.read(ctx, "listing the messages of a plan", func(t *tx) error {
		if _, err := findPlanInScope(t, id); err != nil {
			return err
		}
		found := describeItems(t, `i.plan_id = $1 AND i.seq > $2 AND (NOT $3 OR mark <> '' OR note <> '') ORDER BY i.seq LIMIT $4`, id, p.From, troubled, p.size()+1)
		page = pageFrom(found, p, func(i Item) int64 { return i.Number })
		return nil
	})
	return page, err
}

// Samples is how many messages a preview shows.
const Samples = 3

// Sample returns the first few messages that a plan takes.
func (ps Plans) Sample(ctx context.Context, id int64) (some []Summary, err error) {
	err = ps.db.read(ctx, "reading a plan's messages", func(t *tx) error {
		if _, err := findPlanInScope(t, id); err != nil {
			return err
		}
		s, err := newSearch(t, "state:all")
		if err == nil {
			some = s.summaries(t, queryColumn[int64](t, `SELECT seq FROM {items} WHERE plan_id = $1 AND mark <> $2 ORDER BY seq LIMIT $3`, id, string(Refused), Samples))
		}
		return err
	})
	return some, err
}

// itemsOf returns the items of one message in all plans, newest plan first. [negated] explains the minus signs.
func itemsOf(t *tx, seq int64) []Item {
	return describeItems(t, `-i.seq = $1 ORDER BY -i.plan_id`, -seq)
}

func describeItems(t *tx, where string, args ...any) (all []Item) {
	var i Item
	t.Each(`SELECT i.plan_id, i.seq, coalesce(f.id, ''), coalesce(s.state, ''), coalesce(s.plan_id, 0), mark, note, again
		FROM {items} i LEFT JOIN {states} s ON s.seq = i.seq LEFT JOIN {facts} f ON f.seq = i.seq WHERE `+where, args,
		sqlArgs{&i.Plan, &i.Number, &i.ID, (*string)(&i.State), &i.ChangedBy, (*string)(&i.Mark), &i.Note, &i.Again}, func() { all = append(all, i) })
	maskItems(t, all)
	return all
}

// planItem is the stored part of an [Item]. An ordinary send does not write its row, because the plan's cursor and the
// message's state record that.
type planItem struct {
	seq, failedAgainSeq int64 // the numbers of the message, and of its failed copy or 0
	target, storedBytes int   // an index into the plan's Targets, and the size that counts towards a batch's limit
	mark                Mark
	note                string
}

// items returns items of the plan. The condition's parameters begin at $2.
func (p *planRecord) items(t *tx, where string, args ...any) []planItem {
	return findItems(t, `plan_id = $1 AND `+where, append(sqlArgs{p.ID}, args...))
}

// itemsAt returns the plan's items for these message numbers. The "+ 0" keeps the database from using the index by
// plan: PostgreSQL has no statistics on a new plan, and would read all its items for each batch.
func (p *planRecord) itemsAt(t *tx, seqs []int64) []planItem {
	return findItems(t, `-seq = ANY($1) AND plan_id + 0 = $2`, sqlArgs{negated(seqs), p.ID})
}

// negated returns the numbers with the opposite sign. The index that finds the items of a message is on -seq, so a
// query must compare that expression to use it.
func negated(seqs []int64) []int64 {
	keys := make([]int64, len(seqs))
	for i, seq := range seqs {
		keys[i] = -seq
	}
	return keys
}

func findItems(t *tx, where string, args sqlArgs) (all []planItem) {
	var i planItem
	t.Each(`SELECT seq, again, target, weight, mark, note FROM {items} WHERE `+where, args,
		sqlArgs{&i.seq, &i.failedAgainSeq, &i.target, &i.storedBytes, (*string)(&i.mark), &i.note}, func() { all = append(all, i) })
	return all
}

// itemsAfter returns the next n items after a message number, without the refused ones.
func (p *planRecord) itemsAfter(t *tx, seq int64, n int) []planItem {
	return p.items(t, `seq > $2 AND mark <> 'refused' ORDER BY seq LIMIT $3`, seq, n)
}

// updateItem stores the new mark and note of an item, and keeps the plan's counts of marks up to date.
func (p *planRecord) updateItem(t *tx, before, after planItem) {
	if before == after {
		return
	}
	counterOfMark := map[Mark]*int64{InDoubt: &p.InDoubt, Repeated: &p.Repeated}
	if n := counterOfMark[before.mark]; n != nil {
		*n--
	}
	if n := counterOfMark[after.mark]; n != nil {
		*n++
	}
	if after.mark == Skipped {
		countText(&p.Skipped, after.note)
	}
	t.Exec(`UPDATE {items} SET mark = $1, note = $2, again = $3 WHERE plan_id = $4 AND seq = $5`, string(after.mark), after.note, after.failedAgainSeq, p.ID, after.seq)
}

func (i planItem) withMark(mark Mark, note string) planItem {
	i.mark = mark
	i.note = sanitize(note, maxLine)
	return i
}

// itemWithState is an item with the state of its message.
type itemWithState struct {
	planItem
	message messageState
}

// withStates adds the states to items, and sorts them by number. It leaves out those whose message was removed.
func withStates(t *tx, items []planItem) (all []itemWithState) {
	if len(items) == 0 {
		return nil
	}
	all = make([]itemWithState, 0, len(items))
	bySeq := make(map[int64]planItem, len(items))
	seqs := make([]int64, len(items))
	for i, it := range items {
		bySeq[it.seq] = it
		seqs[i] = it.seq
	}
	for _, m := range loadStates(t, seqs) {
		all = append(all, itemWithState{bySeq[m.seq], m})
	}
	return all
}

// owningPlans returns, by message number, the open plan that has yet to deal with each of these messages. A message
// belongs to at most one such plan, and no other plan takes it meanwhile.
func owningPlans(t *tx, seqs []int64) map[int64]*planRecord {
	ownerOf := map[int64]*planRecord{}
	for _, p := range openPlans(t) {
		for _, it := range p.itemsAt(t, seqs) {
			// A plan has dealt with its messages up to Cursor. A cancelled one keeps only those that may be in flight,
			// which are up to Reserved.
			isReleased := p.Stage.Final() && it.seq > p.Reserved
			if it.seq > p.Cursor && !isReleased && p.maySend(it) {
				ownerOf[it.seq] = p
			}
		}
	}
	return ownerOf
}

// sentBeforeNote is the note of an item that an earlier plan may have delivered. Even its first copy in this plan gets
// [broker.HeaderRepeat]. It is a note, and not the mark [InDoubt], because that mark is about this plan's own copy, and
// may keep the plan from sending.
const sentBeforeNote = "an earlier plan may have delivered it"

// leftInDoubt returns the set of those messages that some plan has marked [InDoubt].
func leftInDoubt(t *tx, seqs []int64) map[int64]bool {
	doubtful := map[int64]bool{}
	for _, seq := range queryColumn[int64](t, `SELECT seq FROM {items} WHERE -seq = ANY($1) AND mark = 'in_doubt'`, negated(seqs)) {
		doubtful[seq] = true
	}
	return doubtful
}

// maySend reports whether the mark of an item lets the plan send it.
func (p *planRecord) maySend(it planItem) bool {
	if it.mark == InDoubt {
		return !p.LeaveDoubtful
	}
	return it.mark == ""
}
