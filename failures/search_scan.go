package failures

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// WithBodiesOf returns a view of the store for a person who may read the bodies and headers of only these source
// queues. On other queues, a filter with a comparison or with a wildcard in a word is an [ErrOutside], because repeated
// searches could spell out a value. Plans and the audit log hide the values that their filters compare.
func (s *Store) WithBodiesOf(queues ...string) *Store {
	if slices.Contains(queues, "*") {
		return s
	}
	return s.WithBodiesOfSources(matchingQueues(queues))
}

// WithBodiesOfSources is [Store.WithBodiesOf] for the queues that the function has accepts, as in
// [Store.WithinSources].
func (s *Store) WithBodiesOfSources(has func(Source) bool) *Store {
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

type progressKey struct{}

// WithProgress returns a context in which a plan, an export, and a list or count of messages report how far their
// selection has got.
func WithProgress(ctx context.Context, report func(percent int)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// reportProgress makes the search report to the function of [WithProgress], if ctx has one. Progress is the share of
// the numbers that the cursor has passed. Call it before moving the cursor to a later page, so that this page's
// progress goes on where that of the last one ended.
func (s *messageSearch) reportProgress(ctx context.Context, t *tx) {
	report, wanted := ctx.Value(progressKey{}).(func(int))
	if !wanted {
		return
	}
	top := s.cursor
	bottom := max(s.after, queryValue[int64](t, `SELECT seq FROM {states} ORDER BY seq LIMIT 1`))
	if top > bottom {
		s.onProgress = func() { report(int(100 * (top - max(s.cursor, bottom)) / (top - bottom))) }
	}
}

// Search is [Messages.List] without its time limit. It goes on until the page is full, or ctx ends.
func (ms Messages) Search(ctx context.Context, f Filter, p Paging) (Found, error) {
	ctx, _ = unchecked.Collect(ctx)
	found, err := ms.List(ctx, f, p)
	for err == nil && !found.SearchedTo.IsZero() && len(found.Items) < p.size() {
		earlier := found.Items
		found, err = ms.List(ctx, f, Paging{From: found.Next, Size: p.size() - len(earlier)})
		found.Items = slices.Concat(earlier, found.Items)
	}
	if err == nil {
		found.SearchedTo = time.Time{}
	}
	return found, err
}

// Numbers returns the numbers of the oldest messages that match, in order. A limit of 0 takes all.
func (ms Messages) Numbers(ctx context.Context, f Filter, limit int) ([]int64, error) {
	if limit <= 0 {
		limit = math.MaxInt
	}
	seqs, _, err := oldestMatches(ctx, ms.db, f, limit)
	return seqs, err
}

// indexCover finds out how the search index can narrow down the matches of n. It returns sets of terms, so that each
// match has all terms of at least one set: for "a OR (b c)", these could be {a} and {b}. It returns nil if a match need
// not have any term.
func indexCover(n *filter.Node) (sets [][]searchindex.Term) {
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
		some := indexCover(child)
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

// lookUp returns the candidates in the next segments of the search index, highest first. from is as in [lookUpTerms],
// and the same for each alternative, because they read the same segments.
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
	// The remaining field is "group".
	return oneOf(b.root, s.groups[c.Value]...) || oneOf(b.group, s.groups[c.Value]...)
}

// filterByContent reads the messages, and keeps those that match the parts which neither bins nor the index answer. If
// the messages are too large for one batch, it moves the cursor back, so that the next step gets the rest.
func (s *messageSearch) filterByContent(t *tx, seqs []int64) (matching []int64) {
	if len(s.scanned) == 0 || len(seqs) == 0 {
		return seqs
	}
	rest := s.eachVisible(t, seqs, func(seq int64, _ *namedBin, seen *filter.Message) {
		switch filter.EvalAll(s.scanned, seen.Test) {
		case filter.Yes:
			matching = append(matching, seq)
		case filter.Unknown:
			t.unchecked.Add(seq, seen.Doubt)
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

// visiblePart returns the message as a filter sees it, which is without the values that the policy hides. So no result
// depends on a hidden value. Each part is decoded and masked only when a condition asks for it.
func (s *messageSearch) visiblePart(m *parsedMessage, b *namedBin, rules redact.Rules) *filter.Message {
	mask := masked.ByRules
	if s.printsValues {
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
		Field: func(c *filter.Node) bool {
			switch {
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
// It reads only the newest of these messages, and leaves out those that fail another condition. So a store full of them
// does not slow every search. The older ones all count, with the last cause that it has found.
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
	read := min(len(seqs), mostRead)
	rest := s.eachVisible(t, seqs[:read], func(seq int64, _ *namedBin, seen *filter.Message) {
		result := s.root.Eval(func(c *filter.Node) filter.Result {
			if c.Is("state", "upto", "after") { // missedByIndex has applied these
				return filter.Unknown
			}
			return seen.Test(c)
		})
		if result != filter.No {
			cause = cmp.Or(seen.Doubt, errNotIndexed)
			t.unchecked.Add(seq, cause)
		}
	})
	for _, seq := range seqs[read-len(rest):] {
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
		visited, _ := lookUpTerms(t, slices.Concat(undecoded, terms, s.rarestFirst()), s.cursor, allSegments)
		slices.Reverse(visited)
		seqs = slices.DeleteFunc(seqs, func(seq int64) bool { return containsSorted(visited, seq) })
	}
	searchCopy := *s // filterByFacts may move the cursor
	return searchCopy.filterByFacts(t, seqs)
}
