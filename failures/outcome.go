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

// replayOutcome reports what happened to a replayed message. It comes from a receipt, from a record in an inbox, or
// from a copy that was stored again under the number failedAgainSeq.
type replayOutcome struct {
	broker.News
	failedAgainSeq int64
}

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
	awaited := sync.OnceValue(func() []string {
		return queryColumn[string](t, `SELECT DISTINCT queue FROM {tallies} t JOIN {bins} b ON b.id = t.bin WHERE state IN ('sent', 'no_news') AND n > 0`)
	})
	edited := editedCopies{}
	for _, r := range parsed {
		e := &r.entry
		id := r.copyID()
		if id == "" && e.Reason == "" && oneOf(e.OriginQueue, awaited()...) {
			id = cmp.Or(edited.take(t, r), recoverReplayID(t, r))
		}
		if id != "" {
			all = append(all, replayOutcome{broker.News{Copy: id, Queue: e.OriginQueue, Fate: broker.FatePark.String(), Error: r.errorText}, r.seq})
		}
	}
	return all
}

// recoverReplayID finds a replay whose headers the consumer has dropped. A trial would take such failures for silence.
func recoverReplayID(t *tx, r *parsedMessage) string {
	term, ok := r.identityTerm()
	if !ok {
		return ""
	}
	seqs, _ := lookUpTerms(t, []searchindex.Term{term}, r.seq, math.MaxInt32)
	for _, m := range loadStates(t, seqs[:min(len(seqs), maxEqualLetters)]) {
		if !oneOf(m.state, Sent, NoNews) {
			continue
		}
		if p, err := findPlan(t, m.plan); err == nil && p.sentTo(t, m.seq) == r.entry.OriginQueue {
			return replayID{p.ID, p.Secret, m.seq}.String()
		}
	}
	return ""
}

// maxEqualLetters bounds the search for the original of a copy.
const maxEqualLetters = 1000

// identityTerm finds the messages with the same [outcome.Identity]. Every release has indexed a library's id.
func (r *parsedMessage) identityTerm() (searchindex.Term, bool) {
	id := outcome.Identity(r.Stored)
	if id == r.libraryID {
		return searchindex.Field("id", id), id != ""
	}
	return searchindex.Field("identity", id), id != ""
}

func (p *planRecord) sentTo(t *tx, seq int64) (queue string) {
	for _, it := range p.items(t, `seq = $2`, seq) {
		queue = p.Targets[it.target].Queue
	}
	return queue
}

// recordOutcomes applies outcomes. It ignores those that are not about a copy sent by a plan of this store.
func recordOutcomes(t *tx, all []replayOutcome) {
	byPlan := map[replayID]map[int64][]replayOutcome{}
	for _, n := range all {
		if id, ok := parseReplayID(n.Copy); ok && stateByFate[n.Fate] != "" {
			key := replayID{plan: id.plan, secret: id.secret}
			if byPlan[key] == nil {
				byPlan[key] = map[int64][]replayOutcome{}
			}
			byPlan[key][id.seq] = append(byPlan[key][id.seq], n)
		}
	}
	for id, bySeq := range byPlan {
		if p, err := findPlan(t, id.plan); err == nil && p.Secret == id.secret && p.Kind == Replay {
			t.RequireDurable() // the broker forgets a receipt
			p.applyOutcomes(t, bySeq)
			p.held().applyOutcomes(t, bySeq)
			p.save(t)
		}
	}
}

func (p *planRecord) applyOutcomes(t *tx, bySeq map[int64][]replayOutcome) {
	var seqs []int64
	for seq := range bySeq {
		seqs = append(seqs, seq)
	}
	moves, releases := map[State][]messageState{}, map[int]string{}
	items := withStates(t, p.itemsAt(t, seqs))
	lines := p.errorLines(t, items, bySeq)
	for _, it := range items {
		if !p.mayHaveSent(it) {
			continue
		}
		n := highestPriorityOutcome(t, bySeq[it.seq], p.Targets[it.target])
		to := stateByFate[n.Fate]
		if to == "" || outcomePriority[to] < outcomePriority[it.message.state] {
			continue
		}
		now := it.withOutcome(n, lines[it.seq])
		p.updateItem(t, it.planItem, now)
		if to != Done {
			p.Trial.Error = now.note
		}
		p.trial().expectRetry(t, it.message.state, n.Fate)
		it.message.hadOutcome = it.hasOutcome()
		moves[to] = append(moves[to], it.message)
		if n.Release != "" {
			releases[it.target] = sanitize(n.Release, maxName)
		}
	}
	for to, messages := range moves {
		changeState(t, messages, to, p)
	}
	for target, release := range releases {
		updateQueueStatus(t, p.Targets[target], func(s *Sighting) {
			s.Release = release
			s.ReleaseAt = t.Now
		})
	}
}

// errorLines returns the cause of each failed copy, without hidden values.
func (p *planRecord) errorLines(t *tx, items []itemWithState, bySeq map[int64][]replayOutcome) map[int64]string {
	lines := map[int64]string{}
	for _, it := range items {
		if n := highestPriorityOutcome(t, bySeq[it.seq], p.Targets[it.target]); n.Error != "" {
			lines[it.seq] = fingerprint.Line(n.Error)
		}
	}
	maskNotes(t, p.ID, lines)
	return lines
}

// mayHaveSent reports whether the plan has sent the message last, or may have. An outcome can arrive before the
// confirm is recorded.
func (p *planRecord) mayHaveSent(it itemWithState) bool {
	inFlight := it.mark == "" && p.Cursor < it.seq && it.seq <= p.Reserved
	return it.message.plan == p.ID || p.mayTake(it.message) && (inFlight || it.mark == InDoubt)
}

// highestPriorityOutcome ignores outcomes from other queues: a handler may pass its headers on to new messages.
func highestPriorityOutcome(t *tx, all []replayOutcome, target Target) (best replayOutcome) {
	for _, n := range all {
		isOfTarget := oneOf(n.Queue, target.Queue, "") || t.queueNames().Means(target.Broker, target.Queue, n.Queue)
		if isOfTarget && outcomePriority[stateByFate[n.Fate]] >= outcomePriority[stateByFate[best.Fate]] {
			best = n
		}
	}
	return best
}

// hasOutcome reports whether the note is certainly a consumer's error. With a mark, it may explain that instead.
func (i planItem) hasOutcome() bool { return i.mark == "" && !oneOf(i.note, "", sentBeforeNote) }

func (i planItem) withOutcome(n replayOutcome, errorLine string) planItem {
	i.failedAgainSeq = cmp.Or(n.failedAgainSeq, i.failedAgainSeq)
	if i.mark == InDoubt {
		i.mark = ""
	}
	if n.Fate == broker.FateDiscard.String() {
		return i.withMark(i.mark, "its consumer has dropped it: "+errorLine)
	}
	return i.withMark(i.mark, errorLine)
}

// Sighting is the last polled status of a queue. A server polls it while a replay to it is ready or on trial.
type Sighting struct {
	// At is zero until the first poll. Trouble says why the poll has failed.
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

	// Rules are the broker's rules that may drop or refuse copies. Limits has them as sentences. Unless Typed is true,
	// only Limits is complete.
	Rules  QueueRules `json:"rules,omitzero"`
	Typed  bool       `json:"typed,omitempty"`
	Limits []string   `json:"limits,omitempty"`

	// Release is the one that a consumer ran at ReleaseAt, as its receipt says.
	Release   string    `json:"release,omitempty"`
	ReleaseAt time.Time `json:"release_at,omitzero"`
}

// pollFailed tells the two uses of Trouble apart. After a successful poll it repeats Rules.Unread, which says that the
// queue's consumers would not get a replay.
func (s *Sighting) pollFailed() bool { return s.Trouble != "" && s.Rules.Unread == "" }

// withQueueStatus returns a copy of the targets with Seen.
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

func updateQueueStatus(t *tx, of Target, change func(*Sighting)) {
	target := withQueueStatus(t, []Target{{Broker: of.Broker, Queue: of.Queue}})[0]
	change(&target.Seen)
	t.NextID(counterPlanSaves)
	t.Upsert(failuredb.Row{Table: "queues", Key: "queue broker", Replace: "record"},
		target.Queue, target.Broker, t.EncodeRecord(target))
}
