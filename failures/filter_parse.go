package failures

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// parsedFilter is a [Filter] that is prepared for a search. Each part of the filter goes into the field by which a
// search can answer it most cheaply. Parts that are only about [binFields], such as queue:orders, just stay in root. A
// search tests those once for each [bin], whose messages all agree in these fields.
type parsedFilter struct {
	root          *filter.Node
	states        []State   // those in which a message can match
	numbers       []int64   // unless it is empty, a match has one of these numbers
	after, below  int64     // exclusive bounds of the number
	since, before time.Time // bounds of the time of failure; zero if there is none

	// These are looked up in the search index. A match has each key of terms. The values guess how rare each is: a
	// longer word gets a higher one. If there are alternatives, a match also has all terms of one of them.
	terms        map[searchindex.Term]int
	alternatives [][]searchindex.Term

	scanned []*filter.Node // the parts for which each message must be read
}

const (
	maxTerms      = filter.MaxWords
	maxConditions = 1000 // the most conditions in a filter, not counting those on the state and the number
)

func (f Filter) parse(now time.Time) (*parsedFilter, error) {
	root, err := filter.Parse(string(f), now)
	if err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	q := &parsedFilter{root: root, terms: map[searchindex.Term]int{}, below: math.MaxInt64, states: []State{Waiting}}
	conditionCount := 0
	for c := range root.Conditions() {
		switch {
		case c.Is("state") && c.Value != "all" && !oneOf(State(c.Value), States()...):
			return nil, errorf(ErrInvalid, "a state is all or one of %s, not %.60q", States(), c.Value)
		case c.Is("state"):
			q.states = States() // narrowed below
		case c.Is("queue", "place", "broker"):
			c.Value = sanitize(c.Value, maxLine) // the stored names were sanitized too
			conditionCount++
		case !c.Is("number", "upto", "after"):
			conditionCount++
		}
	}
	if conditionCount > maxConditions {
		return nil, errorf(ErrInvalid, "a filter names at most %d groups, queues and other values", maxConditions)
	}
	q.states = slices.DeleteFunc(q.states, func(s State) bool {
		return !q.allows(func(c *filter.Node) bool { return c.Matches("all", string(s)) }, "state")
	})
	return q, q.addParts()
}

// allows reports whether the filter can still match a message of which only some fields are known. matches tests a
// condition on one of those fields. Any other condition may turn out either way.
func (q *parsedFilter) allows(matches func(*filter.Node) bool, fields ...string) bool {
	return q.root.Eval(func(c *filter.Node) filter.Result {
		if c.Is(fields...) {
			return filter.If(matches(c))
		}
		return filter.Unknown
	}) != filter.No
}

// addParts sorts the parts of q.root into the other fields of q.
func (q *parsedFilter) addParts() error {
	for _, part := range q.root.Children {
		repeatsSince := part.Is("since") && !q.since.IsZero()
		repeatsBefore := part.Is("before") && !q.before.IsZero()
		if repeatsSince || repeatsBefore {
			return errorf(ErrInvalid, "a filter names %s only once", part.Name)
		}
		q.add(part)
	}
	// A part such as "a OR b" needs the message itself, but may still narrow down which messages are read.
	for _, part := range q.scanned {
		if q.alternatives == nil && part.Kind != filter.Words { // the words of a phrase are in terms already
			q.alternatives = indexAlternatives(part)
		}
		if len(q.numbers) == 0 {
			for _, value := range part.Values("number") {
				q.numbers = append(q.numbers, messageNumber(value))
			}
		}
	}
	if len(q.terms) > maxTerms {
		return errorf(ErrInvalid, "a filter has at most %d words", maxTerms)
	}
	return nil
}

func (q *parsedFilter) add(part *filter.Node) {
	switch {
	case part.Only(binFields...), part.Only("state"): // the choice of bins and states answers it
	case part.Is("number"):
		q.numbers = append(q.numbers, messageNumber(part.Value))
	case part.Is("after"):
		q.after = max(q.after, messageNumber(part.Value))
	case part.Is("upto"):
		q.below = min(q.below, messageNumber(part.Value)+1)
	case part.Is("since"):
		q.since = part.Time
	case part.Is("before"):
		q.before = part.Time
	case len(part.Phrase) > 0:
		q.addWords(part)
	case part.Kind == filter.Field && indexedFields[part.Name] != nil && !part.Wild():
		q.terms[searchindex.Field(part.Name, part.Value)] = len(part.Value)
	default:
		q.scanned = append(q.scanned, part)
	}
}

func messageNumber(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64) // the parser has checked it
	return n
}

// addWords adds a word, or a phrase of several.
func (q *parsedFilter) addWords(words *filter.Node) {
	if len(words.Phrase) > 1 { // the index does not know their order
		q.scanned = append(q.scanned, words)
	}
	text := filter.LiteralBackslashes.Replace(words.Value)
	for term, length := range searchindex.Tokenize(text) {
		q.terms[term] = length
	}
	// A word with a digit counts as rarer than its length says.
	for _, word := range wordWithDigit.FindAllString(text, -1) {
		term := searchindex.Phrase(word)[0] // a word has at least one term
		if q.terms[term] > 0 {
			q.terms[term] *= 4
		}
	}
}

var wordWithDigit = regexp.MustCompile(`[A-Za-z]*[0-9][0-9A-Za-z]*`)

func (q *parsedFilter) rarestFirst() []searchindex.Term {
	return slices.SortedFunc(maps.Keys(q.terms), func(a, b searchindex.Term) int {
		return cmp.Or(q.terms[b]-q.terms[a], cmp.Compare(a, b))
	})
}

// countableFromTallies reports whether the matches can be counted from the table tallies alone. That table has the
// number of messages for each bin and state: see [stateBucket].
func (q *parsedFilter) countableFromTallies() bool {
	return q.matchesWholeBuckets() && q.after == 0 && q.below == math.MaxInt64
}

// matchesWholeBuckets reports whether each message of a matching [stateBucket] matches, provided that its number is
// between after and below.
func (q *parsedFilter) matchesWholeBuckets() bool {
	return len(q.terms) == 0 && q.needsOnlyIndexAndBuckets()
}

// needsOnlyIndexAndBuckets reports whether the filter has no condition on a message's content, exact number or time.
func (q *parsedFilter) needsOnlyIndexAndBuckets() bool {
	return len(q.scanned) == 0 && len(q.numbers) == 0 && !q.hasTimeBounds()
}

func (q *parsedFilter) hasTimeBounds() bool { return !q.since.IsZero() || !q.before.IsZero() }

func (q *parsedFilter) usesIndex() bool { return len(q.terms)+len(q.alternatives) > 0 }

// distrustIndex makes a search check each word in the masked message too. It is needed while the search index may still
// have hidden values.
func (q *parsedFilter) distrustIndex() {
	for _, part := range q.root.Children {
		if part.Kind == filter.Words && !slices.Contains(q.scanned, part) {
			q.scanned = append(q.scanned, part)
		}
	}
}
