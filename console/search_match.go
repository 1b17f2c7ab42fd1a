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

const maxMatchedFields = 8

// matchedFields names where a message has the words of a search, since an order's number may be another's offset. It reads no
// hidden value, and names the fields of a payload only for an operator.
func matchedFields(search string, m *loadedMessage, policy *failures.Policy, isOperator bool) (names []string) {
	root, err := filter.Parse(search, time.Now())
	if search == "" || err != nil {
		return nil
	}
	for name, text := range searchedProperties(m) {
		if hasSearchedWords(root, text) {
			names = append(names, name)
		}
	}
	for name, value := range dlqformat.DecodedHeaders(m.redacted.Message.Headers, nil) {
		switch {
		case strings.HasPrefix(name, "x-holdfast-"), !hasSearchedWords(root, triage.Text(value)):
		case isOperator:
			names = append(names, "header."+name)
		default:
			names = append(names, "a header")
		}
	}
	if hasSearchedWords(root, string(content.Decode(m.redacted.Message).Text)) {
		var row columns.Row
		if isOperator {
			row, _ = columns.Read(m.Stored, &m.entry, redact.New(policy.Hide.Headers, policy.Hide.Fields))
		}
		names = append(names, matchedInBody(root, row)...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), maxMatchedFields)]
}

func searchedProperties(m *loadedMessage) map[string]string {
	e := &m.entry
	return map[string]string{
		"the error": strings.Join([]string{m.failure, e.Cause, e.FirstError, e.ErrorType}, "\n"),

		"the failure id": e.ID, "the message id": e.MessageID, "the correlation id": e.CorrelationID, "the token": e.Token, "the type": e.MessageType,
		"the app id": e.AppID, "the exchange": e.Exchange, "the key": e.Key, "the host": e.Host, "the release": e.Release,
	}
}

func matchedInBody(root *filter.Node, row columns.Row) (names []string) {
	for name, value := range row {
		if strings.HasPrefix(name, "body.") && hasSearchedWords(root, value) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return []string{"the body"}
	}
	return names
}

// hasSearchedWords leaves out patterns, with which a reader could spell out a body.
func hasSearchedWords(root *filter.Node, text string) bool {
	texts := filter.WithLiterals([]string{text})
	m := filter.Message{Texts: func() []string { return texts }, Body: func() content.Body { return content.Body{} }}
	return root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words && !c.Wild() && m.Test(c) == filter.Yes })
}
