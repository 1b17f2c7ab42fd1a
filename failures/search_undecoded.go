package failures

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// If a body cannot be decoded, a search cannot tell whether it matches. This section finds such messages, so that a
// result can say how many it could not check.

// countUnreadable counts the bodies in the matching buckets that could not be decoded. It returns 0 if the filter has
// no condition on bodies.
func (s *messageSearch) countUnreadable(t *tx) int64 {
	if len(s.bins) == 0 || !s.root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words || readsValues(c) }) {
		return 0
	}
	seqs, _ := lookUpTerms(t, []searchindex.Term{unreadableBodyTerm}, s.below, allSegments)
	if len(seqs) == 0 {
		return 0
	}
	// Only the newest are examined, so that a store full of them does not slow every search. The + 0 keeps SQLite on
	// the index of seq.
	return queryValue[int64](t, `SELECT count(*) FROM {states} WHERE seq = ANY($1) AND bin + 0 = ANY($2) AND state = ANY($3)`,
		seqs[:min(len(seqs), MaxCounted)], slices.Collect(maps.Keys(s.bins)), s.stateNames())
}

var errNotIndexed = errors.New("its body could not be decoded when it was indexed: run holdfast store reread")

// noteMissedByIndex adds to t.unchecked the messages that a search for words would miss in silence. If a body could not
// be decoded, the index lacks its words, so the search never visits it.
//
// It reads only the newest of these messages, so that a store full of them does not slow every search. Of those, it
// leaves out the ones that fail another condition. It adds all older ones unread, with the last cause found.
func (s *messageSearch) noteMissedByIndex(t *tx) {
	const mostRead = 100
	if t.unchecked == nil || t.unchecked.IndexRead { // nobody asks, or an earlier search has added them
		return
	}
	if !s.usesIndex() || !s.root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words }) {
		return
	}
	t.unchecked.IndexRead = true
	seqs := s.missedByIndex(t)
	if len(seqs) == 0 {
		return
	}
	cause := errors.New("its body could not be decoded")
	toRead := min(len(seqs), mostRead)
	notLoaded := s.eachVisible(t, seqs[:toRead], func(seq int64, _ *namedBin, visible *filter.Message) {
		result := s.root.Eval(func(c *filter.Node) filter.Result {
			if c.Is("state", "upto", "after") { // missedByIndex has applied these, so they rule nothing out here
				return filter.Unknown
			}
			return visible.Test(c)
		})
		if result != filter.No {
			cause = cmp.Or(visible.Doubt, errNotIndexed)
			t.unchecked.Add(seq, cause)
		}
	})
	for _, seq := range seqs[toRead-len(notLoaded):] {
		t.unchecked.Add(seq, cause)
	}
}

// missedByIndex returns the messages that have an undecoded body and a matching bucket and time, and that the index
// does not offer as candidates. They come newest first, from the store's newest [MaxCounted] undecoded ones.
func (s *messageSearch) missedByIndex(t *tx) []int64 {
	undecoded := []searchindex.Term{unreadableBodyTerm}
	seqs, _ := lookUpTerms(t, undecoded, s.cursor, allSegments)
	if len(seqs) == 0 {
		return nil
	}
	seqs = seqs[:min(len(seqs), MaxCounted)]
	alternatives := s.alternatives
	if len(alternatives) == 0 {
		alternatives = append(alternatives, nil) // one lookup, with only the required terms
	}
	for _, terms := range alternatives {
		offeredByIndex, _ := lookUpTerms(t, slices.Concat(undecoded, terms, s.rarestFirst()), s.cursor, allSegments)
		slices.Reverse(offeredByIndex) // ascending, for containsSorted
		seqs = slices.DeleteFunc(seqs, func(seq int64) bool { return containsSorted(offeredByIndex, seq) })
	}
	searchCopy := *s // filterByFacts may move the cursor
	return searchCopy.filterByFacts(t, seqs)
}
