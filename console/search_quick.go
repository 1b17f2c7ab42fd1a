package console

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// The search box on every page takes whatever somebody has pasted: an id, a filter, or the text of an error.

const groupIDLength = 12

// quickSearch leads to the message if there is exactly one match, to a group if the input is its id, and otherwise to
// the list of matches.
func quickSearch(rc *requestContext) (actionResult, error) {
	f, found, err := rc.searchPasted()
	hasOneStoredMatch := err == nil && len(found.Items) == 1 && found.Next == 0
	if hasOneStoredMatch && !hasUnjudgedMessages(f, found) && !rc.hasMatchOnBroker(f) {
		return actionResult{Location: fmt.Sprint("messages/", found.Items[0].Number, "?found=", url.QueryEscape(string(f)))}, nil
	}
	// Elsewhere the first four characters of its id name a group. Here only the whole id does, because a short one may
	// be an order number.
	if id := strings.TrimSpace(string(rc.params.filter())); len(found.Items) == 0 && len(id) == groupIDLength {
		if g, err := rc.scopedStore.Groups.Get(rc.ctx, id); err == nil {
			return actionResult{Location: "failures/" + g.ID}, nil
		}
	}
	return actionResult{Location: "messages?q=" + url.QueryEscape(string(f))}, err
}

// hasUnjudgedMessages reports whether a filter with operators could not judge some messages, so that its one match may
// not be the only one. The list of matches says why.
func hasUnjudgedMessages(f failures.Filter, found failures.Found) bool {
	return found.Unchecked.Count > 0 && filter.HasOperators(string(f))
}

// searchPasted runs the search as a filter or as plain text, and returns the filter that it has used, with its first
// match.
//
// Pasted text often looks like a filter by accident, as "NOT NULL constraint failed" does. So an input with operators
// is tried as text first. But a search for text ignores punctuation, so "qty != 1" would find the messages with
// "qty 1". The text therefore wins only if its match contains the operators too.
func (rc *requestContext) searchPasted() (failures.Filter, failures.Found, error) {
	input := rc.params.filter()
	asText := failures.Filter("").And("", string(input)) // one quoted phrase
	hasOperators := filter.HasOperators(string(input))
	if hasOperators {
		f, found, _ := findFirst(rc, asText) // without a match, the filter's search below decides
		if len(found.Items) > 0 {
			if has, err := hasPastedText(rc, found.Items[0].Number); has || err != nil {
				return f, found, err
			}
		}
	}
	f, found, err := findFirst(rc, input)
	if errors.Is(err, failures.ErrInvalid) && !hasOperators {
		return findFirst(rc, asText)
	}
	return f, found, err
}

// findFirst searches all states, unless f names one. It returns the filter that it has used, and the newest match.
func findFirst(rc *requestContext, f failures.Filter) (failures.Filter, failures.Found, error) {
	if !f.Has("state") {
		f = f.And("state", "all")
	}
	found, err := rc.scopedStore.Messages.List(rc.ctx, f, failures.Paging{Size: 1})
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
	redacted := m.redacted.Message
	texts := []string{m.failure, m.Error, redacted.ID, redacted.CorrelationID, string(content.Decode(redacted).Text)}
	for _, value := range redacted.Headers {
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
