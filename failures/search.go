package failures

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// namedBin is a bin with the names of its root group, its broker and its drained queue.
type namedBin struct {
	bin
	root, broker, drainedQueue string
	madeAt                     time.Time // only [binsOfGroups] sets it
}

func (b *namedBin) source() Source { return Source{b.broker, b.queue} }

// messageSearch walks through the messages that match a filter, from the newest to the oldest. It may
// go on in another transaction.
type messageSearch struct {
	*parsedFilter
	groups  map[string][]string // the ids for each value of group:
	bins    map[int64]*namedBin
	buckets bucketCounts

	// cursor is the number below which nothing was examined. It is 0 at the end.
	cursor int64

	// pending are candidates that the filter names or the index has given, highest first. The index was read down to
	// indexCursor, and is read in growing steps.
	pending         []int64
	indexCursor     int64
	segmentsPerRead int
	lastBatchMissed bool // none of the last candidates has matched

	teams *teams.Index  // nil unless the filter names a team, and the store has some
	names resolve.Table // nil unless the filter names a queue or a team

	topicGroups map[string][]Source // by the value of queue:, and nil unless the search just reads

	onProgress func() // may be nil

	printsValues bool // so they lose their credentials, which a filter sees
}

// newSearch selects the same messages as a plan with this filter.
func newSearch(t *tx, f Filter) (*messageSearch, error) { return startSearch(t, f, nil) }

// newReadingSearch is for lists and counts, in which a topic stands for its groups.
func newReadingSearch(t *tx, f Filter) (*messageSearch, error) {
	return startSearch(t, f, groupsOfTopics(t, f))
}

func startSearch(t *tx, f Filter, topicGroups map[string][]Source) (*messageSearch, error) {
	s, err := parseSearch(t, f)
	if err != nil {
		return nil, err
	}
	s.topicGroups = topicGroups
	if ids := s.requiredGroups(); len(ids) > 0 {
		s.findBuckets(t, `AND (g.root = ANY($2) OR g.id = ANY($2))`, ids)
	} else {
		s.findBuckets(t, "")
	}
	if err := s.checkBodyAccess(t); err != nil {
		return nil, err
	}
	s.noteMissedByIndex(t)
	return s, nil
}

// requiredGroups returns some groups, if each match is in one of them.
func (s *messageSearch) requiredGroups() []string {
	if !slices.ContainsFunc(s.root.Children, func(part *filter.Node) bool { return len(part.Values("group")) > 0 }) {
		return nil
	}
	ids := slices.Concat(slices.Collect(maps.Values(s.groups))...)
	slices.Sort(ids)
	return ids
}

// parseSearch returns a search that has no buckets yet.
func parseSearch(t *tx, f Filter) (*messageSearch, error) {
	q, err := f.parse(t.Now)
	if err != nil {
		return nil, err
	}
	if t.mayBeUnmasked() {
		q.distrustIndex()
	}
	groups := map[string][]string{}
	for c := range q.root.Conditions() {
		if c.Is("group") {
			g, err := findGroup(t, c.Value)
			if errors.Is(err, ErrNotFound) && oneOf(c.Value, t.heldGroups...) {
				continue
			}
			if err != nil {
				return nil, err
			}
			groups[c.Value] = append(formerMembers(t, g), g.ID)
		}
	}
	s := &messageSearch{parsedFilter: q, groups: groups, bins: map[int64]*namedBin{}, buckets: bucketCounts{}, cursor: min(q.below, t.Counters[counterGrouped]+1), segmentsPerRead: 1}
	if q.usesIndex() {
		s.indexCursor = s.cursor
	} else {
		s.pending = slices.Compact(descending(slices.Clone(q.numbers)))
	}
	if q.root.Contains(namesExactly) {
		s.names = t.queueNames()
	}
	return s, s.loadTeams(t)
}

// loadTeams refuses a mistyped name, which would look like a team without failures. A scoped store does not tell which teams exist.
func (s *messageSearch) loadTeams(t *tx) error {
	for c := range s.root.Conditions() {
		if !c.Is("team") {
			continue
		}
		s.teams = t.rules().teams.index
		s.names = t.queueNames()
		if t.scope == nil && c.Value != "" && !c.Matches(loadPolicy(t).teamNames()...) {
			return errorf(ErrInvalid, "there is no team %.60q", c.Value)
		}
	}
	return nil
}

func (s *messageSearch) teamOf(in Source) string {
	if s.teams == nil {
		return ""
	}
	return s.teams.Of(s.names, in.Broker, in.Queue)
}

func descending(seqs []int64) []int64 {
	slices.SortFunc(seqs, func(a, b int64) int { return cmp.Compare(b, a) })
	return seqs
}

func (s *messageSearch) stateNames() []string { return stateNames(s.states) }

func stateNames(states []State) (names []string) {
	for _, state := range states {
		names = append(names, string(state))
	}
	return names
}

// findBuckets takes a further condition, whose arguments begin with $2.
func (s *messageSearch) findBuckets(t *tx, and string, args ...any) {
	var b namedBin
	var state string
	var n int64
	t.Each(`SELECT `+binColumns+`, g.root, p.broker, p.queue, t.state, t.n
		FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id JOIN {places} p ON p.id = b.place
		WHERE t.state = ANY($1) AND t.n > 0 `+and, append(sqlArgs{s.stateNames()}, args...), append(b.scanTargets(), &b.root, &b.broker, &b.drainedQueue, &state, &n), func() {
		if s.matches(&b) && t.scope.has(b.source()) {
			s.bins[b.id] = new(b)
			s.buckets[stateBucket{b.id, State(state)}] = n
		}
	})
	if len(s.buckets) == 0 {
		s.cursor = 0
	}
}

func (s *messageSearch) matches(b *namedBin) bool {
	return s.allows(func(c *filter.Node) bool { return s.binMatches(c, b) }, binFields...)
}

func (s *messageSearch) ended() bool { return s.cursor <= s.after+1 }

// next examines up to n more messages, and returns those that match.
func (s *messageSearch) next(t *tx, n int) []int64 {
	if s.ended() {
		return nil
	}
	var seqs []int64
	if !s.usesIndex() && len(s.numbers) == 0 {
		if len(s.scanned) > 0 {
			n = min(n, batchLimits.Messages)
		}
		seqs = s.newestInBuckets(t, n)
		s.cursor = 0
		if len(seqs) == n {
			s.cursor = seqs[n-1]
		}
	} else {
		seqs = s.candidates(t, n)
	}
	if s.matchesWholeBuckets() || len(seqs) == 0 {
		return seqs
	}
	seqs = s.filterByFacts(t, seqs)
	s.lastBatchMissed = len(seqs) == 0
	return s.filterByContent(t, seqs)
}

// newestInBuckets returns the n highest numbers below the cursor. It asks each bucket for its highest, and reads on
// only in those that can contribute. So it needs one index, and never skips rows.
func (s *messageSearch) newestInBuckets(t *tx, n int) (seqs []int64) {
	const fewBuckets = 16
	if len(s.buckets) <= fewBuckets && t.SharesRoundTrips() {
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
		floor := s.after
		if len(seqs) == n {
			floor = seqs[n-1]
		}
		if h.seq <= floor {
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

func newestBetween(t *tx, in stateBucket, above, below int64, n int) []int64 {
	return queryColumn[int64](t, `SELECT seq FROM {states} WHERE bin = $1 AND state = $2 AND -seq > $3 AND -seq < $4 ORDER BY -seq LIMIT $5`,
		in.bin, string(in.state), -below, -above, n)
}

// candidates returns the next messages that have all terms, or that the filter names.
func (s *messageSearch) candidates(t *tx, n int) []int64 {
	if s.lastBatchMissed && len(s.pending) > n { // a common word: skip what is in no matching bucket
		next := append(s.newestInBuckets(t, 1), 0)
		s.cursor = next[0] + 1
	}
	for len(s.pending) > 0 && s.pending[0] >= s.cursor {
		s.pending = s.pending[1:]
	}
	if len(s.pending) == 0 && s.indexCursor > 0 {
		s.pending, s.indexCursor = s.lookUp(t)
		s.segmentsPerRead = min(2*s.segmentsPerRead, 8)
		if len(s.pending) == 0 { // a rare word
			s.segmentsPerRead = 128
		}
	}
	if len(s.pending) <= n {
		s.cursor = s.indexCursor
		return s.pending
	}
	s.cursor = s.pending[n-1]
	return s.pending[:n]
}

func (s *messageSearch) filterByFacts(t *tx, seqs []int64) (matching []int64) {
	for _, m := range s.storedSummaries(t, seqs) {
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

// storedSummaries may have hidden values in their errors: see [messageSearch.summaries].
func (s *messageSearch) storedSummaries(t *tx, seqs []int64) (all []Summary) {
	var m Summary
	var bin int64
	t.Each(`SELECT s.seq, bin, state, plan_id, changed_at, arrived_at, failed_at, attempts, size, twice, id, type, host, version, error
		FROM {states} s JOIN {facts} f ON f.seq = s.seq WHERE s.seq = ANY($1) ORDER BY s.seq`, sqlArgs{seqs},
		sqlArgs{
			&m.Number, &bin, (*string)(&m.State), &m.Plan, (*micros)(&m.ChangedAt), (*micros)(&m.ArrivedAt), (*micros)(&m.FailedAt),
			&m.Attempts, &m.Size, &m.MaybeTwice, &m.ID, &m.MessageType, &m.Host, &m.Release, &m.Error,
		}, func() {
			if b := s.bins[bin]; b != nil && oneOf(m.State, s.states...) {
				m.Group = b.root
				m.Queue = b.queue
				m.Reason = b.reason
				m.Broker = b.broker
				m.Place = b.drainedQueue
				m.Undated = m.FailedAt.Equal(m.ArrivedAt)
				all = append(all, m)
			}
		})
	slices.Reverse(all)
	return all
}

// searchTimeout is how long a person waits for a page or a count.
const searchTimeout = 3 * time.Second

// take returns up to n matches. With fewer, the search has ended or has run out of time.
func (s *messageSearch) take(t *tx, n int) []int64 {
	return s.takeUntil(t, n, time.Now().Add(searchTimeout))
}

func (s *messageSearch) takeUntil(t *tx, n int, deadline time.Time) (seqs []int64) {
	for step := min(n, walkStep); len(seqs) < n && !s.ended() && time.Now().Before(deadline); step = min(2*step, walkStep) {
		seqs = append(seqs, s.next(t, step)...)
		if s.onProgress != nil && len(seqs) < n {
			s.onProgress()
		}
	}
	return seqs[:min(n, len(seqs))]
}

const walkStep = 2000

// walkMatches calls visit with all matches, newest first. No transaction is open meanwhile. Messages
// that arrive during the walk are not part of it.
func walkMatches(ctx context.Context, db database, f Filter, visit func(seqs []int64) error) error {
	for s := (*messageSearch)(nil); s == nil || !s.ended(); {
		var seqs []int64
		err := db.read(ctx, "selecting messages", func(t *tx) (err error) {
			if s == nil {
				if s, err = newSearch(t, f); err != nil {
					return err
				}
				s.reportProgress(ctx, t)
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
		if s.onProgress != nil {
			s.onProgress()
		}
	}
	return nil
}

// forEachBatch calls visit with the messages, a batch at a time. No transaction is open meanwhile.
func forEachBatch(ctx context.Context, db database, seqs []int64, visit func([]storedMessage) error) error {
	for len(seqs) > 0 {
		var some []storedMessage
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
