package console

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// If a search opens its only match, the message's page says where the words were found. A user who has searched for an
// order's number can then see whether it has only matched something else, such as another message's offset.

const maxMatchedFields = 8

// matchedFields names the parts of a message that have the words of a search. It reads no hidden value. Only an
// operator gets the names of headers and of fields in the body.
func matchedFields(search string, m *loadedMessage, policy *failures.Policy, isOperator bool) (names []string) {
	parsed, err := filter.Parse(search, time.Now())
	if search == "" || err != nil {
		return nil
	}
	for name, text := range searchedProperties(m) {
		if hasSearchedWords(parsed, text) {
			names = append(names, name)
		}
	}
	for name, value := range dlqformat.DecodedHeaders(m.redacted.Message.Headers, nil) {
		if strings.HasPrefix(name, "x-holdfast-") || !hasSearchedWords(parsed, triage.Text(value)) {
			continue
		}
		if isOperator {
			names = append(names, "header."+name)
		} else {
			names = append(names, "a header")
		}
	}
	if hasSearchedWords(parsed, string(content.Decode(m.redacted.Message).Text)) {
		var row columns.Row
		if isOperator {
			// Read masks the hidden values. Its second result is the body's size.
			row, _ = columns.Read(m.Stored, &m.entry, redact.New(policy.Hide.Headers, policy.Hide.Fields))
		}
		names = append(names, matchedInBody(parsed, row)...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), maxMatchedFields)]
}

// searchedProperties returns the other texts in which a search finds words, by what the page calls them.
func searchedProperties(m *loadedMessage) map[string]string {
	e := &m.entry
	return map[string]string{
		"the error": strings.Join([]string{m.failure, e.Cause, e.FirstError, e.ErrorType}, "\n"),

		"the failure id": e.ID, "the message id": e.MessageID, "the correlation id": e.CorrelationID, "the token": e.Token, "the type": e.MessageType,
		"the app id": e.AppID, "the exchange": e.Exchange, "the key": e.Key, "the host": e.Host, "the release": e.Release,
	}
}

// matchedInBody names the fields of row that have the words, or else just "the body". row may be nil.
func matchedInBody(parsed *filter.Node, row columns.Row) (names []string) {
	for name, value := range row {
		if strings.HasPrefix(name, "body.") && hasSearchedWords(parsed, value) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return []string{"the body"}
	}
	return names
}

// hasSearchedWords reports whether text matches one of the filter's words or phrases. It ignores words with wildcards.
// With those, a user who may not read a body could guess it letter by letter.
func hasSearchedWords(parsed *filter.Node, text string) bool {
	texts := filter.WithLiterals([]string{text}) // adds the other forms of the text that a search looks at
	m := filter.Message{Texts: func() []string { return texts }, Body: func() content.Body { return content.Body{} }}
	return parsed.Contains(func(node *filter.Node) bool {
		isPlainWords := node.Kind == filter.Words && !node.Wild()
		return isPlainWords && m.Test(node) == filter.Yes
	})
}
