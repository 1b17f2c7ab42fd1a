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

// searchPasted reads a search as a filter, or else as a text. A text with operators wins only if the message that it
// finds has that very text. So "NOT NULL constraint failed" is found, and qty != 1 does not lead to the messages with qty 1.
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

// spacedWords puts one space around each word, so that -acme is not found in eu-acme.
func spacedWords(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"'\.,:;?&()[]{}`, r) })
	return " " + strings.Join(words, " ") + " "
}
