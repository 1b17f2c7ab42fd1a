package filter

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// WithLiterals returns the texts of a message, and adds further forms of them in which words are to be found.
func WithLiterals(texts []string) []string {
	for _, text := range texts { // does not visit the forms that it appends
		// A list of failures rewords some errors, and people search for what it shows.
		if line := fingerprint.RewordedLine(text); line != "" {
			texts = append(texts, line)
		}
		// The tokenizer reads a backslash as an escape of JSON. A text that is not JSON may quote JSON, but may also
		// name C:\temp. So it is searched both ways.
		if strings.Contains(text, `\`) && utf8.ValidString(text) && !json.Valid([]byte(text)) {
			texts = append(texts, LiteralBackslashes.Replace(text))
		}
	}
	return texts
}

// ReasonOf returns the value that a condition on reason: sees for m. parked says why Holdfast has moved m to a failure
// queue, and is empty if it has not. If that reason is missing or unreadable, the result says so in one word.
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
