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

// This file compares the fields of many messages, to pick the columns of a list and to say what the messages share. Its
// functions take one [Row] for each message, by the message's number. Start with [Differing] and [Compare].

// SampleSize is how many of a group's newest messages are compared.
const SampleSize = 200

const (
	// These limit the lists in [Common].
	maxShared  = 8
	maxVarying = 4

	// A field with up to maxFewValues different values sorts messages into kinds.
	maxFewValues = 5
)

// bookkeepingHeaders has the prefixes of headers that describe a delivery or its failure, not the message.
var bookkeepingHeaders = []string{broker.HeaderPrefix, "x-death", "x-first-death", "x-last-death", "x-delivery-count", "x-acquired-count", "x-exception", "traceparent", "tracestate"}

// fieldCounts counts the values of one field in many messages.
type fieldCounts struct {
	name   string
	values map[string]int64 // how many messages have each value
	rows   int64            // how many have the field
	hidden bool             // its value is hidden or unread in at least one
}

// countFields returns the fields that are worth showing, sorted by name, and the number of rows that were read. It
// leaves out a field that is hidden, that fewer than a third of the rows have, or that is only bookkeeping. It also
// leaves out the whole body if fields within it can be shown.
func countFields(rows map[int64]Row) (all []*fieldCounts, rowsRead int64) {
	byName := map[string]*fieldCounts{}
	for _, row := range rows {
		if row != nil {
			rowsRead++
		}
		for name, value := range row {
			if strings.HasPrefix(name, aliasPrefix) { // a second name of another field
				continue
			}
			if byName[name] == nil {
				byName[name] = &fieldCounts{name: name, values: map[string]int64{}}
			}
			field := byName[name]
			field.values[value]++
			field.rows++
			field.hidden = field.hidden || !Visible(value)
		}
	}
	all = slices.SortedFunc(maps.Values(byName), func(a, b *fieldCounts) int { return cmp.Compare(a.name, b.name) })
	all = slices.DeleteFunc(all, func(field *fieldCounts) bool {
		isRare := 3*field.rows < rowsRead
		return field.hidden || isRare || isBookkeeping(field.name)
	})
	if slices.ContainsFunc(all, func(field *fieldCounts) bool { return strings.HasPrefix(field.name, "body.") }) {
		all = slices.DeleteFunc(all, func(field *fieldCounts) bool { return field.name == "body" })
	}
	return withoutCredentials(all, byName), rowsRead
}

// withoutCredentials removes from shown the fields that are named like a password or a token, because people paste
// lists into chats. If the body has such a field without a mask, the field "body", which is its whole text, is removed
// too. byName has every field, also one that is too rare to be shown.
func withoutCredentials(shown []*fieldCounts, byName map[string]*fieldCounts) []*fieldCounts {
	bodyShowsCredential := false
	for name, field := range byName {
		if strings.HasPrefix(name, "body.") && textfmt.IsCredentialName(name) && !field.hidden {
			bodyShowsCredential = true
		}
	}
	return slices.DeleteFunc(shown, func(field *fieldCounts) bool {
		isUnsafeBody := bodyShowsCredential && field.name == "body"
		return textfmt.IsCredentialName(field.name) || isUnsafeBody
	})
}

func isBookkeeping(name string) bool {
	return name == "host" || name == "release" || slices.ContainsFunc(bookkeepingHeaders, func(prefix string) bool { return strings.HasPrefix(name, "header."+prefix) })
}

// Names lists up to n fields that a person may want to choose.
func Names(rows map[int64]Row, n int) (names []string) {
	all, _ := countFields(rows)
	for _, field := range all[:min(len(all), n)] {
		names = append(names, field.name)
	}
	return names
}

// Differing picks up to n fields that tell the messages apart. The first is the one with the most different values,
// which best identifies a message. Then come those with the fewest, which sort the messages into kinds. It never picks
// the field "type".
func Differing(rows map[int64]Row, n int) (names []string) {
	all, rowsRead := countFields(rows)
	all = slices.DeleteFunc(all, func(field *fieldCounts) bool { return field.name == "type" || field.isSameInAll(rowsRead) })
	if len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, mostValuesFirst)
	// Beyond maxFewValues, the number of values makes no difference, and the rank decides.
	cappedValueCount := func(field *fieldCounts) int { return min(len(field.values), maxFewValues+1) }
	// The first field stays in front, and the others are sorted again, with the fewest values first.
	slices.SortStableFunc(all[1:], func(a, b *fieldCounts) int {
		return cmp.Or(cappedValueCount(a)-cappedValueCount(b), a.tieRank()-b.tieRank())
	})
	for _, field := range all[:min(len(all), n)] {
		names = append(names, field.name)
	}
	return names
}

// isSameInAll reports whether all rows that were read have the field, with one value.
func (c *fieldCounts) isSameInAll(rowsRead int64) bool {
	return c.rows == rowsRead && len(c.values) == 1
}

func mostValuesFirst(a, b *fieldCounts) int {
	return cmp.Or(len(b.values)-len(a.values), a.tieRank()-b.tieRank())
}

// tieRank breaks a tie between fields, and the lower rank wins. It prefers the body to the rest (10 points), outer
// fields to inner ones (2 for each level), and ids to other values (1).
func (c *fieldCounts) tieRank() int {
	rank := 2 * strings.Count(c.name, ".")
	if !strings.HasPrefix(c.name, "body") {
		rank += 10
	}
	if !slices.ContainsFunc([]string{".id", "_id", "Id", "ID"}, func(end string) bool { return strings.HasSuffix(c.name, end) }) {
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
	Missing int64   `json:"missing,omitempty"` // how many messages lack the field
}

var (
	plainName  = regexp.MustCompile(`^(body|header)(\.\pL[\pL\w-]*)+$`)
	plainValue = regexp.MustCompile(`^[\pL\w .@/:+-]+$`)
)

// Filter returns a filter that selects the messages with this value. It returns "" unless the name and the value are
// plain, because a shown value may have been cut, or joined from a list.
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

// Compare returns the fields that have one value, or a few, in all the messages. It returns nil if there are none, or
// if fewer than two rows were read. isSample says that rows are only a sample.
func Compare(rows map[int64]Row, isSample bool) *Common {
	all, rowsRead := countFields(rows)
	c := &Common{Compared: rowsRead, Sample: isSample || rowsRead < int64(len(rows))}
	slices.SortStableFunc(all, func(a, b *fieldCounts) int { return cmp.Or(len(a.values)-len(b.values), a.tieRank()-b.tieRank()) })
	for _, counts := range all {
		switch {
		case counts.isSameInAll(rowsRead):
			c.Shared = append(c.Shared, counts.field(rowsRead))
		case len(counts.values) <= maxFewValues && int64(len(counts.values)) < counts.rows: // at least one value repeats
			c.Varying = append(c.Varying, counts.field(rowsRead))
		}
	}
	if rowsRead < 2 || len(c.Shared)+len(c.Varying) == 0 {
		return nil
	}
	c.Shared = c.Shared[:min(len(c.Shared), maxShared)]
	c.Varying = c.Varying[:min(len(c.Varying), maxVarying)]
	return c
}

// field returns the counts in the form that is shown to people.
func (c *fieldCounts) field(rowsRead int64) Field {
	f := Field{Name: c.name, Missing: rowsRead - c.rows}
	for _, value := range textfmt.LargestFirst(c.values) {
		f.Values = append(f.Values, Share{display(value), c.values[value]})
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
