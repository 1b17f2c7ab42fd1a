package jetstream

// This file builds the copy, with its failure headers, by which a failed message is retried or parked.

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	// maxText limits the value of a header that Holdfast adds, in bytes.
	maxText = 2 << 10

	// maxHeaders is the most bytes of headers that JetStream stores.
	maxHeaders = math.MaxUint16

	headerLine  = len("NATS/1.0\r\n") + len("\r\n") // the fixed bytes of a block of headers
	headerExtra = len(": ") + len("\r\n")           // the fixed bytes of each header
)

// outgoing is a copy that is ready to be sent.
type outgoing = *nats.Msg

// copyWithCapture makes a copy for subject, in which capture replaces any earlier failure headers.
func copyWithCapture(subject string, h nats.Header, body []byte, capture *broker.Capture) outgoing {
	out := copyHeaders(h, exceptCapture)
	writeCapture(out, capture)
	return &nats.Msg{Subject: subject, Header: out, Data: body}
}

// writeCapture writes the failure headers, unless capture is nil.
func writeCapture(h nats.Header, capture *broker.Capture) {
	if capture == nil {
		return
	}
	values := make([]string, 0, 16) // one allocation for the usual fields
	capture.EachText(func(name, v string) {
		if name != broker.HeaderKey { // the original subject: if it were cut, it would be another subject
			v = fingerprint.Shorten(v, maxText)
		}
		values = append(values, escape(v))
		h[name] = values[len(values)-1 : len(values) : len(values)] // a capacity of 1, so that an append cannot overwrite the next value
	})
}

// formatValue converts v to the value of a header. It shortens strings, and escapes what a header cannot hold.
func formatValue(v any) string {
	switch v := v.(type) {
	case int64:
		return strconv.FormatInt(v, 10)
	case string:
		return escape(fingerprint.Shorten(v, maxText))
	default:
		return escape(fmt.Sprint(v))
	}
}

func headersSize(h nats.Header) int {
	size := headerLine
	for name, values := range h {
		size += headerSize(name, values)
	}
	return size
}

func headerSize(name string, values []string) (size int) {
	for _, v := range values {
		size += len(name) + len(v) + headerExtra
	}
	return size
}

// setSchedule asks the server to move m to target at a time of its own clock.
func setSchedule(m outgoing, target string, at time.Time) {
	m.Header[headerSchedule] = []string{"@at " + at.UTC().Format(time.RFC3339Nano)}
	m.Header[headerScheduleTarget] = []string{target}
}

// scheduledTime reads what setSchedule has written. A part of a large message has no time of its own.
func scheduledTime(m *jetstream.RawStreamMsg) (at time.Time, ok bool) {
	at, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(firstValue(m.Header, headerSchedule), "@at "))
	return at, err == nil
}

// copyIDPrefix begins the ids that we give to copies, as opposed to a producer's.
const copyIDPrefix = "holdfast:"

// setDedupID makes the server store m once, however often it is sent within the
// stream's window for duplicates, and in no other stream.
func setDedupID(m outgoing, stream, id string) {
	m.Header[headerNatsID] = []string{copyIDPrefix + id}
	m.Header[headerExpectStream] = []string{stream}
}
