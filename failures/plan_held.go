package failures

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// HeldPart is about the messages of a replay that are held on the broker: see [Request].IncludeHeld. A plan sends them
// after its stored ones. Its other counts include them.
type HeldPart struct {
	// Total is how many it has, and ToGo how many of those it has not reached.
	Total int64 `json:"total,omitempty"`
	ToGo  int64 `json:"to_go,omitempty"`

	// Gone had left their hold when the plan came to them. Left stay in it, because the plan was scheduled.
	// Their consumer returns both.
	Gone int64 `json:"gone,omitempty"`
	Left int64 `json:"left,omitempty"`

	// WithoutTrial of Total are sent without a trial, after all others, because no report on them can come. That only
	// happens in a [Mirror], on a broker whose driver is no [broker.Watcher] or may not watch.
	WithoutTrial int64 `json:"without_trial,omitempty"`

	// Titles has those of their groups, which the store may not know.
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

	// Missed is true if the replay should have taken them.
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

// A held item has one of these states, or that of a stored message.
const (
	heldGone    State = "gone"
	heldLeft    State = "left"
	heldSkipped State = "skipped"
	heldInDoubt State = "in_doubt"
)

// heldItem is one held message in one plan. Its copy has the negated number in its replay id.
type heldItem struct {
	number  int64
	target  int
	state   State
	onTrial bool // the current trial has counted it as sent
	digest  heldDigest
}

// heldView has the rules for a plan's held messages. The state stays in the record and in the items.
type heldView struct{ *planRecord }

func (p *planRecord) held() heldView { return heldView{p} }

func (p *planRecord) reachedAll() bool { return p.Cursor >= p.Last && p.Held.ToGo == 0 }

// trialIsOver reports whether the plan has only messages left that need no trial. Those are the last ones that it sends.
func (p heldView) trialIsOver() bool {
	return p.Cursor >= p.Last && p.Held.ToGo > 0 && p.Held.ToGo <= p.Held.WithoutTrial
}

// items takes a condition whose parameters begin at $2.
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

// change is the only way in which the state of a held item changes. The caller counts the skipped ones, and saves the plan.
func (p heldView) change(t *tx, items []heldItem, to State) {
	byTrial := map[bool][]int64{}
	for _, it := range items {
		p.count(it.state, -1)
		p.count(to, 1)
		if oneOf(to, States()...) {
			it.onTrial = p.countForTrial(it, to, t.Now)
		}
		byTrial[it.onTrial] = append(byTrial[it.onTrial], it.number)
	}
	for onTrial, numbers := range byTrial {
		t.Exec(`UPDATE {held_items} SET state = $1, on_trial = $2, changed_at = $3 WHERE plan_id = $4 AND number = ANY($5)`,
			string(to), onTrial, microsOf(t.Now), p.ID, numbers)
	}
}

func (p heldView) count(s State, n int64) {
	switch s {
	case Waiting:
		p.Held.ToGo += n
	case heldGone:
		p.Held.Gone += n
	case heldLeft:
		p.Held.Left += n
	case heldInDoubt:
		p.InDoubt += n
	case heldSkipped:
	default:
		p.Fates[s] += n
		if p.Fates[s] == 0 {
			delete(p.Fates, s)
		}
	}
}

// countForTrial reports whether the current trial has the item. The outcome of an earlier trial's copy neither passes nor stops it.
func (p heldView) countForTrial(it heldItem, to State, now time.Time) (onTrial bool) {
	first := !oneOf(it.state, Sent, Retrying, Done, FailedAgain, NoNews)
	if first {
		p.HeldUnlogged++
		p.Trial.recordSent(now)
	}
	if !first && !it.onTrial {
		return false
	}
	if (first || oneOf(it.state, Sent, NoNews)) && !oneOf(to, Sent, NoNews) {
		p.Trial.recordOutcome(to != Done)
	}
	p.trial().countRetry(it.state, to)
	return true
}

func (p heldView) beginTrial(t *tx) {
	if p.Held.Total > 0 {
		t.Exec(`UPDATE {held_items} SET on_trial = $1 WHERE plan_id = $2 AND on_trial`, false, p.ID)
	}
}

// applyOutcomes also takes one for an item that is not recorded as sent, because it proves that a copy has arrived.
func (p heldView) applyOutcomes(t *tx, bySeq map[int64][]replayOutcome) {
	if p.Held.Total == 0 {
		return
	}
	changes := map[State][]heldItem{}
	for _, it := range p.items(t, `number = ANY($2) AND state <> $3`, negated(slices.Collect(maps.Keys(bySeq))), string(heldSkipped)) {
		n := highestPriorityOutcome(t, bySeq[-it.number], p.Targets[it.target])
		to := stateByFate[n.Fate]
		if to == "" || outcomePriority[to] < outcomePriority[it.state] {
			continue
		}
		if to != Done {
			p.Trial.Error = p.errorLine(t, n)
		}
		if to == FailedAgain && it.state != FailedAgain {
			p.HeldFailedAgain++
		}
		p.trial().expectRetry(t, it.state, n.Fate)
		changes[to] = append(changes[to], it)
	}
	for to, items := range changes {
		p.change(t, items, to)
	}
}

// errorLine masks by the copy, if that was stored. Otherwise nothing says which values the error may quote.
func (p heldView) errorLine(t *tx, n replayOutcome) string {
	lines := map[int64]string{n.failedAgainSeq: textfmt.WithoutCredentials(fingerprint.Line(n.Error))}
	maskNotes(t, p.ID, lines)
	return sanitize(lines[n.failedAgainSeq], maxLine)
}

// leave is for a plan that goes on by itself. A consumer tries its held messages again, just as that plan would.
func (p heldView) leave(t *tx) {
	if p.Held.ToGo > 0 {
		p.change(t, p.items(t, `state = $2`, string(Waiting)), heldLeft)
	}
}

// leaveIfScheduled is for a plan that an older release has scheduled.
func (p heldView) leaveIfScheduled(t *tx) {
	if p.Retry != nil || p.Release != "" {
		p.leave(t)
	}
}

func (p heldView) checkSchedule() error {
	if p.Held.ToGo > 0 && p.Cursor >= p.Last {
		return errorf(ErrConflict, "plan %d has only held messages left, which their consumer tries again by itself: start it now, or cancel it", p.ID)
	}
	return nil
}

func (p heldView) logSent(t *tx) {
	if p.HeldUnlogged > 0 {
		systemAct.audit(t, Event{Action: "held messages replayed", Plan: p.ID, Count: p.HeldUnlogged})
		p.HeldUnlogged = 0
	}
}

// recount is for a record that an older release has written.
func (p heldView) recount(t *tx) {
	var state string
	var n int64
	t.Each(`SELECT state, count(*) FROM {held_items} WHERE plan_id = $1 GROUP BY state`, sqlArgs{p.ID}, sqlArgs{&state, &n}, func() {
		p.Held.Total += n
		switch State(state) {
		case Waiting, heldGone, heldLeft:
			p.count(State(state), n)
		case FailedAgain:
			p.HeldFailedAgain = n
		}
	})
}

// addHeld adds the held messages after the stored ones. Those that get no trial come last.
func (pb *planBuilder) addHeld(t *tx) {
	taken := heldInOpenPlans(t, pb.holds)
	var rows []sqlArgs
	for _, a := range reportedFirst(pb.holds) {
		pb.Held.LeftOut = append(pb.Held.LeftOut, a.LeftOut...)
		if len(a.Messages)+len(a.Refused)+len(a.LeftOut) > 0 {
			pb.addSource(a.Source)
		}
		for why, n := range a.Refused {
			addCount(&pb.Refused, why, n)
		}
		for _, m := range a.Messages {
			switch other := taken[heldDigest(m.Digest)]; {
			case int(pb.Total) == pb.limit:
				pb.Beyond++
			case other != 0:
				pb.Taken[other]++
			default:
				target := pb.countHeld(t, &a, m)
				rows = append(rows, sqlArgs{pb.ID, pb.Held.Total, target, string(Waiting), false, microsOf(t.Now), m.Digest})
			}
		}
	}
	if pb.dry == nil {
		insertRows(t, "held_items", "plan_id number target state on_trial changed_at digest", rows)
	}
}

func reportedFirst(answers []holdAnswer) []holdAnswer {
	var reported, unreported []holdAnswer
	for _, a := range answers {
		if a.Unreported {
			unreported = append(unreported, a)
		} else {
			reported = append(reported, a)
		}
	}
	return append(reported, unreported...)
}

func (pb *planBuilder) countHeld(t *tx, a *holdAnswer, m heldMessage) (target int) {
	if pb.Total == 0 {
		pb.HeldBody = a.Body
		pb.HeldBodyRules = t.Counters[counterHideChanges]
	}
	pb.Total++
	pb.Held.Total++
	pb.Held.ToGo++
	pb.hash.Write(m.Digest)
	countText(&pb.Groups, m.Group)
	if _, listed := pb.Groups[m.Group]; listed && pb.Held.Titles[m.Group] == "" {
		pb.addHeldGroup(t, m.Group, a.Titles[m.Group])
	}
	target = pb.targetIndex(a.Source.Broker, a.Source.Queue)
	pb.Targets[target].Count++
	pb.Targets[target].Bytes += int64(m.Size)
	pb.Targets[target].Ours = true
	pb.Targets[target].FailedIn = a.Release
	if a.Unreported {
		pb.Held.WithoutTrial++
	} else {
		pb.patience = max(pb.patience, outcome.Failure{Reports: true}.TimeToRepeat())
	}
	return target
}

func (pb *planBuilder) addHeldGroup(t *tx, group, title string) {
	if pb.Held.Titles == nil {
		pb.Held.Titles = map[string]string{}
	}
	pb.Held.Titles[group] = title
	if pb.dry == nil {
		t.InsertMissing(`INSERT INTO {plan_groups} (group_id, plan_id) SELECT id, CAST($1 AS integer) FROM {groups} WHERE id = $2`, pb.ID, group)
	}
}

// heldInOpenPlans returns the plan that has yet to send each message.
func heldInOpenPlans(t *tx, answers []holdAnswer) map[heldDigest]int64 {
	taken := map[heldDigest]int64{}
	if len(answers) == 0 {
		return taken
	}
	for _, p := range openPlans(t) {
		if p.Held.ToGo > 0 && !p.Stage.Final() {
			for _, it := range p.held().items(t, `state = $2`, string(Waiting)) {
				taken[it.digest] = p.ID
			}
		}
	}
	return taken
}

// expireHeldItems stops waiting for outcomes that are overdue.
func expireHeldItems(t *tx) {
	if !t.HasHeldItems() {
		return
	}
	const overdue = `state = ANY($2) AND changed_at < $3`
	states, before := stateNames([]State{Sent, Retrying}), microsOf(t.Now.Add(-outcomeTimeout))
	for _, p := range queryPlans(t, `WHERE id IN (SELECT plan_id FROM {held_items} WHERE state = ANY($1) AND changed_at < $2)`, states, before) {
		p.held().change(t, p.held().items(t, overdue, states, before), NoNews)
		p.save(t)
	}
}

// pruneHeldItems removes those of plans that have ended. The plans keep their counts.
func pruneHeldItems(ctx context.Context, db database) error {
	return db.write(ctx, "removing the held messages of old plans", func(t *tx) error {
		if t.HasHeldItems() {
			t.Exec(`DELETE FROM {held_items} WHERE changed_at < $1 AND plan_id NOT IN (SELECT id FROM {plans} WHERE open)`,
				microsOf(t.Now.Add(-loadPolicy(t).KeepClosed)))
		}
		return nil
	})
}
