package failures

import (
	"cmp"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// This file records what became of the copies that a replay has sent. Each copy has a [replayID] in a header, which
// leads from a report back to its plan and its message. An outcome comes from a receipt, from the consumer's inbox,
// from silence, or from a copy that fails again. Start with [recordOutcomes].

// replayOutcome reports what happened to a replayed message. It comes from a consumer's receipt, from a record in the
// consumer's inbox, or from the copy itself, if that has failed and reached the store again.
type replayOutcome struct {
	broker.News
	failedAgainSeq int64 // the number under which the failed copy was stored, or 0
}

// stateByFate gives a message its state from what the consumer has done with the copy.
var stateByFate = map[string]State{
	broker.FateDone.String(): Done, broker.FateDiscard.String(): Done,
	broker.FateDelay.String(): Retrying, broker.FateHold.String(): Retrying,
	broker.FatePark.String(): FailedAgain,
}

// outcomePriority orders outcomes, which may come twice and in any order. If one of two copies was processed and the
// other parked, a person has to know of the parked one.
var outcomePriority = map[State]int{Retrying: 1, Done: 2, FailedAgain: 3}

// outcomesFromArrivals returns an outcome for each new message that is a replayed copy, and so has failed again.
func outcomesFromArrivals(t *tx, parsed []*parsedMessage) (all []replayOutcome) {
	awaitedQueues := sync.OnceValue(func() []string {
		return queryColumn[string](t, `SELECT DISTINCT queue FROM {tallies} t JOIN {bins} b ON b.id = t.bin WHERE state IN ('sent', 'no_news') AND n > 0`)
	})
	edited := editedCopies{}
	for _, m := range parsed {
		entry := &m.entry
		id := m.copyID()
		mayHaveLostID := id == "" && entry.Reason == "" // Holdfast's consumers record a reason, and keep the headers
		if mayHaveLostID && oneOf(entry.OriginQueue, awaitedQueues()...) {
			id = cmp.Or(edited.take(t, m), recoverReplayID(t, m))
		}
		if id != "" {
			parked := broker.News{Copy: id, Queue: entry.OriginQueue, Fate: broker.FatePark.String(), Error: m.errorText}
			all = append(all, replayOutcome{News: parked, failedAgainSeq: m.seq})
		}
	}
	return all
}

// recoverReplayID returns the replay id of a new failure whose consumer has dropped the headers of the replay, or "".
// It looks for an equal message that was replayed to the same queue, and has no outcome yet. Otherwise the plan would
// miss the failure, and its [Trial] would take the silence for success.
func recoverReplayID(t *tx, failed *parsedMessage) string {
	term, ok := failed.identityTerm()
	if !ok {
		return ""
	}
	seqs, _ := lookUpTerms(t, []searchindex.Term{term}, failed.seq, allSegments) // among the earlier messages
	for _, m := range loadStates(t, seqs[:min(len(seqs), maxCandidateOriginals)]) {
		if !oneOf(m.state, Sent, NoNews) {
			continue
		}
		if p, err := findPlan(t, m.plan); err == nil && p.sentTo(t, m.seq) == failed.entry.OriginQueue {
			return replayID{p.ID, p.Secret, m.seq}.String()
		}
	}
	return ""
}

// maxCandidateOriginals bounds the search for the original of a copy.
const maxCandidateOriginals = 1000

// identityTerm returns the term under which the search index has the messages with the same [outcome.Identity]. It
// reports false if the message has none. If the identity is a library's message id, it uses the field "id", which every
// release has indexed.
func (m *parsedMessage) identityTerm() (_ searchindex.Term, ok bool) {
	id := outcome.Identity(m.Stored)
	if id == m.libraryID {
		return searchindex.Field("id", id), id != ""
	}
	return searchindex.Field("identity", id), id != ""
}

// sentTo returns the target queue of a message, or "" if the plan does not have the message.
func (p *planRecord) sentTo(t *tx, seq int64) (queue string) {
	for _, it := range p.items(t, `seq = $2`, seq) {
		queue = p.Targets[it.target].Queue
	}
	return queue
}

// recordOutcomes applies outcomes to their plans. It ignores those that are not about a copy sent by a plan of this
// store.
func recordOutcomes(t *tx, all []replayOutcome) {
	byPlan := map[replayID]map[int64][]replayOutcome{} // by plan and secret, and then by message number
	for _, report := range all {
		if id, ok := parseReplayID(report.Copy); ok && stateByFate[report.Fate] != "" {
			key := replayID{plan: id.plan, secret: id.secret}
			if byPlan[key] == nil {
				byPlan[key] = map[int64][]replayOutcome{}
			}
			byPlan[key][id.seq] = append(byPlan[key][id.seq], report)
		}
	}
	for id, bySeq := range byPlan {
		if p, err := findPlan(t, id.plan); err == nil && p.Secret == id.secret && p.Kind == Replay {
			t.RequireDurable() // the broker deletes an acknowledged receipt, so a loss of this write must be noticed
			p.applyOutcomes(t, bySeq)
			p.held().applyOutcomes(t, bySeq)
			p.save(t)
		}
	}
}

// applyOutcomes gives the plan's stored messages the states that their outcomes call for. It notes each error in the
// message's item, which is its entry in the plan. It also records which release each target's consumer runs.
func (p *planRecord) applyOutcomes(t *tx, bySeq map[int64][]replayOutcome) {
	var seqs []int64
	for seq := range bySeq {
		seqs = append(seqs, seq)
	}
	byNewState := map[State][]messageState{}
	releases := map[int]string{} // by target index
	items := withStates(t, p.itemsAt(t, seqs))
	errorLines := p.errorLines(t, items, bySeq)
	for _, it := range items {
		if !p.mayHaveSent(it) {
			continue
		}
		report := highestPriorityOutcome(t, bySeq[it.seq], p.Targets[it.target])
		to := stateByFate[report.Fate]
		if to == "" || outcomePriority[to] < outcomePriority[it.message.state] {
			continue
		}
		updated := it.withOutcome(report, errorLines[it.seq])
		p.updateItem(t, it.planItem, updated)
		if to != Done {
			p.Trial.Error = updated.note
		}
		// If the consumer will retry the copy after a delay, the trial waits for that.
		p.trial().expectRetry(t, it.message.state, report.Fate)
		it.message.hadOutcome = it.hasOutcome()
		byNewState[to] = append(byNewState[to], it.message)
		if report.Release != "" {
			releases[it.target] = sanitize(report.Release, maxName)
		}
	}
	for to, messages := range byNewState {
		changeState(t, messages, to, p)
	}
	for target, release := range releases {
		updateQueueStatus(t, p.Targets[target], func(s *Observation) {
			s.Release = release
			s.ReleaseAt = t.Now
		})
	}
}

// errorLines returns one line of the error of each failed copy, by message number, without hidden values.
func (p *planRecord) errorLines(t *tx, items []itemWithState, bySeq map[int64][]replayOutcome) map[int64]string {
	lines := map[int64]string{}
	for _, it := range items {
		if report := highestPriorityOutcome(t, bySeq[it.seq], p.Targets[it.target]); report.Error != "" {
			lines[it.seq] = fingerprint.Line(report.Error)
		}
	}
	maskNotes(t, p.ID, lines)
	return lines
}

// mayHaveSent reports whether an outcome for an item is credible, because this plan was the last to send the message,
// or may be sending it. An outcome can arrive before the broker's confirm is recorded.
func (p *planRecord) mayHaveSent(it itemWithState) bool {
	if it.message.plan == p.ID {
		return true
	}
	isInOpenBatch := p.Cursor < it.seq && it.seq <= p.Reserved
	inFlight := it.mark == "" && isInOpenBatch // it has no mark such as [Refused] or [InDoubt]
	unconfirmed := inFlight || it.mark == InDoubt
	return unconfirmed && p.mayTake(it.message)
}

// highestPriorityOutcome returns the outcome that counts for a copy, or the zero value. It ignores outcomes from other
// queues than the target, because a handler may pass its headers on to new messages.
func highestPriorityOutcome(t *tx, all []replayOutcome, target Target) (best replayOutcome) {
	for _, report := range all {
		isOfTarget := oneOf(report.Queue, target.Queue, "") || t.queueNames().Means(target.Broker, target.Queue, report.Queue)
		ranksAtLeastAsHigh := outcomePriority[stateByFate[report.Fate]] >= outcomePriority[stateByFate[best.Fate]]
		if isOfTarget && ranksAtLeastAsHigh { // of equal ones, the last wins
			best = report
		}
	}
	return best
}

// hasOutcome reports whether the item's note shows that a consumer has reported on the copy. If the item has a mark,
// such as [InDoubt], the note may be the reason for that mark, and so proves nothing.
func (i planItem) hasOutcome() bool { return i.mark == "" && !oneOf(i.note, "", sentBeforeNote) }

func (i planItem) withOutcome(report replayOutcome, errorLine string) planItem {
	i.failedAgainSeq = cmp.Or(report.failedAgainSeq, i.failedAgainSeq)
	if i.mark == InDoubt { // the outcome proves that the copy has arrived
		i.mark = ""
	}
	if report.Fate == broker.FateDiscard.String() {
		return i.withMark(i.mark, "its consumer has dropped it: "+errorLine)
	}
	return i.withMark(i.mark, errorLine)
}
