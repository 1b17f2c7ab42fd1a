// Package masked makes the one view of a stored message that people get: hidden values and credentials are gone from
// its body and headers, and from each error that quotes them. A message that is marked as secret is hidden whole.
package masked

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/triage"
)

// Message is a message without its hidden values. Its Masker takes them out of any other text about it.
// Use it from one goroutine.
type Message struct {
	*redact.Masker
	Headers     map[string]any // read-only
	HiddenBytes int            // of the body

	original    *broker.Stored
	versions    []*broker.Message
	masksErrors bool

	// Searching the texts of a body costs far more than all else, and a list shows no body. So read these only after maskBodyOnce.
	body         content.Body
	hiddenInBody []string
	bodyMasked   bool

	hiddenHeaders    []string
	masksCredentials bool
}

// Of masks a message for people. The errors of an edited one may also quote its other versions.
func Of(rules redact.Rules, stored *broker.Stored, versions ...*broker.Message) *Message {
	if sensitive.IsHidden(stored) {
		return Entirely(stored)
	}
	m, changed := read(rules, stored, versions)
	m.Masker = m.ErrorMasker()
	m.masksCredentials = true
	m.maskErrorsInHeaders(changed)
	return m.withHeaders(changed)
}

// ByRules leaves the credentials that stand within texts, such as the password of a URL. It is for searches and exports:
// a message must not get another group, fall out of a filter or become unfit for an import because of what its error says.
func ByRules(rules redact.Rules, stored *broker.Stored, versions ...*broker.Message) *Message {
	if sensitive.IsHidden(stored) {
		return Entirely(stored)
	}
	m, changed := read(rules, stored, versions)
	if m.masksErrors {
		m.maskErrorsInHeaders(changed)
	}
	return m.withHeaders(changed)
}

// read masks the hidden fields of the body, and returns a mask for each hidden header.
func read(rules redact.Rules, stored *broker.Stored, versions []*broker.Message) (*Message, map[string]any) {
	m := &Message{Masker: rules.Masker(), Headers: stored.Message.Headers, original: stored, versions: versions}
	var values []string
	m.body, m.hiddenInBody, values = m.AddBody(stored.Message)
	for _, value := range values {
		m.HiddenBytes += len(value)
	}
	changed := m.addHeaders(rules, stored.Message)
	for _, version := range versions {
		m.AddBody(version)
		m.addHeaders(rules, version)
	}
	_, edited := m.Headers[broker.HeaderEdited]
	m.masksErrors = !m.Empty() || edited && !rules.Empty() // an edit may have removed the hidden field
	return m, changed
}

func (m *Message) withHeaders(changed map[string]any) *Message {
	if len(changed) > 0 {
		m.Headers = maps.Clone(m.Headers)
		for _, name := range slices.Sorted(maps.Keys(changed)) {
			m.Headers[name] = changed[name]
			m.hiddenHeaders = append(m.hiddenHeaders, "header "+name)
		}
	}
	return m
}

func (m *Message) maskBodyOnce() {
	if m.bodyMasked {
		return
	}
	m.bodyMasked = true
	if m.masksErrors {
		m.maskErrorsInBody()
	}
	if m.masksCredentials {
		m.maskCredentialsInBody()
	}
}

// Body returns the decoded body without hidden values.
func (m *Message) Body() content.Body {
	m.maskBodyOnce()
	return m.body
}

// Hidden returns the names of what is hidden. It costs as much as [Message.Body].
func (m *Message) Hidden() []string {
	m.maskBodyOnce()
	return slices.Concat(m.hiddenInBody, m.hiddenHeaders)
}

func (m *Message) bodyChanged() bool {
	m.maskBodyOnce()
	return len(m.hiddenInBody) > 0
}

// Entirely masks the body, the errors and all headers of a message.
func Entirely(stored *broker.Stored) *Message {
	m := &Message{
		Masker: redact.MaskAll(sensitive.IsMarkedError), Headers: map[string]any{}, HiddenBytes: len(stored.Message.Body),
		original: stored, masksErrors: true,
		body: content.Body{Text: []byte(redact.Mask)}, hiddenInBody: []string{redact.WholeBody}, bodyMasked: true,
	}
	for name := range stored.Message.Headers {
		m.Headers[name] = redact.Mask
	}
	return m
}

// addHeaders returns a mask for each hidden header.
func (m *Message) addHeaders(rules redact.Rules, from *broker.Message) map[string]any {
	masks := map[string]any{}
	for name, value := range from.Headers {
		if broker.CaptureField(name) && !rules.Header(name, nil, "") { // their text does not matter, and each message has twenty
			continue
		}
		if text := triage.Text(value); rules.Header(name, value, text) {
			masks[name] = redact.Mask
			m.AddHeader(name, text)
		}
	}
	return masks
}

// DecodedHeaders is [dlqformat.DecodedHeaders] without hidden values. It is read-only.
func (m *Message) DecodedHeaders() map[string]any {
	decoded := dlqformat.DecodedHeaders(m.Headers, m.original.Message.Body)
	if len(decoded) == len(m.Headers) || !m.bodyChanged() {
		return decoded
	}
	shown := dlqformat.DecodedHeaders(m.Headers, m.Body().Text)
	for name := range decoded {
		value, visible := shown[name]
		if !visible { // a filter must not take it for missing
			value = redact.Mask
		}
		decoded[name] = value
	}
	return decoded
}

// Failure is [triage.Failure] of the message.
func (m *Message) Failure() string { return m.Mask(triage.Failure(m.original)) }

// Line is the line of an error that names its cause. It is masked last, because masks would break an error in JSON.
func (m *Message) Line(failure string) string { return m.Mask(fingerprint.Line(failure)) }

// Entry masks the errors in an entry of the original message.
func (m *Message) Entry(e triage.Entry) triage.Entry {
	m.maskErrors(&e.Error, &e.FirstError, &e.Cause, &e.ErrorSHA256)
	e.CaptureError = m.Mask(e.CaptureError)
	return e
}

// Stored returns a copy of the message. A body that had hidden values is decoded.
func (m *Message) Stored() *broker.Stored {
	stored := *m.original
	stored.Message = new(*stored.Message)
	stored.Message.Headers = maps.Clone(m.Headers)
	if m.bodyChanged() {
		stored.Message.Body = m.Body().Text
	}
	if len(m.Hidden()) > 0 {
		stored.Native = dlqformat.WithoutWire(stored.Native)
	}
	if stored.Capture != nil {
		c := new(*stored.Capture)
		m.maskErrors(&c.Error, &c.FirstError, &c.Cause, &c.ErrorSHA256)
		stored.Capture = c
	}
	return &stored
}

// maskErrors drops the digest of the uncut error, which could confirm a guess.
func (m *Message) maskErrors(last, first, cause, digest *string) {
	if m.masksErrors || *digest != "" && m.HasCredentials(*last) {
		*digest = ""
	}
	*last = m.Mask(*last)
	*first = m.maskFirstError(*first)
	*cause = m.Mask(*cause)
}

// maskFirstError hides all of an error from before an edit, since the values that it quotes may be gone.
func (m *Message) maskFirstError(text string) string {
	if _, edited := m.Headers[broker.HeaderEdited]; edited && m.masksErrors && strings.TrimSpace(text) != "" {
		return redact.Mask
	}
	return m.Mask(text)
}
