package failures

import (
	"maps"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/filter"
	"github.com/holdfast-mq/holdfast/internal/searchindex"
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
