package failures

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/triage"
)

// Hiding lists the sensitive values to redact. No search finds them, and the console does not show them. The store
// keeps them, and a replay sends them. Headers with credentials, such as Authorization, are always hidden. Case does
// not matter.
type Hiding struct {
	Headers []string `json:"headers,omitempty"`
	// Fields are paths in decoded bodies, such as card or customer.email. They match at any depth, and in all items of a list.
	// With Fields, a body is hidden entirely if it cannot be decoded, or is plain text with one of the names.
	Fields []string `json:"fields,omitempty"`
}

func (h Hiding) rules() redact.Rules { return redact.New(h.Headers, h.Fields) }

func (h Hiding) hasRules() bool { return len(h.Headers)+len(h.Fields) > 0 }

func (h Hiding) equal(other Hiding) bool {
	return slices.Equal(h.Headers, other.Headers) && slices.Equal(h.Fields, other.Fields)
}

// Apply returns a copy of m without its sensitive values, and the names of those. Its errors lose them too.
// A body that had some is returned decoded.
func (h Hiding) Apply(m *broker.Stored) (shown *broker.Stored, hidden []string) {
	view := masked.Of(h.rules(), m)
	return view.Stored(), view.Hidden
}

// Same reports whether two messages have the same hidden values.
func (h Hiding) Same(a, b *broker.Message) bool {
	rules := h.rules()
	headers := func(m *broker.Message) map[string]string {
		texts := map[string]string{}
		for name, value := range m.Headers {
			if text := triage.Text(value); rules.Header(name, value, text) {
				texts[name] = text
			}
		}
		return texts
	}
	_, _, inA := rules.Message(a)
	_, _, inB := rules.Message(b)
	return slices.Equal(inA, inB) && maps.Equal(headers(a), headers(b))
}
