package failures

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// A [messageSearch] gets its candidates, newest first, in one of two ways. If the filter has words or names numbers,
// [messageSearch.candidates] takes them from the search index or the filter. Otherwise [messageSearch.newestInBuckets]
// lists the matching buckets.

// newestInBuckets returns the n highest numbers below the cursor in the matching buckets. It merges the buckets: it
// asks each for its highest number, its head, and reads on only in those that can contribute. So it needs only the
// index by bucket, and does not pass over the rows of other buckets.
func (s *messageSearch) newestInBuckets(t *tx, n int) (seqs []int64) {
	const fewBuckets = 16
	if len(s.buckets) <= fewBuckets && t.SharesRoundTrips() { // the database takes several queries in one round trip
		return s.newestOfEachBucket(t, n)
	}
	type head struct {
		stateBucket
		seq int64
	}
	var heads []head
	var h head
	t.Each(`SELECT bin, state, coalesce((SELECT seq FROM {states} s WHERE s.bin = t.bin AND s.state = t.state AND -seq > $1 ORDER BY -seq LIMIT 1), 0) AS head
		FROM {tallies} t WHERE state = ANY($2) AND bin = ANY($3) AND n > 0 ORDER BY head DESC LIMIT $4`,
		sqlArgs{-s.cursor, s.stateNames(), slices.Collect(maps.Keys(s.bins)), n}, sqlArgs{&h.bin, (*string)(&h.state), &h.seq}, func() {
			if h.seq > s.after {
				heads = append(heads, h)
				seqs = append(seqs, h.seq)
			}
		})
	for _, h := range heads {
		floor := s.after // only a higher number can get into the result
		if len(seqs) == n {
			floor = seqs[n-1]
		}
		if h.seq <= floor { // the remaining heads are lower still
			break
		}
		seqs = descending(append(seqs, newestBetween(t, h.stateBucket, floor, h.seq, n)...))
		seqs = seqs[:min(n, len(seqs))]
	}
	return seqs
}

// newestOfEachBucket has the result of [messageSearch.newestInBuckets]. It reads more rows, in one round trip.
func (s *messageSearch) newestOfEachBucket(t *tx, n int) (seqs []int64) {
	var reads []func()
	for bucket := range s.buckets {
		reads = append(reads, func() {
			some := newestBetween(t, bucket, s.after, s.cursor, n)
			seqs = append(seqs, some...)
		})
	}
	t.Together(reads...)
	return descending(seqs)[:min(n, len(seqs))]
}

// newestBetween returns up to n numbers of a bucket between two exclusive bounds, highest first. The index is on -seq,
// so the query compares that.
func newestBetween(t *tx, bucket stateBucket, above, below int64, n int) []int64 {
	return queryColumn[int64](t, `SELECT seq FROM {states} WHERE bin = $1 AND state = $2 AND -seq > $3 AND -seq < $4 ORDER BY -seq LIMIT $5`,
		bucket.bin, string(bucket.state), -below, -above, n)
}

// A search reads one segment of the index first, and twice as many each time, up to maxSegmentsPerRead. After a read
// without any candidate it reads many more, because the word is rare.
const (
	maxSegmentsPerRead        = 8
	segmentsPerReadOfRareWord = 128
)

// candidates returns up to n more numbers that the search index gives for the filter's terms, or that the filter names,
// and moves the cursor past them. They may be in any bucket.
func (s *messageSearch) candidates(t *tx, n int) []int64 {
	// A common word has many candidates in other buckets. Jump to the next message that is in a matching one.
	if s.lastBatchMissed && len(s.pending) > n {
		nextInBucket := append(s.newestInBuckets(t, 1), 0) // the 0 ends the search if there is none
		s.cursor = nextInBucket[0] + 1
	}
	for len(s.pending) > 0 && s.pending[0] >= s.cursor {
		s.pending = s.pending[1:]
	}
	if len(s.pending) == 0 && s.indexCursor > 0 {
		s.pending, s.indexCursor = s.lookUp(t)
		s.segmentsPerRead = min(2*s.segmentsPerRead, maxSegmentsPerRead)
		if len(s.pending) == 0 {
			s.segmentsPerRead = segmentsPerReadOfRareWord
		}
	}
	// The next call drops what this one returns, because the cursor has passed it by then.
	if len(s.pending) <= n {
		s.cursor = s.indexCursor
		return s.pending
	}
	s.cursor = s.pending[n-1]
	return s.pending[:n]
}

// lookUp returns the candidates in the next segments of the search index, highest first. from is the number at which
// the oldest of those segments begins, or 0 at the end of the index. If the filter has alternatives, as with OR, each
// is looked up in the same segments.
func (s *messageSearch) lookUp(t *tx) (found []int64, from int64) {
	below := min(s.indexCursor, s.cursor)
	if len(s.alternatives) == 0 {
		return lookUpTerms(t, s.rarestFirst(), below, s.segmentsPerRead)
	}
	for _, terms := range s.alternatives {
		some, next := lookUpTerms(t, slices.Concat(terms, s.rarestFirst()), below, s.segmentsPerRead)
		found = slices.Compact(descending(append(found, some...)))
		from = next
	}
	return found, from
}

// indexAlternatives finds out how the search index can narrow down the matches of n. It returns sets of terms, so that
// each match has all terms of at least one set: for "a OR (b c)", these could be {a} and {b}. It returns nil if a match
// need not have any term.
func indexAlternatives(n *filter.Node) (sets [][]searchindex.Term) {
	switch {
	case n.Kind == filter.Not, n.Wild():
		return nil
	case n.Kind == filter.Words:
		words := parsedFilter{terms: map[searchindex.Term]int{}}
		words.addWords(n)
		return append(sets, words.rarestFirst())
	case n.Kind == filter.Field && indexedFields[n.Name] != nil:
		return append(sets, []searchindex.Term{searchindex.Field(n.Name, n.Value)})
	}
	for _, child := range n.Children {
		some := indexAlternatives(child)
		if n.Kind == filter.All && some != nil { // each match also matches this child
			return some
		}
		if n.Kind == filter.Any && some == nil { // a match of this child need not have any term
			return nil
		}
		sets = append(sets, some...)
	}
	return sets
}
