package triage

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fields"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Filter selects messages in the [filter language]. The zero value selects every message.
//
// [filter language]: https://github.com/holdfast-mq/holdfast/blob/main/docs/reference/filters.md
type Filter struct {
	text string
	root *filter.Node
}

// ParseFilter reads a filter such as "body.qty>1 -header.tenant=acme". Ages count back from now. It refuses the fields
// that only the failure store has.
func ParseFilter(text string, now time.Time) (Filter, error) {
	root, err := filter.Parse(text, now)
	if err != nil || len(root.Children) == 0 {
		return Filter{}, err
	}
	for c := range root.Conditions() {
		switch {
		case c.Is("broker", "team", "state", "number", "upto", "after"):
			return Filter{}, fmt.Errorf("%.60s needs a failure store, and a filter alone: name a queue in it as queue:NAME", c.Text)
		case (c.Is("group") || c.IsExact("group")) && !isGroupPrefix(c.Value):
			return Filter{}, fmt.Errorf("group %.60q is not 4 to %d hexadecimal digits", c.Value, groupDigits)
		}
	}
	return Filter{text, root}, nil
}

// isGroupPrefix reports whether id is the id of a [Group], or at least its first four digits.
func isGroupPrefix(id string) bool {
	return len(id) >= 4 && len(id) <= groupDigits && strings.Trim(id, "0123456789abcdef") == ""
}

// String returns the text of the filter.
func (f Filter) String() string { return f.text }

// filterView adapts m for package filter. Each part, such as the decoded body, is computed when a condition first needs
// it.
func filterView(m *broker.Stored, names filterNames) *filter.Message {
	entry := sync.OnceValue(func() *Entry { return new(NewEntry(m, Detail{NoGroup: true})) })
	body := sync.OnceValue(func() content.Body { return content.Decode(m.Message) })
	return &filter.Message{
		FailedAt: jsonSafeTime(FailedAt(m)), Format: Text,
		Field:   func(c *filter.Node) bool { return matchField(c, m, entry, names) },
		Texts:   sync.OnceValue(func() []string { return searchedTexts(m, entry(), body().Text) }),
		Headers: sync.OnceValue(func() any { return dlqformat.DecodedHeaders(m.Message.Headers, m.Message.Body) }),
		Body:    body,
		RawBody: func() []byte { return m.Message.Body },
	}
}

// These functions read the fields of an [Entry] for a filter. They come from the table in package fields, which the
// filters of the failure store use too.
var (
	filterFields   = fields.Readers[Entry](fields.Filter) // by the field's name in a filter
	searchedFields = fields.Searched[Entry]()
)

// searchedTexts returns the texts in which a filter looks for a bare word: the body, the error, some fields of e, and
// the headers apart from Holdfast's failure headers.
func searchedTexts(m *broker.Stored, e *Entry, body []byte) []string {
	texts := append([]string{string(body), Failure(m)}, searchedFields(e)...)
	// DecodedHeaders gets no body, because texts already has any headers that an envelope keeps there.
	for name, v := range dlqformat.DecodedHeaders(m.Message.Headers, nil) {
		if m.Capture == nil || !broker.CaptureField(name) {
			texts = append(texts, Text(v))
		}
	}
	return filter.WithLiterals(texts)
}

// isInGroup reports whether the failure of m belongs to the [Group] with this id, which may be abbreviated.
func isInGroup(m *broker.Stored, id string) bool {
	failure := Failure(m)
	if fingerprint.Selects([]string{id}, failure) {
		return true
	}
	isAbbreviated := len(id) < groupDigits
	return isAbbreviated && strings.HasPrefix(fingerprint.ID(failure), id)
}

// matchField tests one condition of the form NAME:VALUE against m.
func matchField(c *filter.Node, m *broker.Stored, entry func() *Entry, names filterNames) bool {
	if c.Name == "group" { // a broker knows no joined groups, so group: is as exact as group:=
		return isInGroup(m, c.Value)
	}
	e := entry()
	if c.Kind == filter.ExactField {
		return matchExactField(c, m, e)
	}
	switch c.Name {
	case "id": // any of its ids, a prefix of the id in its failure headers, or the id that was given to holdfast park
		return c.Matches(e.ID, e.MessageID, LibraryID(m)) || matchByID(m, c.Value) == prefixMatch || queues.WasParkedAs(m, c.Value)
	case "queue": // where it has failed
		return names.matchesSource(c, e.OriginQueue, m)
	case "place": // where it waits now
		return c.MatchesQueue(names.table, scannedBroker, m.Queue)
	case "replay":
		return c.Matches(e.ReplayID)
	case "error":
		return c.Matches(e.Error, e.Cause, fingerprint.RewordedLine(e.Error)) // lists may show the error reworded
	case "reason":
		return c.Value == filter.ReasonOf(m, e.Reason)
	}
	if read := filterFields[c.Name]; read != nil {
		return c.Matches(read(e)...)
	}
	return false
}

// matchExactField tests one condition of the form NAME:=VALUE against m.
func matchExactField(c *filter.Node, m *broker.Stored, e *Entry) bool {
	switch c.Name {
	case "id":
		return matchByID(m, c.Value) != noMatch
	case "key":
		return c.MatchesExactly(e.Key)
	case "replay":
		return c.MatchesExactly(e.ReplayID)
	}
	return c.Matches(e.Error, e.Cause)
}
