package content

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// CheckWrapper is [dlqformat.CheckEdit] for a new body of m.
func CheckWrapper(m *broker.Stored, body []byte) error {
	if m.Capture != nil && m.Capture.Reason != "" { // its consumer got that very body
		return nil
	}
	return dlqformat.CheckEdit(letterWith(m, m.Message.Body), letterWith(m, body))
}

// HasEncodedPayload reports whether m has a [dlqformat.EncodedPayload].
func HasEncodedPayload(m *broker.Stored) bool {
	return dlqformat.EncodedPayload(letterWith(m, m.Message.Body)) != nil
}

func letterWith(m *broker.Stored, body []byte) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: body, DeadLettered: m.DeadLettered != ""}
}
