// Package envelope writes everything of a stored message except its body as bytes, and reads
// it back. Headers keep their types, and equal messages give equal bytes.
//
// The JSON of package typed does the same for people. It takes twice the room, and the
// failure store writes an envelope before the broker may forget a message.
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

const version = 1

// The flags of an envelope.
const (
	flagHearsay = 1 << iota

	// flagCaptureInHeaders avoids storing the failure headers twice. flagCaptureSeparate is set if the Capture differs from the
	// headers, because the driver did not trust all of them.
	flagCaptureInHeaders
	flagCaptureSeparate

	flagCaptureInvalid
)

// ErrDamaged means that the bytes are not an envelope of this version.
var ErrDamaged = errors.New("the stored form of its headers is damaged")

// stringFields lists the strings of m in their stored order.
func stringFields(m *broker.Stored) [12]*string {
	c := m.Message
	return [...]*string{
		&c.ID, &c.CorrelationID, &c.ReplyTo, &c.ContentType, &c.ContentEncoding, &c.Type, &c.AppID,
		&c.Origin.Exchange, &c.Origin.Key, &c.Origin.Queue, &m.Queue, &m.DeadLettered,
	}
}

// Append adds the envelope of m to b. It leaves out what belongs to one delivery: the
// position, the broker's reference, and whether m was redelivered.
func Append(b []byte, m *broker.Stored) []byte {
	flags := flagsOf(m)
	b = append(b, version, flags)
	for _, text := range stringFields(m) {
		b = appendText(b, *text)
	}
	for _, n := range [...]int64{int64(m.Message.Attempt), int64(m.Message.Lap), int64(m.Expiration)} {
		b = binary.AppendVarint(b, n)
	}
	b = appendTable(appendTime(b, m.Message.Timestamp), m.Message.Headers)
	b = binary.AppendVarint(b, int64(len(m.Native)))
	for _, name := range slices.Sorted(maps.Keys(m.Native)) {
		b = appendText(appendText(b, name), m.Native[name])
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
	if c, _ := readCapture(m.Message.Headers); c != nil && *c == *m.Capture {
		return flags | flagCaptureInHeaders
	}
	return flags | flagCaptureSeparate
}

func readCapture(fields map[string]any) (*broker.Capture, error) {
	return broker.ReadCapture(func(name string) (any, bool) {
		v, there := fields[name]
		return v, there
	}, "")
}

// Read returns the message with this envelope and body, or [ErrDamaged].
func Read(envelope, body []byte) (*broker.Stored, error) {
	r := reader{rest: string(envelope)}
	if r.byte() != version {
		return nil, ErrDamaged
	}
	flags := r.byte()
	m := &broker.Stored{Message: &broker.Message{Body: body}, Hearsay: flags&flagHearsay != 0}
	for _, text := range stringFields(m) {
		*text = r.text()
	}
	m.Message.Attempt, m.Message.Lap, m.Expiration = int(r.varint()), int(r.varint()), time.Duration(r.varint())
	m.Message.Timestamp, m.Message.Headers = r.time(), r.table()
	if n := r.length(); n > 0 {
		m.Native = map[string]string{}
		for range n {
			name := r.text()
			m.Native[name] = r.text()
		}
		dlqformat.RestoreSQSNumbers(m.Message.Headers, m.Native)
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
		return nil, ErrDamaged
	}
	return m, nil
}
