package failures

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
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
