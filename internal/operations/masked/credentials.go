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

// ErrorMasker returns a masker for texts about the message. It masks the hidden values and any credentials. If a header
// shows a credential, it also masks that value wherever else it occurs. A caller of [ByRules] thus gets the masker of
// [Of], without reading the body a second time.
func (m *Message) ErrorMasker() *redact.Masker {
	var credentials []string
	for _, version := range append([]*broker.Message{m.original.Message}, m.versions...) {
		for name, value := range version.Headers {
			if mayQuoteData(name) {
				credentials = append(credentials, textfmt.CredentialsIn(triage.Text(value))...)
			}
		}
	}
	slices.Sort(credentials)
	return m.WithCredentials(slices.Compact(credentials))
}

// mayQuoteData reports whether a header may contain an error text or the producer's data. It is false for the headers
// in which Holdfast and the broker keep only names and counts.
func mayQuoteData(header string) bool {
	switch header {
	case broker.HeaderError, broker.HeaderCause, broker.HeaderFirstError:
		return true
	}
	return header != "x-death" && !broker.CaptureField(header)
}

// maskCredentialsInBody masks the passwords of URLs anywhere in the body. If the body is a wrapper that has an error
// beside the payload, it also masks other credentials in that error.
func (m *Message) maskCredentialsInBody() {
	text := string(m.body.Text)
	if !utf8.ValidString(text) {
		return
	}
	mayHaveCredential := strings.Contains(text, `\`) || m.HasCredentials(text) // an escape may conceal one from this search
	if !mayHaveCredential {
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

// SameCredentials reports whether two versions of a message have the same credentials. Comparing the masked messages
// would not show that, since all masks look alike.
func SameCredentials(a, b *broker.Message) bool {
	return slices.Equal(credentialsOf(a), credentialsOf(b))
}

// credentialsOf returns the credentials in the headers of m, and those in its body if that has a URL with a password.
func credentialsOf(m *broker.Message) (values []string) {
	body := string(content.Decode(m).Text)
	if textfmt.WithoutURLPasswords(body) == body { // other credentials in a payload are not masked, so an edit shows them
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
