package filter

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// WithLiterals adds a second, unescaped form of texts that are not JSON. They may quote JSON, or name C:\temp.
func WithLiterals(texts []string) []string {
	for _, text := range texts {
		if line := fingerprint.RewordedLine(text); line != "" { // people search for what a list shows
			texts = append(texts, line)
		}
		if strings.Contains(text, `\`) && utf8.ValidString(text) && !json.Valid([]byte(text)) {
			texts = append(texts, LiteralBackslashes.Replace(text))
		}
	}
	return texts
}

// ReasonOf returns the value of the field reason: why m was parked, or why it has no such reason.
func ReasonOf(m *broker.Stored, parked broker.Reason) string {
	switch {
	case m.CaptureErr != nil:
		return "unreadable"
	case parked != "":
		return string(parked)
	case m.DeadLettered != "":
		return "dead_lettered"
	}
	return "other"
}
