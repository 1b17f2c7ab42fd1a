// Package envelope encodes everything of a failed message except its body, for the failure store's database, and
// decodes it again. Headers keep their types, and equal messages give equal bytes. [Append] gives the layout, and
// value.go the encoding of single values.
//
// Package typed writes the same as JSON, for people. That takes twice the room, which matters here: the failure store
// must write the envelope before the broker may forget the message.
package envelope

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// version is the first byte of an envelope.
const version = 1

// The flags in the second byte of an envelope. A message's Capture is the parsed form of its failure headers.
const (
	// flagHearsay is [broker.Stored].Hearsay: the message's origin is untrusted.
	flagHearsay = 1 << iota

	// flagCaptureInHeaders means that the Capture can be parsed from the headers again, so it is not stored twice.
	flagCaptureInHeaders

	// flagCaptureSeparate means that the envelope has the Capture as a second table of headers. The Capture can differ
	// from the message's headers, as when the driver did not trust all of them.
	flagCaptureSeparate

	// flagCaptureInvalid means that the envelope ends with the text of CaptureErr.
	flagCaptureInvalid
)

// errDamaged means that the bytes are not an envelope of this version.
var errDamaged = errors.New("the stored form of its headers is damaged")

// stringFields lists the strings of m in their stored order.
func stringFields(m *broker.Stored) [12]*string {
	msg := m.Message
	return [...]*string{
		&msg.ID, &msg.CorrelationID, &msg.ReplyTo, &msg.ContentType, &msg.ContentEncoding, &msg.Type, &msg.AppID,
		&msg.Origin.Exchange, &msg.Origin.Key, &msg.Origin.Queue, &m.Queue, &m.DeadLettered,
	}
}

// Append adds the envelope of m to b. It leaves out what belongs to one read of the queue, such as the position, the
// broker's reference, and whether m was redelivered.
func Append(b []byte, m *broker.Stored) []byte {
	flags := flagsOf(m)
	b = append(b, version, flags)
	for _, text := range stringFields(m) {
		b = appendText(b, *text)
	}
	// Lap counts how often the message has waited in the hold queue.
	for _, n := range [...]int64{int64(m.Message.Attempt), int64(m.Message.Lap), int64(m.Expiration)} {
		b = binary.AppendVarint(b, n)
	}
	b = appendTime(b, m.Message.Timestamp)
	b = appendTable(b, m.Message.Headers)
	b = binary.AppendVarint(b, int64(len(m.Native))) // Native has the broker's own details about the message
	for _, name := range slices.Sorted(maps.Keys(m.Native)) {
		b = appendText(b, name)
		b = appendText(b, m.Native[name])
	}
	if flags&flagCaptureSeparate != 0 {
		fields := map[string]any{}
		m.Capture.Each(func(name string, v any) { fields[name] = v })
		b = appendTable(b, fields)
	}
	if flags&flagCaptureInvalid != 0 {
		b = appendText(b, m.CaptureErr.Error())
	}
	return b
}

func flagsOf(m *broker.Stored) (flags byte) {
	if m.Hearsay {
		flags |= flagHearsay
	}
	if m.CaptureErr != nil {
		flags |= flagCaptureInvalid
	}
	if m.Capture == nil {
		return flags
	}
	fromHeaders, _ := readCapture(m.Message.Headers) // what matters is only whether the result is the same
	if fromHeaders != nil && *fromHeaders == *m.Capture {
		return flags | flagCaptureInHeaders
	}
	return flags | flagCaptureSeparate
}

// readCapture parses failure headers. It gives ReadCapture no queue, so that it accepts the headers of any queue.
func readCapture(fields map[string]any) (*broker.Capture, error) {
	return broker.ReadCapture(func(name string) (any, bool) {
		v, ok := fields[name]
		return v, ok
	}, "")
}

// Read returns the message with this envelope and body, or [errDamaged].
func Read(envelope, body []byte) (*broker.Stored, error) {
	r := reader{rest: string(envelope)}
	if r.byte() != version {
		return nil, errDamaged
	}
	flags := r.byte()
	m := &broker.Stored{Message: &broker.Message{Body: body}, Hearsay: flags&flagHearsay != 0}
	for _, text := range stringFields(m) {
		*text = r.text()
	}
	m.Message.Attempt = int(r.varint())
	m.Message.Lap = int(r.varint())
	m.Expiration = time.Duration(r.varint())
	m.Message.Timestamp = r.time()
	m.Message.Headers = r.table()
	if n := r.length(); n > 0 {
		m.Native = map[string]string{}
		for range n {
			name := r.text()
			m.Native[name] = r.text()
		}
		dlqformat.RestoreSQSNumbers(m.Message.Headers, m.Native) // an envelope stores SQS's Number attributes as strings
	}
	switch {
	case flags&flagCaptureInHeaders != 0:
		m.Capture, m.CaptureErr = readCapture(m.Message.Headers)
	case flags&flagCaptureSeparate != 0:
		m.Capture, m.CaptureErr = readCapture(r.table())
	}
	if flags&flagCaptureInvalid != 0 {
		m.CaptureErr = errors.New(r.text())
	}
	if r.damaged || r.rest != "" {
		return nil, errDamaged
	}
	return m, nil
}
