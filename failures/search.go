package failures

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// A search finds the messages that match a [Filter], newest first. It applies the cheap conditions first:
//
//  1. It picks the matching buckets. A bucket is the messages that share their state and their [bin], and so their
//     group, queues and reason.
//  2. It takes candidates from those buckets, or from the search index if the filter has words.
//  3. It tests their times in the table facts, and reads the messages only if a condition needs that.
//
// Start at [startSearch] and [messageSearch.next].

// messageSearch walks through the messages that match a filter, from the newest to the oldest. It may
// go on in another transaction.
type messageSearch struct {
	// The filter has the exclusive bounds for message numbers (after, below), the bounds for the time of failure
	// (since, before), the terms for the index, and the conditions that need the message itself (scanned).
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

	// printsValues is true if the values of messages are read to be shown. Credentials within texts, such as the
	// password of a URL, are then masked. A filter sees them unmasked.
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
	parsed, err := f.parse(t.Now)
	if err != nil {
		return nil, err
	}
	if t.rereading() { // the index may have words that the policy hides by now
		parsed.distrustIndex()
	}
	groups := map[string][]string{}
	for c := range parsed.root.Conditions() {
		if c.Is("group") {
			g, err := findGroup(t, c.Value)
			if errors.Is(err, ErrNotFound) && oneOf(c.Value, t.heldGroups...) {
				continue // all its messages are still on the broker
			}
			if err != nil {
				return nil, err
			}
			groups[c.Value] = append(formerMembers(t, g), g.ID) // g, and the groups that were once joined to it
		}
	}
	s := &messageSearch{
		parsedFilter: parsed, groups: groups, bins: map[int64]*namedBin{}, buckets: bucketCounts{},
		cursor: min(parsed.below, t.Counters[counterGrouped]+1), segmentsPerRead: 1,
	}
	if parsed.usesIndex() {
		s.indexCursor = s.cursor
	} else {
		s.pending = slices.Compact(descending(slices.Clone(parsed.numbers)))
	}
	if parsed.root.Contains(func(c *filter.Node) bool { return c.Is("queue", "place") }) {
		s.names = t.queueNames()
	}
	return s, s.loadTeams(t)
}

// loadTeams loads the teams if the filter names one. It refuses an unknown name, because a typo would look like a team
// without failures. A view that is limited to some queues accepts any name, to keep secret which teams exist.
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

// mayMatchIn reports whether a message in this bin can match. It tests the conditions on binFields, and assumes that
// the others may turn out either way.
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
		if len(s.scanned) > 0 { // each message will be loaded, so take at most a batch
			n = min(n, batchLimits.Messages)
		}
		seqs = s.newestInBuckets(t, n)
		s.cursor = 0 // a short batch was the last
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
				m.Undated = m.FailedAt.Equal(m.ArrivedAt) // the arrival stands in for an unknown time of failure
				all = append(all, m)
			}
		})
	slices.Reverse(all)
	return all
}

// binFields are the fields of a [Filter] in which all messages of a [bin] agree.
var binFields = []string{"queue", "place", "broker", "team", "group", "reason"}

// binMatches tests a condition on one of binFields.
func (s *messageSearch) binMatches(c *filter.Node, b *namedBin) bool {
	switch c.Name {
	case "queue":
		return s.matchesSource(c, b.source())
	case "place":
		return c.MatchesQueue(s.names, b.broker, b.drainedQueue)
	case "broker":
		return c.Matches(b.broker)
	case "team":
		return c.Matches(s.teamOf(b.source()))
	case "reason":
		return c.Value == b.reason
	}
	// The remaining field is "group". b.root is the group to which b.group was joined, or else b.group itself.
	return oneOf(b.root, s.groups[c.Value]...) || oneOf(b.group, s.groups[c.Value]...)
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

// WithBodiesOf returns a view of the store for a person who may read the bodies and headers of only the source
// queues that has accepts, as in [Store.WithinSources]. On other queues, a filter with a comparison or with a wildcard
// in a word is an [ErrOutside], because repeated searches could spell out a value. Plans and the audit log hide the
// values that their filters compare.
func (s *Store) WithBodiesOf(has func(Source) bool) *Store {
	db := s.db
	db.bodies = &queueScope{includes: has, outer: db.bodies}
	return storeOn(db)
}

// readsValues reports whether a condition is a comparison, or a word with a wildcard. By repeating such a search, a
// person could spell out a value that they may not read.
func readsValues(c *filter.Node) bool {
	isWildWord := c.Kind == filter.Words && c.Wild()
	return c.Kind == filter.Comparison || isWildWord
}

func (s *messageSearch) checkBodyAccess(t *tx) error {
	for c := range s.root.Conditions() {
		if readsValues(c) {
			for _, b := range s.bins {
				if !t.bodies.has(b.source()) {
					return errorf(ErrOutside, "%.60s reads bodies and headers, which your role may not do in queue %.60q: search for whole words, or name other queues", c.Text, b.queue)
				}
			}
		}
	}
	return nil
}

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

// Some conditions, such as a comparison with a field of the body, need the message itself. This section is that last
// and slowest step of a [messageSearch].

// filterByContent reads the messages, and keeps those that match the conditions in s.scanned: those that neither a
// [bin] nor the search index can answer. If the messages are too large for one batch, it moves the cursor back, so that
// the next step gets the rest.
func (s *messageSearch) filterByContent(t *tx, seqs []int64) (matching []int64) {
	if len(s.scanned) == 0 || len(seqs) == 0 {
		return seqs
	}
	rest := s.eachVisible(t, seqs, func(seq int64, _ *namedBin, visible *filter.Message) {
		switch filter.EvalAll(s.scanned, visible.Test) {
		case filter.Yes:
			matching = append(matching, seq)
		case filter.Unknown:
			t.unchecked.Add(seq, visible.Doubt) // Doubt says why the filter could not judge it
		}
	})
	if len(rest) > 0 {
		s.cursor = rest[0] + 1
	}
	return matching
}

// eachVisible loads as many of the messages as fit into a batch, and calls visit for each that is in a matching bin,
// newest first. It returns the numbers that it has not loaded.
func (s *messageSearch) eachVisible(t *tx, seqs []int64, visit func(int64, *namedBin, *filter.Message)) (rest []int64) {
	some, rest := loadBatch(t, seqs)
	rules := loadPolicy(t).Hide.rules()
	bins := map[int64]*namedBin{} // by the message's number
	for _, m := range loadStates(t, seqs[:len(seqs)-len(rest)]) {
		bins[m.seq] = s.bins[m.bin]
	}
	for _, m := range slices.Backward(parseMessages(some)) {
		if b := bins[m.seq]; b != nil {
			visit(m.seq, b, s.visiblePart(m, b, rules))
		}
	}
	return rest
}

// visiblePart returns the message as a filter sees it, which is without the values that the policy hides. Each part is
// decoded and masked only when a condition asks for it.
func (s *messageSearch) visiblePart(m *parsedMessage, b *namedBin, rules redact.Rules) *filter.Message {
	mask := masked.ByRules
	if s.printsValues { // also mask credentials within texts
		mask = masked.Of
	}
	shown := sync.OnceValue(func() *masked.Message { return mask(rules, m.Stored) })
	body := func() content.Body { return shown().Body() }
	details := sync.OnceValue(func() *parsedMessage { return m.asShown(shown()) })
	return &filter.Message{
		FailedAt: m.failedAt, Format: triage.Text,
		Headers: sync.OnceValue(func() any { return shown().DecodedHeaders() }),
		Texts:   sync.OnceValue(func() []string { return details().searchableTexts(body().Text) }),
		Body:    body, Searched: Searched,
		IsMasked: true, Undated: m.entry.FailedAt.IsZero(),
		RawBody: func() []byte {
			if len(shown().Hidden()) > 0 {
				return nil
			}
			return m.Message.Body
		},
		Field: func(c *filter.Node) bool {
			switch {
			case c.IsExact("group"):
				return m.hasErrorOfGroup(c.Value)
			case c.Kind == filter.ExactField:
				return details().matchesExactly(c)
			case c.Is(binFields...):
				return s.binMatches(c, b)
			case c.Is("number"):
				return c.Value == strconv.FormatInt(m.seq, 10)
			case c.Is("error"):
				return c.Matches(details().entry.Error, details().entry.Cause, fingerprint.RewordedLine(details().entry.Error))
			case c.Is("replay"):
				return c.Matches(details().entry.ReplayID)
			case c.Is("id") && c.Wild(): // whole ids only: *42 must not match an id whose indexed prefix ends with 42
				return c.Matches(details().libraryID, details().entry.ID, m.entry.MessageID)
			}
			return c.Matches(indexedFields[c.Name](details())...)
		},
	}
}

// hasErrorOfGroup tests group:=. It goes by the text that the store groups by, which is not the real error of a secret
// message.
func (m *parsedMessage) hasErrorOfGroup(id string) bool {
	return strings.HasPrefix(m.group.ID, id) || fingerprint.Selects([]string{id}, m.errorText)
}

// matchesExactly tests id:=, key:=, replay:= or error:=.
func (m *parsedMessage) matchesExactly(c *filter.Node) bool {
	switch c.Name {
	case "id":
		withoutPosition := *m.Stored
		withoutPosition.Position = math.MinInt32 // so that id:=#1 does not mean the place that it once had in its queue
		return triage.Selection{IDs: []string{c.Value}}.Match(&withoutPosition, time.Time{})
	case "key":
		return c.MatchesExactly(m.entry.Key)
	case "replay":
		return c.MatchesExactly(m.entry.ReplayID)
	}
	return c.Matches(m.entry.Error, m.entry.Cause)
}

// This section drives a [messageSearch] in steps: for one page within a time limit, or through all matches in many
// short transactions.

// searchTimeout is how long a person waits for a page or a count.
const searchTimeout = 3 * time.Second

// walkStep is the most messages that a search examines in one step.
const walkStep = 2000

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
				s.reportProgress(t)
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

// Tracker follows the searches of a view of the store. Either field may be nil.
type Tracker struct {
	// Progress is told how far the selection of a plan, an export, or a list or count of messages has got.
	Progress func(percent int)

	// Unchecked collects the messages that a filter cannot judge, so that several searches of it count each once. A
	// view that has it is for one goroutine.
	Unchecked *unchecked.Set
}

// WithTracker returns a view of the store whose searches report to t. Where a field of t is nil, they report as those
// of s do.
func (s *Store) WithTracker(t Tracker) *Store {
	db := s.db
	if t.Progress != nil {
		db.tracker.Progress = t.Progress
	}
	db.tracker.Unchecked = cmp.Or(t.Unchecked, db.tracker.Unchecked)
	return storeOn(db)
}

// collectingUnchecked returns d with a set for the messages that a filter cannot judge. It keeps one that d has.
func (d database) collectingUnchecked() database {
	d.tracker.Unchecked = cmp.Or(d.tracker.Unchecked, unchecked.NewSet())
	return d
}

// reportProgress makes the search report to the Progress of its [Tracker], if there is one. Progress is the share of
// the numbers that the cursor has passed. Call it before moving the cursor to a later page, so that this page's
// progress goes on where that of the last one ended.
func (s *messageSearch) reportProgress(t *tx) {
	report := t.progress
	if report == nil {
		return
	}
	top := s.cursor
	bottom := max(s.after, queryValue[int64](t, `SELECT seq FROM {states} ORDER BY seq LIMIT 1`))
	if top > bottom {
		s.onProgress = func() { report(int(100 * (top - max(s.cursor, bottom)) / (top - bottom))) }
	}
}
