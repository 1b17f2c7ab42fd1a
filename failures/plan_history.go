package failures

import (
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/triage"
)

// One failure can leave several dead letters: an exchange may route it to several dead-letter queues, and several
// consumer groups may fail on the same record. Replaying them all would deliver the message more than once. This
// section finds which of them earlier plans have sent, and package moves decides whether another one would be a repeat.

// replayHistory finds, for a new plan, the dead letters whose duplicate in another dead-letter queue is already sent or
// planned.
type replayHistory struct {
	brokerNames map[int64]string            // by the id of a [Place]
	seen        map[string]*moves.Originals // the messages that are sent or planned, by broker name
	searched    map[[2]int64]bool           // the pairs of a place's id and a Unix second whose duplicates are loaded
}

func newReplayHistory(brokers map[int64]string) *replayHistory {
	return &replayHistory{brokerNames: brokers, seen: map[string]*moves.Originals{}, searched: map[[2]int64]bool{}}
}

// sentFrom returns the other dead-letter queue from which this plan or another sends a duplicate of m. If there is
// none, it returns "", and records that m is sent.
func (h *replayHistory) sentFrom(t *tx, m *parsedMessage) string {
	if len(h.brokerNames) < 2 || m.entry.Reason != "" { // there is no other queue, or Holdfast has parked m in just one
		return ""
	}
	h.loadReplayedDuplicates(t, m)
	return h.add(m.storedMessage)
}

// add records that m is sent. If a duplicate of m from another queue is recorded already, it returns that queue
// instead.
func (h *replayHistory) add(m storedMessage) (sentFrom string) {
	brokerName := h.brokerNames[m.queueID]
	if h.seen[brokerName] == nil {
		h.seen[brokerName] = &moves.Originals{}
	}
	return h.seen[brokerName].Plan(m.Stored)
}

// loadReplayedDuplicates records the possible duplicates of m that a plan has sent or will send: the messages of other
// dead-letter queues that failed in the same second.
func (h *replayHistory) loadReplayedDuplicates(t *tx, m *parsedMessage) {
	second := triage.FailedAt(m.Stored).Unix()
	key := [2]int64{m.queueID, second}
	if second <= 0 || h.searched[key] {
		return
	}
	h.searched[key] = true
	// The indexed column mark has the second of the failure above its lowest 31 bits: see [newIncomingMessage].
	others := queryColumn[int64](t, `SELECT seq FROM {messages} WHERE mark >= $1 AND mark < $2 AND place <> $3 ORDER BY seq`, second<<31, (second+1)<<31, m.queueID)
	for seqs := range slices.Chunk(others, batchLimits.Messages) {
		for rest := replayedOrPlanned(t, seqs); len(rest) > 0; {
			var some []storedMessage
			some, rest = loadBatch(t, rest)
			for _, other := range some {
				h.add(other)
			}
		}
	}
}

func replayedOrPlanned(t *tx, seqs []int64) (found []int64) {
	ownerOf := owningPlans(t, seqs)
	for _, m := range loadStates(t, seqs) {
		isPlanned := ownerOf[m.seq] != nil && ownerOf[m.seq].Kind == Replay
		if isPlanned || wasReplayed(m.state) {
			found = append(found, m.seq)
		}
	}
	return found
}

func wasReplayed(s State) bool { return oneOf(s, Sent, Retrying, Done, FailedAgain, NoNews) }

// sentLetter is a message that a plan has replayed to a queue.
type sentLetter struct {
	storedMessage
	to Target
}

// sentForOtherGroups returns the dead letters that other consumer groups have left for the same record as m, if a plan
// has replayed them. They share its id, which on Kafka and JetStream is the position of the record.
func sentForOtherGroups(t *tx, m storedMessage) (all []sentLetter) {
	if !moves.SharedByGroups(m.Stored) {
		return nil
	}
	const noUpperBound = math.MaxInt64
	sameID := searchindex.Field("id", triage.LibraryID(m.Stored))
	seqs, _ := lookUpTerms(t, []searchindex.Term{sameID}, noUpperBound, allSegments)
	if len(seqs) < 2 { // one is m itself
		return nil
	}
	for _, other := range loadStates(t, seqs) {
		if other.seq == m.seq || !wasReplayed(other.state) {
			continue
		}
		p, err := findPlan(t, other.plan)
		if err != nil { // retention has removed the plan
			continue
		}
		for _, it := range p.itemsAt(t, []int64{other.seq}) {
			for _, letter := range loadMessages(t, []int64{other.seq}) {
				all = append(all, sentLetter{letter, p.Targets[it.target]})
			}
		}
	}
	return all
}
