package broker

import "github.com/holdfast-mq/holdfast/internal/message/dlqformat"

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
	c.Body = o.Body
	c.Headers = o.Headers
	c.ID = o.ID
	c.CorrelationID = o.CorrelationID
	c.ReplyTo = o.ReplyTo
	c.ContentType = o.ContentType
	c.ContentEncoding = o.ContentEncoding
	c.Type = o.Type
	c.AppID = o.AppID
	c.Timestamp = o.Timestamp
	c.Priority = o.Priority
	return &c, o.Priority
}
