package failures

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/triage"
)

// The policy may hide fields and headers ([Hiding]). Errors often quote a message, so its hidden values must be masked
// there too. Lists show stored copies of errors, which were masked when they were written. Those that are older than a
// rule are masked again when they are read. The same goes for groups, and for the errors that plans have recorded.

// Hiding lists the sensitive values to redact. No search finds them, and the console does not show them. The store
// keeps them, and a replay sends them. Headers with credentials, such as Authorization, are always hidden. Case does
// not matter.
type Hiding struct {
	Headers []string `json:"headers,omitempty"`
	// Fields are paths in decoded bodies, such as card or customer.email. They match at any depth, and in all items of
	// a list. With Fields, a body is hidden entirely if it cannot be decoded, or is plain text with one of the names.
	Fields []string `json:"fields,omitempty"`
}

func (h Hiding) rules() redact.Rules { return redact.New(h.Headers, h.Fields) }

func (h Hiding) hasRules() bool { return len(h.Headers)+len(h.Fields) > 0 }

func (h Hiding) equal(other Hiding) bool {
	return slices.Equal(h.Headers, other.Headers) && slices.Equal(h.Fields, other.Fields)
}

// Apply returns a copy of m without its hidden values, and the names of the fields and headers that had them. The
// values are also masked in its errors. If the body had some, the copy has the decoded body.
func (h Hiding) Apply(m *broker.Stored) (shown *broker.Stored, hidden []string) {
	view := masked.ByRules(h.rules(), m)
	return view.Stored(), view.Hidden()
}

// Same reports whether two messages have the same hidden values.
func (h Hiding) Same(a, b *broker.Message) bool {
	rules := h.rules()
	hiddenHeaders := func(m *broker.Message) map[string]string {
		texts := map[string]string{}
		for name, value := range m.Headers {
			if text := triage.Text(value); rules.Header(name, value, text) {
				texts[name] = text
			}
		}
		return texts
	}
	_, _, bodyValuesOfA := rules.Message(a)
	_, _, bodyValuesOfB := rules.Message(b)
	return slices.Equal(bodyValuesOfA, bodyValuesOfB) && maps.Equal(hiddenHeaders(a), hiddenHeaders(b))
}

// maskedError is what grouping needs of a [masked.Message]. A batch keeps this instead of the whole message, whose
// decoded body may be large.
type maskedError struct {
	line      string       // the line of the error that names the cause, masked
	quoted    redact.Words // the hidden words that the error has
	hasHidden bool         // the message has hidden values, quoted or not
}

// mask returns the message as searches see it, without its hidden values. It also sets m.masked.
func (m *parsedMessage) mask(rules redact.Rules) *masked.Message {
	shown := masked.ByRules(rules, m.Stored)
	masker := shown.ErrorMasker()
	m.masked = maskedError{line: sanitize(masker.Mask(m.reading.Line()), maxLine), quoted: masker.Quoted(m.errorText)}
	m.masked.hasHidden = !shown.Empty() || len(m.masked.quoted) > 0
	return shown
}

// asShown returns the message with its details and errors masked. shown is its masked form. If that hides something,
// the details are read again from it, because any of them may come from a hidden header.
func (m *parsedMessage) asShown(shown *masked.Message) *parsedMessage {
	if len(shown.Hidden()) == 0 {
		return m
	}
	result := *m
	result.Stored = shown.Stored()
	result.Message.Body = m.Message.Body // a library that wraps its failures is recognised by the original body
	result.entry = triage.NewEntry(result.Stored, triage.Detail{NoGroup: true})
	maskedEntry := shown.Entry(m.entry)
	result.entry.Error = maskedEntry.Error
	result.entry.Cause = maskedEntry.Cause
	result.entry.FirstError = maskedEntry.FirstError
	result.errorText = shown.Mask(m.errorText)
	if m.libraryID != "" {
		result.libraryID = triage.LibraryID(result.Stored)
	}
	return &result
}

// summaries is [messageSearch.storedSummaries] with the errors masked. While the stored errors may be older than the
// rules for hiding, it masks them anew from the messages.
func (s *messageSearch) summaries(t *tx, seqs []int64) []Summary {
	all := s.storedSummaries(t, seqs)
	for i := range all {
		all[i].Error = textfmt.WithoutCredentials(all[i].Error) // an older release has left them in
	}
	if len(all) == 0 || !t.rereading() { // the stored errors follow the present rules
		return all
	}
	rules := loadPolicy(t).Hide.rules()
	lines := map[int64]string{}
	for m := range eachMessage(t, seqs) {
		if shown := masked.Of(rules, m.Stored); !shown.Empty() {
			lines[m.seq] = sanitize(shown.Line(failureToGroup(m.Stored)), maxLine)
		}
	}
	for i := range all {
		if line, found := lines[all[i].Number]; found {
			all[i].Error = line
		}
	}
	return all
}
