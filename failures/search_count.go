package failures

import (
	"maps"
	"slices"
	"time"
)

func (s *messageSearch) count(t *tx) Count {
	buckets, more := s.countByBucket(t)
	return Count{N: buckets.total(), More: more}
}

// countByBucket counts the matches in each bucket, and reports whether it had to stop.
func (s *messageSearch) countByBucket(t *tx) (buckets bucketCounts, more bool) {
	if s.countableFromTallies() {
		return s.buckets, false
	}
	if s.matchesWholeBuckets() && s.after == 0 && t.Counters[counterGrouped]-s.below < MaxCounted {
		return s.countWithoutNewer(t), false
	}
	deadline := time.Now().Add(searchTimeout)
	buckets = s.countFromIndex(t, deadline)
	left := MaxCounted - int(buckets.total())
	seqs := s.takeUntil(t, left+1, deadline)
	if counted := seqs[:min(len(seqs), left)]; len(counted) > 0 {
		s.addCounts(t, buckets, counted)
	}
	maps.DeleteFunc(buckets, func(_ stateBucket, n int64) bool { return n == 0 })
	return buckets, len(seqs) > left || !s.ended()
}

// countWithoutNewer counts up to a recent number. It takes the few messages above that from the tallies.
// Without the + 0, SQLite would read the whole index of bins to get them in order.
func (s *messageSearch) countWithoutNewer(t *tx) bucketCounts {
	var at stateBucket
	var n int64
	t.Each(`SELECT bin + 0, state, count(*) FROM {states} WHERE seq >= $1 GROUP BY 1, 2`, sqlArgs{s.below}, sqlArgs{&at.bin, (*string)(&at.state), &n}, func() {
		s.buckets[at] -= n
		if s.buckets[at] <= 0 {
			delete(s.buckets, at)
		}
	})
	return s.buckets
}

// countFromIndex counts up to [MaxCounted] matches within the database, if the index and the buckets decide what
// matches. It may leave the last few to the caller.
func (s *messageSearch) countFromIndex(t *tx, deadline time.Time) bucketCounts {
	const smallestStep = 200
	counts := bucketCounts{}
	if !s.usesIndex() || len(s.scanned)+len(s.numbers) > 0 || !s.since.IsZero() || !s.before.IsZero() {
		return counts
	}
	for left := MaxCounted; left >= smallestStep && !s.ended() && time.Now().Before(deadline); {
		var seqs []int64
		for len(seqs) < left && !s.ended() {
			seqs = append(seqs, s.candidates(t, left-len(seqs))...)
		}
		for len(seqs) > 0 && seqs[len(seqs)-1] <= s.after {
			seqs = seqs[:len(seqs)-1]
		}
		if len(seqs) > 0 {
			s.addCounts(t, counts, seqs)
			now := MaxCounted - int(counts.total())
			left, s.lastBatchMissed = now, now == left
		}
	}
	return counts
}

// addCounts counts those of the messages, highest first, that are in a matching bucket. In an outage most neighbours
// match. It is then much cheaper to count their whole range, and to subtract the others.
func (s *messageSearch) addCounts(t *tx, counts bucketCounts, seqs []int64) {
	add := func(sign int64, query string, args ...any) {
		var at stateBucket
		var n int64
		t.Each(query, args, sqlArgs{&at.bin, (*string)(&at.state), &n}, func() {
			if s.buckets[at] > 0 {
				counts[at] += sign * n
			}
		})
	}
	const listed = `SELECT bin + 0, state, count(*) FROM {states} WHERE seq = ANY($1) GROUP BY 1, 2`
	high, low := seqs[0], seqs[len(seqs)-1]
	if others := int(high-low) + 1 - len(seqs); others+len(s.buckets) > len(seqs)/2 {
		add(1, listed, seqs)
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
		add(-1, listed, gaps)
	}
}
