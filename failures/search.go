package failures

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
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
	if parsed.root.Contains(namesExactQueue) {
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
