package console

import (
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// searchPasted runs the search as a filter or as plain text, and returns the filter that it has used, with its first
// match.
//
// Pasted text often looks like a filter by accident, as "NOT NULL constraint failed" does. So an input with operators
// is tried as text first. But a search ignores punctuation, and the text qty != 1 would find the messages with qty 1.
// So the text wins only if its match has those very characters.
func (rc *requestContext) searchPasted() (f failures.Filter, found failures.Found, err error) {
	search := func(try failures.Filter) {
		f = try
		if !f.Has("state") {
			f = f.And("state", "all")
		}
		found, err = rc.scopedStore.Messages.List(rc.ctx, f, failures.Paging{Size: 1})
	}
	text, operators := failures.Filter("").And("", string(rc.params.filter())), filter.HasOperators(string(rc.params.filter()))
	if operators {
		search(text)
		if len(found.Items) > 0 {
			if has, err := hasPastedText(rc, found.Items[0].Number); has || err != nil {
				return f, found, err
			}
		}
	}
	search(rc.params.filter())
	if errors.Is(err, failures.ErrInvalid) && !operators {
		search(text)
	}
	return f, found, err
}

// hasPastedText reports whether a message has the search's text with its operators, outside its hidden values.
func hasPastedText(rc *requestContext, number int64) (bool, error) {
	status, err := rc.scopedStore.Status(rc.ctx)
	if err != nil {
		return false, err
	}
	m, err := rc.loadMessage(number, &status)
	if err != nil {
		return false, err
	}
	shown := m.redacted.Message
	texts := []string{m.failure, m.Error, shown.ID, shown.CorrelationID, string(content.Decode(shown).Text)}
	for _, value := range shown.Headers {
		texts = append(texts, triage.Text(value))
	}
	pasted := spacedWords(string(rc.params.filter()))
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(spacedWords(text), pasted) }), nil
}

// spacedWords splits a text at spaces and at punctuation that is no operator, and puts one space around each word. A
// substring then consists of whole words, so that -acme is not found in eu-acme.
func spacedWords(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"'\.,:;?&()[]{}`, r) })
	return " " + strings.Join(words, " ") + " "
}
