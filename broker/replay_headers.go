package broker

// A replay sends a fresh copy of a failed message: one that looks as the producer sent it, without the headers and
// wrappers that its failure has added, apart from a history ([Stored.History]). This file finds those, whether they are
// Holdfast's (a [Capture]) or another library's.

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// captureFields are the headers that a capture may set. They are taken from one with every field filled, so that they
// cannot differ from what [Capture.Each] writes.
var captureFields = func() map[string]bool {
	full := Capture{
		ID: "x", Attempt: 2, Lap: 1, Crashes: 1, Reason: ReasonVerdict, Error: "x", ErrorSHA256: "x", Cause: "x",
		Origin: Origin{Exchange: "x", Key: "x"}, FirstFailedAt: time.Unix(1, 0), FailedAt: time.Unix(2, 0), NotBefore: time.Unix(3, 0), RefusedSince: time.Unix(4, 0),
		FirstError: "x", Failures: 2, Wait: time.Second, Host: "x", Type: "x", Release: "x", Token: "x", Trace: "x", Brake: BrakeOn, Exhausted: true, Recorded: 1,
		Unpublished: true,
	}
	fields := map[string]bool{}
	full.Each(func(name string, _ any) { fields[name] = true })
	return fields
}()

// CaptureField reports whether the header belongs to a capture. A new capture replaces
// the old one completely, so all of these headers are removed before it is written.
func CaptureField(name string) bool { return captureFields[name] }

// FailureField reports whether a failure has added the header, through Holdfast or
// another library. A fresh copy ([Action]) has none of them, and gets its history
// afterwards ([Stored.History]). The driver knows which headers the broker itself adds.
func FailureField(name string) bool { return isFailureField(name, dlqformat.Custom{}) }

// FailureFieldOf is [FailureField] for a header of the stored message m. It also knows the headers of the user's own
// retry code ([Message].Formats), so use it for a fresh copy.
func FailureFieldOf(m *Message, name string) bool { return isFailureField(name, m.Formats.Custom()) }

func isFailureField(name string, custom dlqformat.Custom) bool {
	if strings.HasPrefix(name, HeaderPrefix) {
		return name != HeaderEdited && name != HeaderEditedBy && name != HeaderPart
	}
	return dlqformat.FailureField(name, custom)
}

// Renew removes from the headers of a fresh copy of m what failures have added, and [FailureField] cannot tell by a header's
// name. It is for brokers whose headers can be tables. It changes the given map, but copies a nested table before it
// changes that.
func Renew(m *Message, headers map[string]any) { dlqformat.Renew(headers, m.Formats.Custom()) }

// FreshBody returns the body for a fresh copy of s. That is the body itself, unless the failure is recorded there, as
// by dramatiq, Symfony Messenger, Lambda or a site's own JSON wrapper.
func (s *Stored) FreshBody() []byte {
	if s.Capture != nil && s.Capture.Reason != "" { // Holdfast has parked it, and records failures only in headers
		return s.Message.Body
	}
	m := s.Message
	return dlqformat.PayloadOf(dlqformat.DeadLetter{
		Queue: s.Queue, Type: m.Type, Headers: m.Headers, Body: m.Body, DeadLettered: s.DeadLettered != "", Custom: m.Formats.Custom(),
	}).Body
}

// Unwrapped returns the message from which a fresh copy of s is made. That is s.Message itself,
// unless a library such as EasyNetQ has wrapped the message in a report of its failure. Only
// then is priority set. It is for AMQP, where those libraries run.
func (s *Stored) Unwrapped() (m *Message, priority uint8) {
	if s.Capture != nil && s.Capture.Reason != "" { // Holdfast has parked it, and wraps nothing
		return s.Message, 0
	}
	letter := dlqformat.DeadLetter{Type: s.Message.Type, Headers: s.Message.Headers, Body: s.Message.Body, Custom: s.Message.Formats.Custom()}
	original, _ := dlqformat.Unwrap(letter) // a replay checks that error itself, and refuses
	if original == nil {
		return s.Message, 0
	}
	c := *s.Message
	c.Body = original.Body
	c.Headers = original.Headers
	c.ID = original.ID
	c.CorrelationID = original.CorrelationID
	c.ReplyTo = original.ReplyTo
	c.ContentType = original.ContentType
	c.ContentEncoding = original.ContentEncoding
	c.Type = original.Type
	c.AppID = original.AppID
	c.Timestamp = original.Timestamp
	c.Priority = original.Priority
	return &c, original.Priority
}
