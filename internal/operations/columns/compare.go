package columns

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// SampleSize is how many of a group's newest messages are compared.
const SampleSize = 200

const (
	maxShared    = 8
	maxVarying   = 4
	maxFewValues = 5
)

// bookkeeping has the prefixes of headers that describe a delivery or its failure, not the message.
var bookkeeping = []string{broker.HeaderPrefix, "x-death", "x-first-death", "x-last-death", "x-delivery-count", "x-acquired-count", "x-exception", "traceparent", "tracestate"}

// tally counts the values of one field.
type tally struct {
	name   string
	values map[string]int64
	rows   int64
	hidden bool
}

// tallies returns the visible fields that most rows have, and the number of rows that were read.
func tallies(rows map[int64]Row) (all []*tally, read int64) {
	byName := map[string]*tally{}
	for _, row := range rows {
		if row != nil {
			read++
		}
		for name, value := range row {
			if strings.HasPrefix(name, aliasPrefix) {
				continue
			}
			if byName[name] == nil {
				byName[name] = &tally{name: name, values: map[string]int64{}}
			}
			t := byName[name]
			t.values[value]++
			t.rows++
			t.hidden = t.hidden || !Visible(value)
		}
	}
	all = slices.SortedFunc(maps.Values(byName), func(a, b *tally) int { return cmp.Compare(a.name, b.name) })
	all = slices.DeleteFunc(all, func(t *tally) bool { return t.hidden || 3*t.rows < read || isBookkeeping(t.name) })
	if slices.ContainsFunc(all, func(t *tally) bool { return strings.HasPrefix(t.name, "body.") }) {
		all = slices.DeleteFunc(all, func(t *tally) bool { return t.name == "body" })
	}
	return withoutCredentials(all, byName), read
}

// withoutCredentials keeps secrets out of lists, which people paste into chats. The whole body would show them too.
func withoutCredentials(all []*tally, byName map[string]*tally) []*tally {
	inBody := false
	for name, t := range byName {
		inBody = inBody || strings.HasPrefix(name, "body.") && textfmt.IsCredentialName(name) && !t.hidden
	}
	return slices.DeleteFunc(all, func(t *tally) bool { return textfmt.IsCredentialName(t.name) || inBody && t.name == "body" })
}

func isBookkeeping(name string) bool {
	return name == "host" || name == "release" || slices.ContainsFunc(bookkeeping, func(prefix string) bool { return strings.HasPrefix(name, "header."+prefix) })
}

// Names lists up to n fields that a person may want to choose.
func Names(rows map[int64]Row, n int) (names []string) {
	all, _ := tallies(rows)
	for _, t := range all[:min(len(all), n)] {
		names = append(names, t.name)
	}
	return names
}

// Differing picks up to n fields: first the one that best names a message, then those that sort messages into kinds.
func Differing(rows map[int64]Row, n int) (names []string) {
	all, read := tallies(rows)
	all = slices.DeleteFunc(all, func(t *tally) bool { return t.name == "type" || t.rows == read && len(t.values) == 1 })
	if len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, func(a, b *tally) int { return cmp.Or(len(b.values)-len(a.values), a.rank()-b.rank()) })
	slices.SortStableFunc(all[1:], func(a, b *tally) int {
		return cmp.Or(min(len(a.values), maxFewValues+1)-min(len(b.values), maxFewValues+1), a.rank()-b.rank())
	})
	for _, t := range all[:min(len(all), n)] {
		names = append(names, t.name)
	}
	return names
}

// rank prefers the body to the rest, outer fields to inner ones, and ids to other values.
func (t *tally) rank() int {
	rank := 2 * strings.Count(t.name, ".")
	if !strings.HasPrefix(t.name, "body") {
		rank += 10
	}
	if !slices.ContainsFunc([]string{".id", "_id", "Id", "ID"}, func(end string) bool { return strings.HasSuffix(t.name, end) }) {
		rank++
	}
	return rank
}

// Common describes what some messages have in common.
type Common struct {
	Compared int64 `json:"compared"`
	Sample   bool  `json:"sample,omitempty"` // there are more messages than were compared

	Shared  []Field `json:"shared,omitempty"`  // with one value in all
	Varying []Field `json:"varying,omitempty"` // with a few values
}

// Field counts the values of a field, the most frequent first.
type Field struct {
	Name    string  `json:"name"`
	Values  []Share `json:"values"`
	Missing int64   `json:"missing,omitempty"`
}

var (
	plainName  = regexp.MustCompile(`^(body|header)(\.\pL[\pL\w-]*)+$`)
	plainValue = regexp.MustCompile(`^[\pL\w .@/:+-]+$`)
)

// Filter selects the messages with one of the values. It is empty unless the value is plain: others may be cut or joined.
func (f Field) Filter(value string) string {
	if !plainName.MatchString(f.Name) || !plainValue.MatchString(value) {
		return ""
	}
	return f.Name + `="` + value + `"`
}

// Share is a value, and the number of messages that have it.
type Share struct {
	Value string `json:"value"`
	Count int64  `json:"count"`
}

// Compare returns nil if there is nothing to say. more says that rows are not all of the messages.
func Compare(rows map[int64]Row, more bool) *Common {
	all, read := tallies(rows)
	c := &Common{Compared: read, Sample: more || read < int64(len(rows))}
	slices.SortStableFunc(all, func(a, b *tally) int { return cmp.Or(len(a.values)-len(b.values), a.rank()-b.rank()) })
	for _, t := range all {
		switch {
		case len(t.values) == 1 && t.rows == read:
			c.Shared = append(c.Shared, t.field(read))
		case len(t.values) <= maxFewValues && int64(len(t.values)) < t.rows:
			c.Varying = append(c.Varying, t.field(read))
		}
	}
	if read < 2 || len(c.Shared)+len(c.Varying) == 0 {
		return nil
	}
	c.Shared = c.Shared[:min(len(c.Shared), maxShared)]
	c.Varying = c.Varying[:min(len(c.Varying), maxVarying)]
	return c
}

func (t *tally) field(read int64) Field {
	f := Field{Name: t.name, Missing: read - t.rows}
	for _, value := range textfmt.LargestFirst(t.values) {
		f.Values = append(f.Values, Share{display(value), t.values[value]})
	}
	return f
}

// Subject names the messages that were compared, as in "all 24".
func (c *Common) Subject() string {
	if c.Sample {
		return "all " + textfmt.Number(c.Compared) + " in a sample of the newest"
	}
	return "all " + textfmt.Number(c.Compared)
}
