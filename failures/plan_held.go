package failures

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// A replay can return held messages early, along with its stored messages.
//
// This file keeps the state of each held message of a plan, as a [heldItem]. hold_request.go finds the messages. The
// [planBuilder] adds them to a plan, and the [planExecutor] sends them.

// HeldPart counts the messages of a replay that are held on the broker: see [Request].IncludeHeld. A plan sends them
// after its stored ones. The plan's other counts include them.
type HeldPart struct {
	// Total is how many held messages the plan has, and ToGo how many of those it has not reached.
	Total int64 `json:"total,omitempty"`
	ToGo  int64 `json:"to_go,omitempty"`

	// Gone counts those that were no longer in their hold queue when the plan came to them. Left counts those that the
	// plan leaves there, because it was told to keep trying or to wait for a release. Their consumer tries both kinds
	// again by itself.
	Gone int64 `json:"gone,omitempty"`
	Left int64 `json:"left,omitempty"`

	// WithoutTrial is how many of Total are sent without a trial, after all others, because no report on them can come.
	// That only happens in a [Mirror], on a broker whose driver is no [broker.Watcher] or lacks the permission to
	// watch.
	WithoutTrial int64 `json:"without_trial,omitempty"`

	// Titles has the titles of their groups, by id. The store may not know these groups.
	Titles map[string]string `json:"titles,omitempty"`

	// LeftOut are not part of Total.
	LeftOut []HeldLeftOut `json:"left_out,omitempty"`
}

// HeldLeftOut are held messages that a replay does not take. They come back when their hold ends.
type HeldLeftOut struct {
	Broker string `json:"broker"`
	Queue  string `json:"queue"`
	Count  int64  `json:"count,omitempty"` // 0 if it is not known
	Why    string `json:"why"`

	// Missed is true if the replay should have taken them, but could not read them.
	Missed bool `json:"missed,omitempty"`

	// Postponed is true if their handler has asked for the wait. They have not failed.
	Postponed bool `json:"postponed,omitempty"`
}

func (h HeldLeftOut) String() string {
	what := "any held messages"
	if h.Count > 0 {
		what = textfmt.Amount(h.Count, "held message")
	}
	return what + " of " + h.Queue + ": " + h.Why
}

// Missed reports whether the replay may lack held messages that it should have taken.
func (h *HeldPart) Missed() bool {
	return slices.ContainsFunc(h.LeftOut, func(l HeldLeftOut) bool { return l.Missed })
}

// A held item has one of these states, or one that a stored message can have. It begins as [Waiting].
const (
	heldGone    State = "gone"     // see [HeldPart].Gone
	heldLeft    State = "left"     // see [HeldPart].Left
	heldSkipped State = "skipped"  // like the mark [Skipped]
	heldInDoubt State = "in_doubt" // like the mark [InDoubt]
)

// heldItem is one held message in one plan.
type heldItem struct {
	number  int64 // counts from 1 in each plan; a [replayID] has it negated, unlike a stored message's number
	target  int   // an index into the plan's Targets
	state   State
	onTrial bool       // the current trial has counted it as sent
	digest  heldDigest // recognises the message in its hold queue
}

// heldView groups the methods of a plan that concern its held messages. It has no state of its own.
type heldView struct{ *planRecord }

func (p *planRecord) held() heldView { return heldView{p} }

// reachedAll reports whether the plan has dealt with all its messages, stored and held.
func (p *planRecord) reachedAll() bool { return p.reachedAllStored() && p.Held.ToGo == 0 }

// restNeedsNoTrial reports whether all that the plan has left to send are the messages of [HeldPart].WithoutTrial,
// which come last.
func (p heldView) restNeedsNoTrial() bool {
	return p.reachedAllStored() && p.Held.ToGo > 0 && p.Held.ToGo <= p.Held.WithoutTrial
}

// items returns held items of the plan, in order. The condition's parameters begin at $2.
func (p heldView) items(t *tx, where string, args ...any) (all []heldItem) {
	var it heldItem
	var digest []byte
	t.Each(`SELECT number, target, state, on_trial, digest FROM {held_items} WHERE plan_id = $1 AND `+where+` ORDER BY number`, append(sqlArgs{p.ID}, args...),
		sqlArgs{&it.number, &it.target, (*string)(&it.state), &it.onTrial, &digest}, func() {
			copy(it.digest[:], digest)
			all = append(all, it)
		})
	return all
}

// change is the only way in which the state of a held item changes. It updates the counts of the plan and of its trial.
// The caller counts skipped items by their reason, and saves the plan.
func (p heldView) change(t *tx, items []heldItem, to State) {
	numbersByOnTrial := map[bool][]int64{}
	for _, it := range items {
		p.addToCount(it.state, -1)
		p.addToCount(to, 1)
		if oneOf(to, States()...) { // it was sent, or has an outcome
			it.onTrial = p.countForTrial(it, to, t.Now)
		}
		numbersByOnTrial[it.onTrial] = append(numbersByOnTrial[it.onTrial], it.number)
	}
	for onTrial, numbers := range numbersByOnTrial {
		t.Exec(`UPDATE {held_items} SET state = $1, on_trial = $2, changed_at = $3 WHERE plan_id = $4 AND number = ANY($5)`,
			string(to), onTrial, microsOf(t.Now), p.ID, numbers)
	}
}

// addToCount adds n to the plan's count for a state.
func (p heldView) addToCount(s State, n int64) {
	switch s {
	case Waiting:
		p.Held.ToGo += n
	case heldGone:
		p.Held.Gone += n
	case heldLeft:
		p.Held.Left += n
	case heldInDoubt:
		p.InDoubt += n
	case heldSkipped: // these are counted by their reason
	default:
		p.Fates[s] += n
		if p.Fates[s] == 0 {
			delete(p.Fates, s)
		}
	}
}

// countForTrial updates the trial for an item that gets the state to, and reports whether the item belongs to the
// current trial. The outcome of a copy from an earlier trial neither passes nor stops this one.
func (p heldView) countForTrial(it heldItem, to State, now time.Time) (onTrial bool) {
	isNewlySent := !wasReplayed(it.state)
	if isNewlySent {
		p.HeldUnlogged++
		p.Trial.recordSent(now)
	}
	if !isNewlySent && !it.onTrial {
		return false
	}
	lacksOutcome := isNewlySent || oneOf(it.state, Sent, NoNews)
	if lacksOutcome && !oneOf(to, Sent, NoNews) {
		p.Trial.recordOutcome(to != Done)
	}
	p.trial().countRetry(it.state, to)
	return true
}

// beginTrial keeps the items that earlier trials have sent from counting in the new one.
func (p heldView) beginTrial(t *tx) {
	if p.Held.Total > 0 {
		t.Exec(`UPDATE {held_items} SET on_trial = $1 WHERE plan_id = $2 AND on_trial`, false, p.ID)
	}
}

// applyOutcomes records the consumers' reports on held items, as [planRecord.applyOutcomes] does for stored ones. It
// also accepts an outcome for an item that is not recorded as sent, because the outcome proves that a copy has arrived.
func (p heldView) applyOutcomes(t *tx, bySeq map[int64][]replayOutcome) {
	if p.Held.Total == 0 {
		return
	}
	changes := map[State][]heldItem{}
	numbers := negated(slices.Collect(maps.Keys(bySeq))) // a replay id has the negated number of a held item
	for _, it := range p.items(t, `number = ANY($2) AND state <> $3`, numbers, string(heldSkipped)) {
		report := highestPriorityOutcome(t, bySeq[-it.number], p.Targets[it.target])
		to := stateByFate[report.Fate]
		if to == "" || outcomePriority[to] < outcomePriority[it.state] {
			continue
		}
		if to != Done {
			p.Trial.Error = p.errorLine(t, report)
		}
		if to == FailedAgain && it.state != FailedAgain {
			p.HeldFailedAgain++
		}
		p.trial().expectRetry(t, it.state, report.Fate)
		changes[to] = append(changes[to], it)
	}
	for to, items := range changes {
		p.change(t, items, to)
	}
}

// errorLine returns one line of the error of a failed copy. An error may quote hidden values, and only the stored copy
// shows what those are. So if values are hidden and the copy is not stored, the error is not shown.
func (p heldView) errorLine(t *tx, report replayOutcome) string {
	lines := map[int64]string{report.failedAgainSeq: textfmt.WithoutCredentials(fingerprint.Line(report.Error))}
	maskNotes(t, p.ID, lines)
	return sanitize(lines[report.failedAgainSeq], maxLine)
}

// leaveToConsumer takes the unsent held messages out of a plan that keeps trying or waits for a release. Their consumer
// tries them again anyway, just as that plan would.
func (p heldView) leaveToConsumer(t *tx) {
	if p.Held.ToGo > 0 {
		p.change(t, p.items(t, `state = $2`, string(Waiting)), heldLeft)
	}
}

// checkSchedule refuses to schedule a plan that would have nothing to send after leaveToConsumer.
func (p heldView) checkSchedule() error {
	if p.Held.ToGo > 0 && p.reachedAllStored() {
		return errorf(ErrConflict, "plan %d has only held messages left, which their consumer tries again by itself: start it now, or cancel it", p.ID)
	}
	return nil
}

// logSent writes one event to the audit log for the held messages that were sent since the last one.
func (p heldView) logSent(t *tx) {
	if p.HeldUnlogged > 0 {
		systemAct.audit(t, Event{Action: "held messages replayed", Plan: p.ID, Count: p.HeldUnlogged})
		p.HeldUnlogged = 0
	}
}

// expireHeldItems gives the state [NoNews] to the held items whose outcomes are overdue.
func expireHeldItems(t *tx) {
	const overdue = `state = ANY($2) AND changed_at < $3`
	states := stateNames([]State{Sent, Retrying})
	before := microsOf(t.Now.Add(-outcomeTimeout))
	for _, p := range queryPlans(t, `WHERE id IN (SELECT plan_id FROM {held_items} WHERE state = ANY($1) AND changed_at < $2)`, states, before) {
		p.held().change(t, p.held().items(t, overdue, states, before), NoNews)
		p.save(t)
	}
}

// pruneHeldItems removes the held items of closed plans after the policy's KeepClosed. The plans keep their counts.
func pruneHeldItems(ctx context.Context, db database) error {
	return db.write(ctx, "removing the held messages of old plans", func(t *tx) error {
		t.Exec(`DELETE FROM {held_items} WHERE changed_at < $1 AND plan_id NOT IN (SELECT id FROM {plans} WHERE open)`,
			microsOf(t.Now.Add(-loadPolicy(t).KeepClosed)))
		return nil
	})
}
