package failures

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// A [Filter] selects messages. This file has its text form, and the parser that turns that into conditions for a
// search.

// Filter selects messages. It is a line of text, as people type it:
//
//	queue:orders.* reason:exhausted since:2h bank "no funds"
//
// A word is found in the error, the headers and the body, as a whole and in any case. Words
// in quotes, or joined as in ORD-10023, must follow each other. The fields are:
//
//	queue:   the queue in which the message has failed; * and ? are wildcards
//	place:   the queue from which the store took the message; likewise
//	broker:  the name of its broker; likewise
//	team:    the [Team] that owns its queue
//	group:   the id of a group, or at least four characters of it
//	reason:  a [broker.Reason], dead_lettered, unreadable or other
//	state:   a [State], or all; without it, waiting, which is also called failed
//	number:  the number of a message in the store
//	upto:    the highest number
//	after:   only higher numbers
//	since:   when it failed, as an age (90m, 3d), a date in UTC or an RFC 3339 time
//	before:  likewise
//	id: host: release: key: type: library:   the whole value; for an id of 16 or more characters, its first eight do
//
// A message must match every part. If a field from queue to number is repeated, one of its
// values is enough. A part can also be:
//
//	-acme   NOT (a b)                  a negation
//	a OR b                             alternatives; OR binds more tightly than a space
//	INV-10*   key:order.*              a word or a value with wildcards
//	body.qty>1   header.tenant=acme    a comparison, with = != < <= > or >=
//	error:timeo   replay:ID            any part of the error, and the id of a replay
//	body.qty:=5   key:=orders.paid     an exact match, in which case and spelling matter
type Filter string

// And returns f with another field, or with a phrase if field is empty. It quotes the value. The field may be a path,
// such as body.qty.
func (f Filter) And(field, value string) Filter {
	return Filter(filter.Append(string(f), filter.Part(field, value)))
}

// parts returns the parts that a message must match. A filter that cannot be parsed stays in one piece, so that its
// mistake is later reported as it was typed.
func (f Filter) parts() []*filter.Node {
	root, err := filter.Parse(string(f), time.Now())
	if err != nil {
		return []*filter.Node{{Kind: filter.Words, Text: string(f)}}
	}
	return root.Children
}

// Has reports whether f has a part whose conditions are all on this field.
func (f Filter) Has(field string) bool {
	return slices.ContainsFunc(f.parts(), func(p *filter.Node) bool { return p.Only(field) })
}

// Values returns what f asks for in a field: a and b for "queue:a OR queue:b". It leaves out a value that is negated,
// or that is an alternative to a condition on another field.
func (f Filter) Values(field string) (all []string) {
	for _, p := range f.parts() {
		all = append(all, p.Values(field)...)
	}
	return all
}

// Parts returns the parts of f that a message must match, as they are written. "a OR b" is one.
func (f Filter) Parts() (all []string) {
	for _, p := range f.parts() {
		all = append(all, p.Text)
	}
	return all
}

// Without returns f without the parts that are only about a field.
func (f Filter) Without(field string) Filter {
	var kept []string
	for _, p := range f.parts() {
		if !p.Only(field) {
			kept = append(kept, p.Text)
		}
	}
	return Filter(strings.Join(kept, " "))
}

// Pinned returns a filter that selects no later message, and no longer depends on the time. It limits the numbers to
// newest, and turns ages such as 2h into times.
func (f Filter) Pinned(now time.Time, newest int64) Filter {
	for _, value := range f.Values("upto") {
		newest = min(newest, messageNumber(value))
	}
	return Filter(filter.FixTimes(string(f.Without("upto")), now)).And("upto", strconv.FormatInt(newest, 10))
}

// States returns the states of the messages that f selects.
func (f Filter) States() ([]State, error) {
	q, err := f.parse(time.Now())
	if err != nil {
		return nil, err
	}
	return q.states, nil
}

// Describe says in words what f selects at the time now.
func (f Filter) Describe(now time.Time) string {
	switch root, err := filter.Parse(string(f), now); {
	case err != nil:
		return "messages that match " + string(f)
	case len(root.Children) == 0:
		return "all failed messages"
	case f.Has("state"):
		return "messages where " + root.Describe()
	default:
		return "failed messages where " + root.Describe()
	}
}

// ParseTime reads an age such as 90m or 3d, or a date with or without a time. The default zone is UTC.
func ParseTime(text string, now time.Time) (time.Time, error) {
	at, err := filter.ParseTime(text, now)
	if err != nil {
		return at, errorf(ErrInvalid, "%v", err)
	}
	return at, nil
}

// UnmarshalJSON decodes a stored plan, and keeps the meaning of its filter. In a release whose filters had no
// operators, -acme was a plain word and no negation, so it now gets quotes.
func (p *planRecord) UnmarshalJSON(text []byte) error {
	type plain planRecord // without this method
	err := json.Unmarshal(text, (*plain)(p))
	if storedBeforeOperators := !p.Operators; storedBeforeOperators {
		p.Filter = Filter(filter.QuoteOperators(string(p.Filter)))
		p.Operators = true
	}
	return err
}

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
		case c.IsExact("group") && !groupIDPattern.MatchString(c.Value):
			return nil, errorf(ErrInvalid, "a group is named by 4 to 12 characters of its id, not by %.60q", c.Value)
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
	anyGroup := &filter.Node{Kind: filter.Any} // repeats of group:= are alternatives
	for _, part := range q.root.Children {
		if part.IsExact("group") {
			anyGroup.Children = append(anyGroup.Children, part)
			continue
		}
		repeatsSince := part.Is("since") && !q.since.IsZero()
		repeatsBefore := part.Is("before") && !q.before.IsZero()
		if repeatsSince || repeatsBefore {
			return errorf(ErrInvalid, "a filter names %s only once", part.Name)
		}
		q.add(part)
	}
	if len(anyGroup.Children) > 0 {
		q.scanned = append(q.scanned, anyGroup)
	}
	return q.narrowScan()
}

// narrowScan uses that a part such as "a OR b" needs the message itself, but may still narrow down which are read.
func (q *parsedFilter) narrowScan() error {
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
