package masked

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/triage"
)

// ErrorMasker returns the masker that [Of] would have. It spares a caller of [ByRules] a second reading of the body.
func (m *Message) ErrorMasker() *redact.Masker {
	var known []string
	for _, version := range append([]*broker.Message{m.original.Message}, m.versions...) {
		for name, value := range version.Headers {
			if mayQuote(name) {
				known = append(known, textfmt.CredentialsIn(triage.Text(value))...)
			}
		}
	}
	slices.Sort(known)
	return m.WithCredentials(slices.Compact(known))
}

// mayQuote is false for the headers in which Holdfast and the broker keep names and counts.
func mayQuote(header string) bool {
	switch header {
	case broker.HeaderError, broker.HeaderCause, broker.HeaderFirstError:
		return true
	}
	return header != "x-death" && !broker.CaptureField(header)
}

// maskCredentialsInBody masks the passwords of URLs, and the credentials in the errors of a wrapper.
func (m *Message) maskCredentialsInBody() {
	text := string(m.body.Text)
	if !utf8.ValidString(text) || !strings.Contains(text, `\`) && !m.HasCredentials(text) { // an escape may hide one
		return
	}
	var changed bool
	if m.body.BinaryTree() != nil || json.Valid(m.body.Text) {
		changed = m.maskBody(textfmt.WithoutURLPasswords)
	} else if shown := textfmt.WithoutURLPasswords(text); shown != text {
		m.body.Text = []byte(shown)
		changed = true
	}
	if changed {
		m.hiddenInBody = append(m.hiddenInBody, "credentials in the body")
	}
}

// SameCredentials reports whether two versions of a message have the same credentials. Their masks cannot tell.
func SameCredentials(a, b *broker.Message) bool {
	return slices.Equal(credentialsOf(a), credentialsOf(b))
}

func credentialsOf(m *broker.Message) (values []string) {
	body := string(content.Decode(m).Text)
	if textfmt.WithoutURLPasswords(body) == body { // an edit shows its other values
		body = ""
	}
	texts := []string{body}
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		texts = append(texts, triage.Text(m.Headers[name]))
	}
	for _, text := range texts {
		for _, s := range textfmt.FindCredentials(text) {
			values = append(values, text[s.Start:s.End])
		}
	}
	return values
}
