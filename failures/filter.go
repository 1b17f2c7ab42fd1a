package failures

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/searchindex"
	"github.com/holdfast-mq/holdfast/internal/timetext"
)

// Filter selects messages. It is a line of text, as people type it:
//
//	queue:orders.* reason:exhausted since:2h bank "no funds"
//
// A word is found in the error, the headers and the body, as a whole and in any case. Words
// in quotes, or joined as in ORD-10023, must follow each other. The fields are:
//
//	queue:   the queue whose consumer has failed; * and ? are wildcards
//	place:   the queue from which the store took the message; likewise
//	broker:  the name of its broker; likewise
//	group:   the id of a group, or at least four characters of it
//	reason:  a [broker.Reason], dead_lettered, unreadable or other
//	state:   a [State], or all; without it, waiting
//	number:  the number of a message in the store
//	upto:    the highest number
//	after:   only higher numbers
//	since:   when it failed, as an age (90m, 3d), a date in UTC or an RFC 3339 time
//	before:  likewise
//	id: host: release: key: type: library:   the whole value; of an id of 16 characters or more also the first eight
//
// A message must match every part. If a field from queue to number is repeated, one of its
// values is enough. There are no operators: see [Filter.CheckOperators].
type Filter string

// And returns f with another field, or with a phrase if field is empty. It quotes the value.
func (f Filter) And(field, value string) Filter {
	if !unquotedValuePattern.MatchString(value) || operatorIn(field, value) != "" {
		value = strconv.Quote(value)
	}
	if field != "" {
		value = field + ":" + value
	}
	return Filter(strings.TrimSpace(string(f) + " " + value))
}

// Has reports whether f names the field.
func (f Filter) Has(field string) bool { return len(f.Values(field)) > 0 }

// Values returns what f names for a field.
func (f Filter) Values(field string) (all []string) {
	for _, m := range filterPartPattern.FindAllStringSubmatch(string(f), -1) {
		if m[1] == field {
			unquoted, _ := strconv.Unquote(m[2]) // empty if it has no quotes
			all = append(all, cmp.Or(unquoted, m[2]))
		}
	}
	return all
}

// Parts returns the words, phrases and fields of f, as they are written.
func (f Filter) Parts() []string { return filterPartPattern.FindAllString(string(f), -1) }

// Without returns f without a field.
func (f Filter) Without(field string) Filter {
	parts := slices.DeleteFunc(f.Parts(), func(p string) bool { return strings.HasPrefix(p, field+":") })
	return Filter(strings.Join(parts, " "))
}

// Pinned keeps a filter to the messages that it selects now: it bounds their numbers, and turns ages into times.
func (f Filter) Pinned(now time.Time, newest int64) Filter {
	var parts []string
	for _, part := range f.Parts() {
		field, value, _ := strings.Cut(part, ":")
		value = strings.Trim(value, `"`)
		if n, err := strconv.ParseInt(value, 10, 64); field == "upto" && err == nil {
			newest = min(newest, n)
			continue
		}
		if at, err := ParseTime(value, now); err == nil && (field == "since" || field == "before") {
			part = field + ":" + at.UTC().Format(time.RFC3339Nano)
		}
		parts = append(parts, part)
	}
	return Filter(strings.Join(parts, " ")).And("upto", strconv.FormatInt(newest, 10))
}

var (
	unquotedValuePattern = regexp.MustCompile(`^[\w.*?/@=+-]+$`)
	filterPartPattern    = regexp.MustCompile(`(?:([a-z]+):)?("(?:[^"\\]|\\.)*"|\S+)`)
	groupIDPattern       = regexp.MustCompile(`^[0-9a-f]{4,12}$`)
)

// The reasons of messages that Holdfast has not parked.
const (
	reasonDeadLettered = "dead_lettered"
	reasonUnreadable   = "unreadable"
	reasonOther        = "other"
)

// parsedFilter is a [Filter] after parsing.
type parsedFilter struct {
	names           map[string][]*regexp.Regexp // of queue, place and broker
	wildcards       int                         // in these
	groups, reasons []string
	states          []State
	numbers         []int64
	after, below    int64 // bounds of the number
	since, before   time.Time
	terms           map[searchindex.Term]int // each with a guess at how rare it is
	phrases         [][]searchindex.Term
}

const (
	maxFilter = 64 << 10
	maxTerms  = 64
	maxNames  = 1000

	maxWildcards = 64
)

func (f Filter) parse(now time.Time) (*parsedFilter, error) {
	if len(f) > maxFilter {
		return nil, errorf(ErrInvalid, "a filter has at most %d bytes", maxFilter)
	}
	if err := f.CheckOperators(); err != nil {
		return nil, err
	}
	q := &parsedFilter{names: map[string][]*regexp.Regexp{}, terms: map[searchindex.Term]int{}, below: math.MaxInt64}
	for _, m := range filterPartPattern.FindAllStringSubmatch(string(f), -1) {
		if err := q.addPart(m[0], m[1], m[2], now); err != nil {
			return nil, err
		}
	}
	if len(q.terms) > maxTerms || len(q.phrases) > maxTerms {
		return nil, errorf(ErrInvalid, "a filter has at most %d words", maxTerms)
	}
	if len(q.groups)+len(q.names["queue"])+len(q.names["place"])+len(q.names["broker"]) > maxNames {
		return nil, errorf(ErrInvalid, "a filter names at most %d groups and queues", maxNames)
	}
	if len(q.states) == 0 {
		q.states = []State{Waiting}
	}
	return q, nil
}

// addPart takes a match of [filterPartPattern].
func (q *parsedFilter) addPart(whole, field, value string, now time.Time) error {
	switch name, bare := strings.CutSuffix(whole, ":"); {
	case bare && isField(name):
		return errorf(ErrInvalid, "%s has no value: write one after the colon, without a space. To search for this text, put it in double quotes", whole)
	case !isField(field) && pastedURL.MatchString(whole):
		field, value = "", whole
	case value[0] == '"':
		unquoted, err := strconv.Unquote(value)
		if err != nil {
			return errorf(ErrInvalid, "the quotes of %.60s are wrong: close them, and write a backslash twice", value)
		}
		value = unquoted
	}
	return q.add(field, value, now)
}

func isField(name string) bool {
	return indexedFields[name] != nil || oneOf(name, "queue", "place", "broker", "group", "reason", "state", "number", "upto", "after", "since", "before")
}

func (q *parsedFilter) add(field, value string, now time.Time) error {
	switch field {
	case "":
		return q.addWords(literalBackslashes.Replace(value))
	case "queue", "place", "broker":
		if q.wildcards += strings.Count(value, "*") + strings.Count(value, "?"); q.wildcards > maxWildcards {
			return errorf(ErrInvalid, "a filter has at most %d wildcards", maxWildcards)
		}
		q.names[field] = append(q.names[field], compileWildcard(value))
	case "group":
		q.groups = append(q.groups, value)
	case "reason":
		if !broker.Reason(value).Valid() && !oneOf(value, reasonDeadLettered, reasonUnreadable, reasonOther) {
			return errorf(ErrInvalid, "a reason is one of %s, %s, %s or %s, not %.60q", broker.ReasonList(), reasonDeadLettered, reasonUnreadable, reasonOther, value)
		}
		q.reasons = append(q.reasons, value)
	case "state":
		return q.addState(State(value))
	case "number", "upto", "after":
		return q.addNumber(field, value)
	case "since", "before":
		return q.addTime(field, value, now)
	default:
		if indexedFields[field] == nil {
			return errorf(ErrInvalid, "a filter has no field %.60q: use queue, place, broker, group, reason, state, number, upto, after, since, before, %s. "+
				"To search for this text, put it in double quotes", field, strings.Join(slices.Sorted(maps.Keys(indexedFields)), ", "))
		}
		q.terms[searchindex.Field(field, value)] = len(value)
	}
	return nil
}

func (q *parsedFilter) addWords(text string) error {
	phrase := searchindex.Phrase(text)
	if len(phrase) == 0 {
		return errorf(ErrInvalid, "%.60q has no letter or digit to search for", text)
	}
	if len(phrase) > maxTerms {
		return errorf(ErrInvalid, "a filter has at most %d words", maxTerms)
	}
	if len(phrase) > 1 {
		q.phrases = append(q.phrases, phrase)
	}
	for term, length := range searchindex.Tokenize(text) {
		q.terms[term] = length
	}
	for _, word := range wordWithDigit.FindAllString(text, -1) {
		if term := searchindex.Phrase(word)[0]; q.terms[term] > 0 {
			q.terms[term] *= 4
		}
	}
	return nil
}

var wordWithDigit = regexp.MustCompile(`[A-Za-z]*[0-9][0-9A-Za-z]*`)

func (q *parsedFilter) rarestFirst() []searchindex.Term {
	return slices.SortedFunc(maps.Keys(q.terms), func(a, b searchindex.Term) int { return cmp.Or(q.terms[b]-q.terms[a], cmp.Compare(a, b)) })
}

func (q *parsedFilter) addState(s State) error {
	switch {
	case s == "all":
		q.states = States()
	case oneOf(s, States()...):
		q.states = append(q.states, s)
	default:
		return errorf(ErrInvalid, "a state is all or one of %s, not %.60q", States(), s)
	}
	return nil
}

func (q *parsedFilter) addNumber(field, value string) error {
	n, err := strconv.ParseUint(value, 10, 62)
	switch {
	case err != nil:
		return errorf(ErrInvalid, "%s takes the number of a message, not %.60q", field, value)
	case field == "number":
		q.numbers = append(q.numbers, int64(n))
	case field == "after":
		q.after = max(q.after, int64(n))
	default:
		q.below = min(q.below, int64(n)+1)
	}
	return nil
}

func (q *parsedFilter) addTime(field, value string, now time.Time) (err error) {
	bound := &q.since
	if field == "before" {
		bound = &q.before
	}
	if !bound.IsZero() {
		return errorf(ErrInvalid, "a filter names %s only once", field)
	}
	*bound, err = ParseTime(value, now)
	return err
}

// ParseTime reads an age such as 90m or 3d, or a date with or without a time. The default zone is UTC.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if at, ok := timetext.Time(text, now); ok {
		return at, nil
	}
	return time.Time{}, errorf(ErrInvalid, "%.60q is not a time: %swrite 90m, 3d, 2026-12-17 or 2026-12-17T03:00:00Z", text, timetext.Ambiguity(text))
}

const day = 24 * time.Hour

// countableFromTallies reports whether the table tallies knows how many messages match.
func (q *parsedFilter) countableFromTallies() bool {
	return q.matchesWholeBuckets() && q.after == 0 && q.below == math.MaxInt64
}

// matchesWholeBuckets reports whether all messages of the matching buckets match, within the bounds of the number.
func (q *parsedFilter) matchesWholeBuckets() bool {
	return len(q.terms) == 0 && len(q.numbers) == 0 && q.since.IsZero() && q.before.IsZero()
}

func (q *parsedFilter) matchesName(field, name string) bool {
	patterns := q.names[field]
	return len(patterns) == 0 || anyMatches(patterns, name)
}
