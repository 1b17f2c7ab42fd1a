package filter

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// WithLiterals returns the texts of a message with further forms in which words are to be found. The tokenizer reads a
// backslash as an escape of JSON. A text that is not JSON may quote JSON, but may also name C:\temp, so it is searched
// both ways.
func WithLiterals(texts []string) []string {
	for _, text := range texts {
		if line := fingerprint.RewordedLine(text); line != "" { // a list rewords some errors, and people search for that
			texts = append(texts, line)
		}
		if strings.Contains(text, `\`) && utf8.ValidString(text) && !json.Valid([]byte(text)) {
			texts = append(texts, LiteralBackslashes.Replace(text))
		}
	}
	return texts
}

// ReasonOf returns what the field reason: sees of m. That is parked, the reason for which Holdfast has moved m to a
// failure queue, or else a word that says why there is none.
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

// LiteralBackslashes prepares a text in which a backslash is no escape. The tokenizer would read the \t of C:\temp as a
// tab, and find the word "emp".
var LiteralBackslashes = strings.NewReplacer(`\\`, " ", `\n`, " n", `\r`, " r", `\t`, " t")
