package failures

import (
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/triage"
)

// replayHistory tells [moves.Originals] what other plans have sent or will send.
type replayHistory struct {
	brokerNames map[int64]string // by queue id
	seen        map[string]*moves.Originals
	searched    map[[2]int64]bool // by queue id and second of failure
}

func newReplayHistory(brokers map[int64]string) *replayHistory {
	return &replayHistory{brokerNames: brokers, seen: map[string]*moves.Originals{}, searched: map[[2]int64]bool{}}
}

// sentFrom returns the other queue from which this plan or another has a copy of r, if any.
func (f *replayHistory) sentFrom(t *tx, r *parsedMessage) string {
	if len(f.brokerNames) < 2 || r.entry.Reason != "" {
		return ""
	}
	f.addReplayed(t, r)
	return f.add(r.storedMessage)
}

func (f *replayHistory) add(m storedMessage) (first string) {
	name := f.brokerNames[m.queueID]
	if f.seen[name] == nil {
		f.seen[name] = &moves.Originals{}
	}
	return f.seen[name].Plan(m.Stored)
}

// addReplayed adds the messages of other queues that failed in the same second as r, and that a plan has sent or will
// send. A dedup key begins with that second.
func (f *replayHistory) addReplayed(t *tx, r *parsedMessage) {
	second := triage.FailedAt(r.Stored).Unix()
	key := [2]int64{r.queueID, second}
	if second <= 0 || f.searched[key] {
		return
	}
	f.searched[key] = true
	others := queryColumn[int64](t, `SELECT seq FROM {messages} WHERE mark >= $1 AND mark < $2 AND place <> $3 ORDER BY seq`, second<<31, (second+1)<<31, r.queueID)
	for seqs := range slices.Chunk(others, batchLimits.Messages) {
		for rest := replayedOrPlanned(t, seqs); len(rest) > 0; {
			var some []storedMessage
			some, rest = loadBatch(t, rest)
			for _, m := range some {
				f.add(m)
			}
		}
	}
}

func replayedOrPlanned(t *tx, seqs []int64) (found []int64) {
	taken := owningPlans(t, seqs)
	for _, m := range loadStates(t, seqs) {
		if p := taken[m.seq]; p != nil && p.Kind == Replay || oneOf(m.state, Sent, Retrying, Done, FailedAgain, NoNews) {
			found = append(found, m.seq)
		}
	}
	return found
}

// sentLetter is a message that a plan has replayed to a queue.
type sentLetter struct {
	storedMessage
	to Target
}

// sentForOtherGroups returns the replayed dead letters that have the id of m. On Kafka and JetStream that is the original's
// position.
func sentForOtherGroups(t *tx, m storedMessage) (all []sentLetter) {
	if !moves.SharedByGroups(m.Stored) {
		return nil
	}
	seqs, _ := lookUpTerms(t, []searchindex.Term{searchindex.Field("id", triage.LibraryID(m.Stored))}, math.MaxInt64, math.MaxInt32)
	if len(seqs) < 2 {
		return nil
	}
	for _, other := range loadStates(t, seqs) {
		if other.seq == m.seq || !oneOf(other.state, Sent, Retrying, Done, FailedAgain, NoNews) {
			continue
		}
		p, err := findPlan(t, other.plan)
		if err != nil { // retention has removed it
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
