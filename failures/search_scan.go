package failures

import (
	"slices"
	"strconv"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// Some conditions, such as a comparison with a field of the body, need the message itself. This section is that last
// and slowest step of a [messageSearch].

// filterByContent reads the messages, and keeps those that match the conditions in s.scanned: those that neither a
// [bin] nor the search index can answer. If the messages are too large for one batch, it moves the cursor back, so that
// the next step gets the rest.
func (s *messageSearch) filterByContent(t *tx, seqs []int64) (matching []int64) {
	if len(s.scanned) == 0 || len(seqs) == 0 {
		return seqs
	}
	rest := s.eachVisible(t, seqs, func(seq int64, _ *namedBin, visible *filter.Message) {
		switch filter.EvalAll(s.scanned, visible.Test) {
		case filter.Yes:
			matching = append(matching, seq)
		case filter.Unknown:
			t.unchecked.Add(seq, visible.Doubt) // Doubt says why the filter could not judge it
		}
	})
	if len(rest) > 0 {
		s.cursor = rest[0] + 1
	}
	return matching
}

// eachVisible loads as many of the messages as fit into a batch, and calls visit for each that is in a matching bin,
// newest first. It returns the numbers that it has not loaded.
func (s *messageSearch) eachVisible(t *tx, seqs []int64, visit func(int64, *namedBin, *filter.Message)) (rest []int64) {
	some, rest := loadBatch(t, seqs)
	rules := loadPolicy(t).Hide.rules()
	bins := map[int64]*namedBin{} // by the message's number
	for _, m := range loadStates(t, seqs[:len(seqs)-len(rest)]) {
		bins[m.seq] = s.bins[m.bin]
	}
	for _, m := range slices.Backward(parseMessages(some)) {
		if b := bins[m.seq]; b != nil {
			visit(m.seq, b, s.visiblePart(m, b, rules))
		}
	}
	return rest
}

// visiblePart returns the message as a filter sees it, which is without the values that the policy hides. Each part is
// decoded and masked only when a condition asks for it.
func (s *messageSearch) visiblePart(m *parsedMessage, b *namedBin, rules redact.Rules) *filter.Message {
	mask := masked.ByRules
	if s.printsValues { // also mask credentials within texts
		mask = masked.Of
	}
	shown := sync.OnceValue(func() *masked.Message { return mask(rules, m.Stored) })
	body := func() content.Body { return shown().Body() }
	details := sync.OnceValue(func() *parsedMessage { return m.asShown(shown()) })
	return &filter.Message{
		FailedAt: m.failedAt, Format: triage.Text,
		Headers: sync.OnceValue(func() any { return shown().DecodedHeaders() }),
		Texts:   sync.OnceValue(func() []string { return details().searchableTexts(body().Text) }),
		Body:    body, Searched: Searched,
		Field: func(c *filter.Node) bool {
			switch {
			case c.Is(binFields...):
				return s.binMatches(c, b)
			case c.Is("number"):
				return c.Value == strconv.FormatInt(m.seq, 10)
			case c.Is("error"):
				return c.Matches(details().entry.Error, details().entry.Cause, fingerprint.RewordedLine(details().entry.Error))
			case c.Is("replay"):
				return c.Matches(details().entry.ReplayID)
			case c.Is("id") && c.Wild(): // whole ids only: *42 must not match an id whose indexed prefix ends with 42
				return c.Matches(details().libraryID, details().entry.ID, m.entry.MessageID)
			}
			return c.Matches(indexedFields[c.Name](details())...)
		},
	}
}
