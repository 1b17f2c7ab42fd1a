package failures

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// countUnreadable counts the undecoded bodies in the buckets of a search that depends on bodies.
func (s *messageSearch) countUnreadable(t *tx) int64 {
	if len(s.bins) == 0 || !s.root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words || readsValues(c) }) {
		return 0
	}
	seqs, _ := lookUpTerms(t, []searchindex.Term{unreadableBodyTerm}, s.below, math.MaxInt32)
	if len(seqs) == 0 {
		return 0
	}
	// Only the newest are examined, so that a store full of them does not slow every search. The + 0 keeps SQLite on the index of seq.
	return queryValue[int64](t, `SELECT count(*) FROM {states} WHERE seq = ANY($1) AND bin + 0 = ANY($2) AND state = ANY($3)`,
		seqs[:min(len(seqs), MaxCounted)], slices.Collect(maps.Keys(s.bins)), s.stateNames())
}

var errNotIndexed = errors.New("its body could not be decoded when it was indexed: run holdfast store reread")

// noteMissedByIndex notes the undecoded bodies that a search for words never visits, because the index lacks their words.
// It reads only the newest, so that a store full of them does not slow every search. The others are assumed to be like those.
func (s *messageSearch) noteMissedByIndex(t *tx) {
	const mostRead = 100
	if t.unchecked == nil || t.unchecked.IndexRead || !s.usesIndex() || !s.root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words }) {
		return
	}
	t.unchecked.IndexRead = true
	seqs := s.missedByIndex(t)
	if len(seqs) == 0 {
		return
	}
	cause := errors.New("its body could not be decoded")
	read := min(len(seqs), mostRead)
	rest := s.eachVisible(t, seqs[:read], func(seq int64, _ *namedBin, seen *filter.Message) {
		result := s.root.Eval(func(c *filter.Node) filter.Result {
			if c.Is("state", "upto", "after") { // missedByIndex has applied these
				return filter.Unknown
			}
			return seen.Test(c)
		})
		if result != filter.No {
			cause = cmp.Or(seen.Doubt, errNotIndexed)
			t.unchecked.Add(seq, cause)
		}
	})
	for _, seq := range seqs[read-len(rest):] {
		t.unchecked.Add(seq, cause)
	}
}

// missedByIndex returns those bodies, newest first, among the store's newest [MaxCounted] undecoded ones.
func (s *messageSearch) missedByIndex(t *tx) []int64 {
	undecoded := []searchindex.Term{unreadableBodyTerm}
	seqs, _ := lookUpTerms(t, undecoded, s.cursor, math.MaxInt32)
	if len(seqs) == 0 {
		return nil
	}
	seqs = seqs[:min(len(seqs), MaxCounted)]
	alternatives := s.alternatives
	if len(alternatives) == 0 {
		alternatives = append(alternatives, nil)
	}
	for _, terms := range alternatives {
		visited, _ := lookUpTerms(t, slices.Concat(undecoded, terms, s.rarestFirst()), s.cursor, math.MaxInt32)
		slices.Reverse(visited)
		seqs = slices.DeleteFunc(seqs, func(seq int64) bool { return containsSorted(visited, seq) })
	}
	aside := *s // filterByFacts may move the cursor
	return aside.filterByFacts(t, seqs)
}
