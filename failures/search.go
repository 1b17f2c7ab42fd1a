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

// A search finds the messages that match a [Filter], newest first. It applies the cheap conditions first:
//
//  1. It picks the matching buckets. A bucket is the messages that share their state and their [bin], and so their
//     group, queues and reason.
//  2. It takes candidates from those buckets, or from the search index if the filter has words.
//  3. It tests their times in the table facts, and reads the messages only if a condition needs that (search_scan.go).
//
// Start at [startSearch] and [messageSearch.next].

// namedBin is a [bin], with the names that other tables have for it.
type namedBin struct {
	bin

	// root is the group to which the bin's group was joined, or that group itself. drainedQueue is the parked or
	// dead-letter queue from which the store took the messages.
	root, broker, drainedQueue string

	madeAt time.Time // only [binsOfGroups] sets it
}

func (b *namedBin) source() Source { return Source{b.broker, b.queue} }

// messageSearch walks through the messages that match a filter, from the newest to the oldest. It may
// go on in another transaction.
type messageSearch struct {
	*parsedFilter
	groups  map[string][]string // by the value of a condition group:, the ids of the groups that it selects
	bins    map[int64]*namedBin // the bins that can have matches, by id
	buckets bucketCounts        // their buckets in the filter's states, with the number of all messages in each

	// cursor moves down: the messages with a lower number are still to be examined. See [messageSearch.ended].
	cursor int64

	// pending has the next candidates, highest first: the numbers that the filter names, or that the search index has
	// given. The index was read down to indexCursor, which is 0 if it has nothing more to give.
	pending         []int64
	indexCursor     int64
	segmentsPerRead int
	lastBatchMissed bool // none of the last candidates has matched

	teams *teams.Index  // nil unless the filter names a team, and the store has some
	names resolve.Table // nil unless the filter names a queue or a team

	// topicGroups has the consumer groups of each topic that a condition queue: names. It is nil unless the search
	// comes from [newReadingSearch].
	topicGroups map[string][]Source

	onProgress func() // may be nil

	// printsValues is true if the values of messages are read to be shown. Credentials in them are then masked, which
	// a filter would otherwise see.
	printsValues bool
}

// newSearch returns a search for the messages that a plan with this filter would take.
func newSearch(t *tx, f Filter) (*messageSearch, error) { return startSearch(t, f, nil) }

// newReadingSearch returns a search for a list or a count. Unlike in a plan, queue:TOPIC also selects the messages of
// the topic's consumer groups, whose queues are named TOPIC/GROUP.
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

// requiredGroups returns the groups that the filter names, if each match must be in one of them. Otherwise it returns
// nil.
func (s *messageSearch) requiredGroups() []string {
	if !slices.ContainsFunc(s.root.Children, func(part *filter.Node) bool { return len(part.Values("group")) > 0 }) {
		return nil
	}
	ids := slices.Concat(slices.Collect(maps.Values(s.groups))...)
	slices.Sort(ids)
	return ids
}

// parseSearch returns a search that has no buckets yet. The caller adds them with [messageSearch.findBuckets].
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
				continue // all its messages are still on the broker
			}
			if err != nil {
				return nil, err
			}
			groups[c.Value] = append(formerMembers(t, g), g.ID)
		}
	}
	s := &messageSearch{
		parsedFilter: q, groups: groups, bins: map[int64]*namedBin{}, buckets: bucketCounts{},
		cursor: min(q.below, t.Counters[counterGrouped]+1), segmentsPerRead: 1,
	}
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

// loadTeams loads the teams if the filter names one. It refuses an unknown name, because a typo would look like a team
// without failures. A view that is limited to some queues does not, so that it does not reveal which teams exist.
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

// findBuckets fills s.bins and s.buckets with those that can have matches, and that the caller may see. andWhere is a
// further SQL condition, or empty. Its arguments begin with $2.
func (s *messageSearch) findBuckets(t *tx, andWhere string, args ...any) {
	var b namedBin
	var state string
	var n int64
	t.Each(`SELECT `+binColumns+`, g.root, p.broker, p.queue, t.state, t.n
		FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id JOIN {places} p ON p.id = b.place
		WHERE t.state = ANY($1) AND t.n > 0 `+andWhere,
		append(sqlArgs{s.stateNames()}, args...), append(b.scanTargets(), &b.root, &b.broker, &b.drainedQueue, &state, &n), func() {
			if s.mayMatchIn(&b) && t.scope.has(b.source()) {
				s.bins[b.id] = new(b)
				s.buckets[stateBucket{b.id, State(state)}] = n
			}
		})
	if len(s.buckets) == 0 {
		s.cursor = 0
	}
}

// mayMatchIn reports whether a message in this bin can match.
func (s *messageSearch) mayMatchIn(b *namedBin) bool {
	return s.allows(func(c *filter.Node) bool { return s.binMatches(c, b) }, binFields...)
}

// ended reports whether no number is left between the filter's lower bound and the cursor. Setting the cursor to 0 ends
// the search.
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

// newestInBuckets returns the n highest numbers below the cursor in the matching buckets. It merges the buckets: it
// asks each for its highest number, its head, and reads on only in those that can contribute. So it needs only the
// index by bucket, and does not pass over the rows of other buckets.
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
		next := append(s.newestInBuckets(t, 1), 0) // the 0 ends the search if there is none
		s.cursor = next[0] + 1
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

// filterByFacts keeps the messages whose bucket, time of failure and number match. It ends the search at a message that
// has arrived before s.since, because all older ones have failed before that too.
func (s *messageSearch) filterByFacts(t *tx, seqs []int64) (matching []int64) {
	for _, m := range s.storedSummaries(t, seqs) {
		if m.ArrivedAt.Before(s.since) {
			s.cursor = 0
		}
		inTime := !m.FailedAt.Before(s.since) && (s.before.IsZero() || m.FailedAt.Before(s.before))
		hasNamedNumber := len(s.numbers) == 0 || oneOf(m.Number, s.numbers...)
		if inTime && m.Number > s.after && hasNamedNumber {
			matching = append(matching, m.Number)
		}
	}
	return matching
}

// storedSummaries returns those of the messages that are in a matching bucket, newest first. Their errors may quote
// values that the policy hides, so use [messageSearch.summaries] to show them.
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

// takeUntil is take with a deadline. It examines n messages first, and twice as many in each further step.
func (s *messageSearch) takeUntil(t *tx, n int, deadline time.Time) (seqs []int64) {
	step := min(n, walkStep)
	for len(seqs) < n && !s.ended() && time.Now().Before(deadline) {
		seqs = append(seqs, s.next(t, step)...)
		step = min(2*step, walkStep)
		if s.onProgress != nil && len(seqs) < n {
			s.onProgress()
		}
	}
	return seqs[:min(n, len(seqs))]
}

// walkStep is the most messages that a search examines in one step.
const walkStep = 2000

// walkMatches calls visit with all matches, newest first. No transaction is open while visit runs. Messages that arrive
// during the walk are not part of it.
func walkMatches(ctx context.Context, db database, f Filter, visit func(seqs []int64) error) error {
	var s *messageSearch // the first transaction starts it
	for s == nil || !s.ended() {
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

// forEachBatch loads the messages a batch at a time, and calls visit with each batch. No transaction is open while
// visit runs.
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
