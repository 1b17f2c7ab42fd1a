package broker

import "github.com/holdfast-mq/holdfast/internal/dlqformat"

// Unwrapped returns the message from which a fresh copy of s is made. That is s.Message itself,
// unless a library such as EasyNetQ has wrapped the message in a report of its failure. Only
// then is priority set. It is for AMQP, where those libraries run.
func (s *Stored) Unwrapped() (m *Message, priority uint8) {
	if s.Capture != nil && s.Capture.Reason != "" {
		return s.Message, 0
	}
	o, _ := dlqformat.Unwrap(dlqformat.DeadLetter{Type: s.Message.Type, Headers: s.Message.Headers, Body: s.Message.Body}) // a replay refuses on an error
	if o == nil {
		return s.Message, 0
	}
	c := *s.Message
	c.Body, c.Headers, c.ID, c.CorrelationID, c.ReplyTo = o.Body, o.Headers, o.ID, o.CorrelationID, o.ReplyTo
	c.ContentType, c.ContentEncoding, c.Type, c.AppID, c.Timestamp = o.ContentType, o.ContentEncoding, o.Type, o.AppID, o.Timestamp
	c.Priority = o.Priority
	return &c, o.Priority
}
