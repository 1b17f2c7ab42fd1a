package failures

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/triage"
)

// copyFinder keeps a replay from sending a failure that an exchange has put into several queues more than once.
type copyFinder struct {
	brokers  map[int64]string // by place
	seen     map[string]triage.Copies
	searched map[[2]int64]bool // by place and second of failure
}

func newCopyFinder(brokers map[int64]string) *copyFinder {
	return &copyFinder{brokers: brokers, seen: map[string]triage.Copies{}, searched: map[[2]int64]bool{}}
}

// refusal says why r stays, if this plan or another has a copy of it from another queue.
func (f *copyFinder) refusal(t *tx, r *reading) string {
	if len(f.brokers) < 2 || r.entry.Reason != "" {
		return ""
	}
	f.addReplayed(t, r)
	if first := f.add(r.stored); first != "" {
		return fmt.Sprintf("a plan already has its copy from %s: discard this one", first)
	}
	return ""
}

func (f *copyFinder) add(m stored) (first string) {
	name := f.brokers[m.place]
	if f.seen[name] == nil {
		f.seen[name] = triage.Copies{}
	}
	return f.seen[name].Add(m.Stored)
}

// addReplayed adds the messages of other queues that failed in the same second as r, and that a
// plan has sent or will send. A mark begins with that second.
func (f *copyFinder) addReplayed(t *tx, r *reading) {
	second := triage.FailedAt(r.Stored).Unix()
	key := [2]int64{r.place, second}
	if second <= 0 || f.searched[key] {
		return
	}
	f.searched[key] = true
	others := column[int64](t, `SELECT seq FROM {messages} WHERE mark >= $1 AND mark < $2 AND place <> $3 ORDER BY seq`, second<<31, (second+1)<<31, r.place)
	for seqs := range slices.Chunk(others, batch.Messages) {
		for rest := inReplays(t, seqs); len(rest) > 0; {
			var some []stored
			some, rest = loadBatch(t, rest)
			for _, m := range some {
				f.add(m)
			}
		}
	}
}

func inReplays(t *tx, seqs []int64) (found []int64) {
	taken := takenBy(t, seqs)
	for _, m := range standings(t, seqs) {
		if p := taken[m.seq]; p != nil && p.Kind == Replay || oneOf(m.state, Sent, Retrying, Done, FailedAgain, NoNews) {
			found = append(found, m.seq)
		}
	}
	return found
}
