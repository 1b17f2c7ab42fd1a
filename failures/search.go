package failures

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"
)

// shelf is a bin with the names that people know it by.
type shelf struct {
	bin
	root, broker, placeName string
}

// search walks through the messages that match a filter, from the newest to the oldest. It may
// go on in another transaction.
type search struct {
	*query
	shelves map[int64]*shelf
	slots   tallies

	// cursor is the number below which nothing was examined. It is 0 at the end.
	cursor int64

	// pending are candidates that the filter names or the index has given, highest first.
	// The index was read down to indexed, and is read in growing steps.
	pending []int64
	indexed int64
	runs    int
	inVain  bool // none of the last candidates has matched
}

func newSearch(t *tx, f Filter) (*search, error) {
	q, err := f.parse(t.now)
	if err != nil {
		return nil, err
	}
	for i, start := range q.groups {
		g, err := findGroup(t, start)
		if err != nil {
			return nil, err
		}
		q.groups[i] = g.ID
	}
	s := &search{query: q, shelves: map[int64]*shelf{}, slots: tallies{}, cursor: min(q.below, t.counters[grouped]+1), runs: 1}
	if len(q.terms) > 0 {
		s.indexed = s.cursor
	} else {
		s.pending = slices.Compact(descending(slices.Clone(q.numbers)))
	}
	s.findSlots(t)
	return s, nil
}

func descending(seqs []int64) []int64 {
	slices.SortFunc(seqs, func(a, b int64) int { return cmp.Compare(b, a) })
	return seqs
}

func (s *search) stateNames() (names []string) {
	for _, state := range s.states {
		names = append(names, string(state))
	}
	return names
}

func (s *search) findSlots(t *tx) {
	var b shelf
	var state string
	var n int64
	t.Each(`SELECT `+binColumns+`, g.root, p.broker, p.queue, t.state, t.n
		FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id JOIN {places} p ON p.id = b.place
		WHERE t.state = ANY($1) AND t.n > 0`, list{s.stateNames()}, append(b.pointers(), &b.root, &b.broker, &b.placeName, &state, &n), func() {
		if s.matches(&b) && t.scope.has(b.queue) {
			s.shelves[b.id], s.slots[slot{b.id, State(state)}] = new(b), n
		}
	})
	if len(s.slots) == 0 {
		s.cursor = 0
	}
}

func (s *search) matches(b *shelf) bool {
	return s.allows("queue", b.queue) && s.allows("place", b.placeName) && s.allows("broker", b.broker) &&
		(len(s.reasons) == 0 || oneOf(b.reason, s.reasons...)) &&
		(len(s.groups) == 0 || oneOf(b.root, s.groups...) || oneOf(b.group, s.groups...))
}

func (s *search) ended() bool { return s.cursor <= s.after+1 }

// next examines up to n more messages, and returns those that match.
func (s *search) next(t *tx, n int) []int64 {
	if s.ended() {
		return nil
	}
	var seqs []int64
	if len(s.terms) == 0 && len(s.numbers) == 0 {
		if seqs, s.cursor = s.inSlots(t, n), 0; len(seqs) == n {
			s.cursor = seqs[n-1]
		}
	} else {
		seqs = s.candidates(t, n)
	}
	if s.bySlots() || len(seqs) == 0 {
		return seqs
	}
	seqs = s.withFacts(t, seqs)
	s.inVain = len(seqs) == 0
	return s.withPhrases(t, seqs)
}

// inSlots returns the n highest numbers below the cursor. It asks each slot for its highest, and
// reads on only in those that can contribute. So it needs one index, and never skips rows.
func (s *search) inSlots(t *tx, n int) (seqs []int64) {
	type head struct {
		slot
		seq int64
	}
	var heads []head
	var h head
	t.Each(`SELECT bin, state, coalesce((SELECT seq FROM {states} s WHERE s.bin = t.bin AND s.state = t.state AND -seq > $1 ORDER BY -seq LIMIT 1), 0) AS head
		FROM {tallies} t WHERE state = ANY($2) AND bin = ANY($3) AND n > 0 ORDER BY head DESC LIMIT $4`,
		list{-s.cursor, s.stateNames(), slices.Collect(maps.Keys(s.shelves)), n}, list{&h.bin, (*string)(&h.state), &h.seq}, func() {
			if h.seq > s.after {
				heads, seqs = append(heads, h), append(seqs, h.seq)
			}
		})
	for _, h := range heads {
		floor := s.after
		if len(seqs) == n {
			floor = seqs[n-1]
		}
		if h.seq <= floor {
			break
		}
		seqs = descending(append(seqs, column[int64](t, `SELECT seq FROM {states} WHERE bin = $1 AND state = $2 AND -seq > $3 AND -seq < $4 ORDER BY -seq LIMIT $5`,
			h.bin, string(h.state), -h.seq, -floor, n)...))
		seqs = seqs[:min(n, len(seqs))]
	}
	return seqs
}

// candidates returns the next messages that have all terms, or that the filter names.
func (s *search) candidates(t *tx, n int) []int64 {
	if s.inVain && len(s.pending) > n { // a common word: skip what is in no matching slot
		next := append(s.inSlots(t, 1), 0)
		s.cursor = next[0] + 1
	}
	for len(s.pending) > 0 && s.pending[0] >= s.cursor {
		s.pending = s.pending[1:]
	}
	if len(s.pending) == 0 && s.indexed > 0 {
		s.pending, s.indexed = lookUp(t, s.rarestFirst(), min(s.indexed, s.cursor), s.runs)
		if s.runs = min(2*s.runs, 8); len(s.pending) == 0 { // a rare word
			s.runs = 128
		}
	}
	if len(s.pending) <= n {
		s.cursor = s.indexed
		return s.pending
	}
	s.cursor = s.pending[n-1]
	return s.pending[:n]
}

func (s *search) withFacts(t *tx, seqs []int64) (matching []int64) {
	for _, m := range s.summaries(t, seqs) {
		if m.ArrivedAt.Before(s.since) { // older messages have failed even earlier
			s.cursor = 0
		}
		inTime := !m.FailedAt.Before(s.since) && (s.before.IsZero() || m.FailedAt.Before(s.before))
		if inTime && m.Number > s.after && (len(s.numbers) == 0 || oneOf(m.Number, s.numbers...)) {
			matching = append(matching, m.Number)
		}
	}
	return matching
}

// withPhrases reads the messages, because the index does not know the order of words. If they
// are too heavy for one batch, it leaves the others for the next call.
func (s *search) withPhrases(t *tx, seqs []int64) (matching []int64) {
	if len(s.phrases) == 0 || len(seqs) == 0 {
		return seqs
	}
	some, rest := loadBatch(t, seqs)
	if len(rest) > 0 {
		s.cursor = rest[0] + 1
	}
	rules := policyOf(t).Hide.rules()
	for _, r := range slices.Backward(readAll(some)) {
		if r.has(s.phrases, rules) {
			matching = append(matching, r.seq)
		}
	}
	return matching
}

// summaries returns those of the messages that are in a matching slot, newest first.
func (s *search) summaries(t *tx, seqs []int64) (all []Summary) {
	var m Summary
	var bin int64
	t.Each(`SELECT s.seq, bin, state, plan_id, changed_at, arrived_at, failed_at, attempts, size, twice, id, type, host, version, error
		FROM {states} s JOIN {facts} f ON f.seq = s.seq WHERE s.seq = ANY($1) ORDER BY s.seq`, list{seqs},
		list{
			&m.Number, &bin, (*string)(&m.State), &m.Plan, (*micros)(&m.ChangedAt), (*micros)(&m.ArrivedAt), (*micros)(&m.FailedAt),
			&m.Attempts, &m.Size, &m.MaybeTwice, &m.ID, &m.MessageType, &m.Host, &m.Release, &m.Error,
		}, func() {
			if b := s.shelves[bin]; b != nil && oneOf(m.State, s.states...) {
				m.Group, m.Queue, m.Reason, m.Broker, m.Place = b.root, b.queue, b.reason, b.broker, b.placeName
				all = append(all, m)
			}
		})
	slices.Reverse(all)
	return all
}

// searchTime is how long a person waits for a page or a count.
const searchTime = 3 * time.Second

// take returns up to n matches. With fewer, the search has ended or has run out of time.
func (s *search) take(t *tx, n int) (seqs []int64) {
	step := min(n, walkStep)
	for began := time.Now(); len(seqs) < n && !s.ended() && time.Since(began) < searchTime; step = min(2*step, walkStep) {
		seqs = append(seqs, s.next(t, step)...)
	}
	return seqs[:min(n, len(seqs))]
}

const walkStep = 2000

// walk calls visit with all matches, newest first. No transaction is open meanwhile. Messages
// that arrive during the walk are not part of it.
func walk(ctx context.Context, db database, f Filter, visit func(seqs []int64) error) error {
	for s := (*search)(nil); s == nil || !s.ended(); {
		var seqs []int64
		err := db.read(ctx, "selecting messages", func(t *tx) (err error) {
			if s == nil {
				if s, err = newSearch(t, f); err != nil {
					return err
				}
			}
			seqs = s.next(t, walkStep)
			return nil
		})
		if err == nil && len(seqs) > 0 {
			err = visit(seqs)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inBatches calls visit with the messages, a batch at a time. No transaction is open meanwhile.
func inBatches(ctx context.Context, db database, seqs []int64, visit func([]stored) error) error {
	for len(seqs) > 0 {
		var some []stored
		err := db.read(ctx, "reading messages", func(t *tx) error {
			some, seqs = loadBatch(t, seqs)
			return nil
		})
		if err == nil {
			err = visit(some)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
