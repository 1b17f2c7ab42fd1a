package failures

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// This file records what became of the copies that a replay has sent. Each copy has a [replayID] in a header, which
// leads from a report back to its plan and its message. Start with [recordOutcomes].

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
		if id == "" && entry.Reason == "" && oneOf(entry.OriginQueue, awaitedQueues()...) {
			id = cmp.Or(edited.take(t, m), recoverReplayID(t, m))
		}
		if id != "" {
			all = append(all, replayOutcome{broker.News{Copy: id, Queue: entry.OriginQueue, Fate: broker.FatePark.String(), Error: m.errorText}, m.seq})
		}
	}
	return all
}

// recoverReplayID returns the replay id of a new failure whose consumer has dropped the headers of the replay, or "".
// It looks for an equal message that was sent to the same queue, and has no outcome. Without it, a trial would miss the
// failure, and assume success.
func recoverReplayID(t *tx, failed *parsedMessage) string {
	term, ok := failed.identityTerm()
	if !ok {
		return ""
	}
	seqs, _ := lookUpTerms(t, []searchindex.Term{term}, failed.seq, math.MaxInt32)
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
func (r *parsedMessage) identityTerm() (searchindex.Term, bool) {
	id := outcome.Identity(r.Stored)
	if id == r.libraryID {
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
			t.RequireDurable() // the broker deletes a receipt once it is acknowledged
			p.applyOutcomes(t, bySeq)
			p.held().applyOutcomes(t, bySeq)
			p.save(t)
		}
	}
}

// applyOutcomes gives the plan's stored messages the states that their outcomes call for, and notes each error in the
// item. It also records which release each target's consumer runs.
func (p *planRecord) applyOutcomes(t *tx, bySeq map[int64][]replayOutcome) {
	var seqs []int64
	for seq := range bySeq {
		seqs = append(seqs, seq)
	}
	byNewState, releases := map[State][]messageState{}, map[int]string{}
	items := withStates(t, p.itemsAt(t, seqs))
	lines := p.errorLines(t, items, bySeq)
	for _, it := range items {
		if !p.mayHaveSent(it) {
			continue
		}
		report := highestPriorityOutcome(t, bySeq[it.seq], p.Targets[it.target])
		to := stateByFate[report.Fate]
		if to == "" || outcomePriority[to] < outcomePriority[it.message.state] {
			continue
		}
		updated := it.withOutcome(report, lines[it.seq])
		p.updateItem(t, it.planItem, updated)
		if to != Done {
			p.Trial.Error = updated.note
		}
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
		updateQueueStatus(t, p.Targets[target], func(s *Sighting) {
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
	inFlight := it.mark == "" && p.Cursor < it.seq && it.seq <= p.Reserved
	return it.message.plan == p.ID || p.mayTake(it.message) && (inFlight || it.mark == InDoubt)
}

// highestPriorityOutcome returns the outcome that counts for a copy, or the zero value. It ignores outcomes from other
// queues than the target, because a handler may pass its headers on to new messages.
func highestPriorityOutcome(t *tx, all []replayOutcome, target Target) (best replayOutcome) {
	for _, report := range all {
		isOfTarget := oneOf(report.Queue, target.Queue, "") || t.queueNames().Means(target.Broker, target.Queue, report.Queue)
		if isOfTarget && outcomePriority[stateByFate[report.Fate]] >= outcomePriority[stateByFate[best.Fate]] {
			best = report
		}
	}
	return best
}

// hasOutcome reports whether the item's note shows that a consumer has reported on the copy. If the item has a mark,
// the note may explain that instead, and so proves nothing.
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

// Sighting is the last polled status of a queue to which a replay sends. A server polls it for the preview's warnings,
// and during the trial.
type Sighting struct {
	// At is zero until the first poll. Trouble says why the poll has failed, or why the queue's consumers would not get
	// a replay.
	At      time.Time `json:"at,omitzero"`
	Trouble string    `json:"trouble,omitempty"`

	// Ready is how many messages wait for the Consumers. Each is -1 if the broker does not say.
	Consumers int `json:"consumers"`
	Ready     int `json:"ready"`

	// EmptyAt is when the queue was last seen with neither messages nor consumers.
	EmptyAt time.Time `json:"empty_at,omitzero"`

	// Detour and Redelivers are as in [broker.Depth].
	Detour     bool          `json:"detour,omitempty"`
	Redelivers time.Duration `json:"redelivers_ns,omitempty"`

	// Rules are the broker's rules that may drop or refuse copies. Limits has them as sentences. If Typed is false, the
	// poll was made by an older release or with [Broker].Limits, and only Limits is complete.
	Rules  QueueRules `json:"rules,omitzero"`
	Typed  bool       `json:"typed,omitempty"`
	Limits []string   `json:"limits,omitempty"`

	// Release is the release that a consumer of the queue ran at ReleaseAt, according to its receipt.
	Release   string    `json:"release,omitempty"`
	ReleaseAt time.Time `json:"release_at,omitzero"`
}

// pollFailed tells the two uses of Trouble apart. After a successful poll it repeats Rules.Unread, which says that the
// queue's consumers would not get a replay.
func (s *Sighting) pollFailed() bool { return s.Trouble != "" && s.Rules.Unread == "" }

// withQueueStatus returns a copy of the targets, in which Seen is the stored result of each queue's last poll.
func withQueueStatus(t *tx, targets []Target) (seen []Target) {
	var queues []string
	for _, target := range targets {
		queues = append(queues, target.Queue)
	}
	known := map[[2]string]Sighting{}
	for _, target := range queryRecords[Target](t, `SELECT record FROM {queues} WHERE queue = ANY($1)`, queues) {
		known[[2]string{target.Broker, target.Queue}] = target.Seen
	}
	for _, target := range targets {
		target.Seen = known[[2]string{target.Broker, target.Queue}]
		seen = append(seen, target)
	}
	return seen
}

// updateQueueStatus changes the stored [Sighting] of a target's queue, which all plans share.
func updateQueueStatus(t *tx, of Target, change func(*Sighting)) {
	target := withQueueStatus(t, []Target{{Broker: of.Broker, Queue: of.Queue}})[0]
	change(&target.Seen)
	t.NextID(counterPlanSaves) // announces the change to whoever polls the counters
	t.Upsert(failuredb.Row{Table: "queues", Key: "queue broker", Replace: "record"},
		target.Queue, target.Broker, t.EncodeRecord(target))
}
