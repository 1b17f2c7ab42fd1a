package console

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/content"
	"github.com/holdfast-mq/holdfast/triage"
)

// checkSearchOperators refuses a search with operators, unless the message that it found has that very text.
// So "NOT NULL constraint failed" is found, and qty != 1 does not lead to the messages with qty 1.
func (rc *requestContext) checkSearchOperators(found failures.Found) error {
	refusal := rc.filter().CheckOperators()
	if refusal == nil || len(found.Items) == 0 {
		return refusal
	}
	status, err := rc.scoped.Status(rc.ctx)
	if err != nil {
		return err
	}
	m, err := rc.loadMessage(found.Items[0].Number, &status)
	if err != nil {
		return err
	}
	shown := m.redacted.Message
	texts := []string{triage.Failure(m.redacted), shown.ID, shown.CorrelationID, string(content.Decode(shown).Text)}
	for _, value := range shown.Headers {
		texts = append(texts, triage.Text(value))
	}
	pasted := spacedWords(string(rc.filter()))
	if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(spacedWords(text), pasted) }) {
		return nil
	}
	return refusal
}

// spacedWords puts one space around each word, so that -acme is not found in eu-acme.
func spacedWords(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"'\.,:;?&()[]{}`, r) })
	return " " + strings.Join(words, " ") + " "
}
