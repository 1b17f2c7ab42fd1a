package content

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Some services report a failure with a JSON wrapper of their own, which has the error and the failed message inside
// it. A replay sends only that inner message, the payload.

// CheckWrapper refuses a new body for m if a replay would not send what the edit shows, such as a change to the wrapper
// outside its payload. See [dlqformat.CheckEdit].
func CheckWrapper(m *broker.Stored, body []byte) error {
	// Capture, the failure headers, has a Reason if Holdfast itself has parked the message for an operator. It is then
	// no wrapper: it has the body that its consumer got.
	if m.Capture != nil && m.Capture.Reason != "" {
		return nil
	}
	return dlqformat.CheckEdit(deadLetterWithBody(m, m.Message.Body), deadLetterWithBody(m, body))
}

// HasEncodedPayload reports whether m is a wrapper that holds its payload in encoded form, such as Base64, where no
// path reaches the payload's fields. See [dlqformat.EncodedPayload].
func HasEncodedPayload(m *broker.Stored) bool {
	return dlqformat.EncodedPayload(deadLetterWithBody(m, m.Message.Body)) != nil
}

func deadLetterWithBody(m *broker.Stored, body []byte) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{
		Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: body,
		DeadLettered: m.DeadLettered != "", Custom: m.Message.Formats.Custom(),
	}
}
