package failures

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// This file counts the matches of a [messageSearch] for each [stateBucket]. The table tallies has the size of each
// bucket, which answers a filter that matches whole buckets. Other matches are counted one by one, up to [MaxCounted].

func (s *messageSearch) count(t *tx) Count {
	buckets, more := s.countByBucket(t)
	return Count{N: buckets.total(), More: more}
}

// countByBucket counts the matches in each bucket. more is true if it had to stop, at [MaxCounted] or at the time
// limit.
func (s *messageSearch) countByBucket(t *tx) (buckets bucketCounts, more bool) {
	if s.countableFromTallies() {
		return s.buckets, false
	}
	// The filter's upper bound is near the newest message, or there is none.
	excludesFewNewer := t.Counters[counterGrouped]-s.below < MaxCounted
	if s.matchesWholeBuckets() && s.after == 0 && excludesFewNewer {
		return s.countWithoutNewer(t), false
	}
	deadline := time.Now().Add(searchTimeout)
	buckets = s.countFromIndex(t, deadline)
	room := MaxCounted - int(buckets.total())
	seqs := s.takeUntil(t, room+1, deadline) // the extra one shows whether there are more
	if counted := seqs[:min(len(seqs), room)]; len(counted) > 0 {
		s.addCounts(t, buckets, counted)
	}
	maps.DeleteFunc(buckets, func(_ stateBucket, n int64) bool { return n == 0 })
	return buckets, len(seqs) > room || !s.ended()
}

// countWithoutNewer counts whole buckets, but only the numbers below s.below, which is a recent one. It subtracts the
// few newer messages from the size of each bucket, and so changes s.buckets. Without the + 0, SQLite would read the
// whole index of bins to get them in order.
func (s *messageSearch) countWithoutNewer(t *tx) bucketCounts {
	var bucket stateBucket
	var n int64
	t.Each(`SELECT bin + 0, state, count(*) FROM {states} WHERE seq >= $1 GROUP BY 1, 2`, sqlArgs{s.below}, sqlArgs{&bucket.bin, (*string)(&bucket.state), &n}, func() {
		s.buckets[bucket] -= n
		if s.buckets[bucket] <= 0 {
			delete(s.buckets, bucket)
		}
	})
	return s.buckets
}

// countFromIndex counts up to [MaxCounted] matches without loading their summaries, if the search index and the buckets
// alone decide what matches. Otherwise it counts none. It may leave the last few to the caller.
func (s *messageSearch) countFromIndex(t *tx, deadline time.Time) bucketCounts {
	const smallestStep = 200
	counts := bucketCounts{}
	if !s.usesIndex() || !s.needsOnlyIndexAndBuckets() {
		return counts
	}
	for room := MaxCounted; room >= smallestStep && !s.ended() && time.Now().Before(deadline); {
		var seqs []int64
		for len(seqs) < room && !s.ended() {
			seqs = append(seqs, s.candidates(t, room-len(seqs))...)
		}
		for len(seqs) > 0 && seqs[len(seqs)-1] <= s.after { // drop those below the filter's lower bound
			seqs = seqs[:len(seqs)-1]
		}
		if len(seqs) > 0 {
			s.addCounts(t, counts, seqs)
			roomAfter := MaxCounted - int(counts.total())
			s.lastBatchMissed = roomAfter == room
			room = roomAfter
		}
	}
	return counts
}

// addCounts adds to counts those of the messages that are in a matching bucket. seqs is in descending order.
//
// In an outage, most neighbouring messages match. It is then much cheaper to count their whole range in the database's
// index, and to subtract the gaps.
func (s *messageSearch) addCounts(t *tx, counts bucketCounts, seqs []int64) {
	add := func(sign int64, query string, args ...any) {
		var bucket stateBucket
		var n int64
		t.Each(query, args, sqlArgs{&bucket.bin, (*string)(&bucket.state), &n}, func() {
			if s.buckets[bucket] > 0 {
				counts[bucket] += sign * n
			}
		})
	}
	// For the + 0, see countWithoutNewer.
	const countListed = `SELECT bin + 0, state, count(*) FROM {states} WHERE seq = ANY($1) GROUP BY 1, 2`
	high, low := seqs[0], seqs[len(seqs)-1]
	gapCount := int(high-low) + 1 - len(seqs)
	rangeLookups := gapCount + len(s.buckets)
	if rangeLookups > len(seqs)/2 { // the range would save too little
		add(1, countListed, seqs)
		return
	}
	add(1, `SELECT bin, state, (SELECT count(*) FROM {states} s WHERE s.bin = t.bin AND s.state = t.state AND -seq >= $1 AND -seq <= $2)
		FROM {tallies} t WHERE state = ANY($3) AND bin = ANY($4) AND n > 0`, -high, -low, s.stateNames(), slices.Collect(maps.Keys(s.bins)))
	var gaps []int64
	for i, next := range seqs[1:] {
		for seq := seqs[i] - 1; seq > next; seq-- {
			gaps = append(gaps, seq)
		}
	}
	if len(gaps) > 0 {
		add(-1, countListed, gaps)
	}
}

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
