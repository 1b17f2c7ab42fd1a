package jetstream

import (
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// JetStream has no properties but a message id: the others are headers of
// these names.
const (
	headerMessageID       = "Message-Id" // of a copy, whose Nats-Msg-Id is its own
	headerCorrelationID   = "Correlation-Id"
	headerReplyTo         = "Reply-To"
	headerContentType     = "Content-Type"
	headerContentEncoding = "Content-Encoding"
	headerType            = "Type"
	headerAppID           = "App-Id"
	headerTimestamp       = "Timestamp"
)

// The server's own headers. Each is an instruction to the server or describes one delivery, so copies drop them all.
const (
	serverPrefix         = "Nats-"
	headerNatsID         = nats.MsgIdHdr
	headerExpectStream   = nats.ExpectedStreamHdr
	headerTTL            = "Nats-TTL"
	headerSchedule       = "Nats-Schedule"
	headerScheduleTarget = "Nats-Schedule-Target"
	headerScheduler      = "Nats-Scheduler"
	headerScheduleNext   = "Nats-Schedule-Next"
	headerMsgSize        = "Nats-Msg-Size" // of a body that a consumer was told to leave out

	headerExpectSequence   = nats.ExpectedLastSubjSeqHdr
	headerExpectSequenceOf = "Nats-Expected-Last-Subject-Sequence-Subject"
)

// A copy without failure headers shows the route that it was given. These headers are hidden from everyone who reads a
// message.
const (
	ownPrefix         = "Holdfast-"
	headerStream      = ownPrefix + "Stream"
	headerKey         = ownPrefix + "Subject"
	headerPacked      = ownPrefix + "Header" // one that the client does not write as it is
	headerRedelivered = ownPrefix + "Again"  // the message was handed out before it was copied
)

// isUserHeader reports whether a header that is not a property is one of the message's own, as opposed to the server's or the
// driver's.
func isUserHeader(name string) bool {
	return !strings.HasPrefix(name, serverPrefix) && !strings.HasPrefix(name, ownPrefix)
}

// decodeMessage converts a stored message to a [broker.Message].
func decodeMessage(h nats.Header, body []byte) broker.Message {
	m := broker.Message{Body: body, Attempt: 1}
	given := "" // the message's id for the server
	for name, values := range h {
		switch {
		case len(values) == 0:
		case name == headerNatsID:
			given = values[0]
		case !setProperty(&m, name, values[0]) && isUserHeader(name):
			addUserHeader(&m, len(h), name, values)
		}
	}
	if m.ID == "" && !strings.HasPrefix(given, copyIDPrefix) {
		m.ID = given
	}
	for name, values := range unpack(h[headerPacked]) {
		if !setProperty(&m, name, values[0]) {
			addUserHeader(&m, len(h), name, values)
		}
	}
	return m
}

// setProperty sets the property that a header stands for, and reports whether it
// stands for one.
func setProperty(m *broker.Message, name, v string) bool {
	switch name {
	case headerMessageID:
		m.ID = v
	case headerCorrelationID:
		m.CorrelationID = v
	case headerReplyTo:
		m.ReplyTo = v
	case headerContentType:
		m.ContentType = v
	case headerContentEncoding:
		m.ContentEncoding = v
	case headerType:
		m.Type = v
	case headerAppID:
		m.AppID = v
	case headerTimestamp:
		m.Timestamp, _ = time.Parse(time.RFC3339Nano, v)
		return !m.Timestamp.IsZero() // in a format of the producer's own, it is a header
	default:
		return false
	}
	return true
}

func addUserHeader(m *broker.Message, room int, name string, values []string) {
	if m.Headers == nil {
		m.Headers = make(map[string]any, room)
	}
	m.Headers[name] = decodeValue(name, values)
}

// producerID is the message's id for the server, where a producer gave it.
func producerID(h nats.Header) string {
	if id := firstValue(h, headerNatsID); !strings.HasPrefix(id, copyIDPrefix) {
		return id
	}
	return ""
}

// firstValue is h.Get without its change of case: NATS headers have the case that
// they were given.
func firstValue(h nats.Header, name string) string {
	if v := h[name]; len(v) > 0 {
		return v[0]
	}
	return ""
}

func decodeValue(name string, values []string) any {
	if broker.CaptureField(name) {
		return unescape(values[0])
	}
	if len(values) == 1 {
		return values[0]
	}
	return values
}

// readCapture reads a message's failure headers, if they were written for queue.
func readCapture(h nats.Header, queue string) (*broker.Capture, error) {
	if _, ok := h[broker.HeaderVersion]; !ok {
		return nil, nil
	}
	return broker.ReadCapture(func(name string) (any, bool) {
		v, ok := h[name]
		if !ok || len(v) == 0 {
			return nil, false
		}
		return unescape(v[0]), true
	}, queue)
}

// copyHeaders copies the headers that want selects, and never the server's; the message id stays as a property, since the copy's
// own is for deduplication.
func copyHeaders(h nats.Header, want func(name string) bool) nats.Header {
	out := headerPool.Get().(nats.Header)
	for name, values := range h {
		switch {
		case strings.HasPrefix(name, serverPrefix), strings.HasPrefix(name, ownPrefix), !want(name):
		case writable(name, values):
			out[name] = values
		default:
			out[headerPacked] = append(out[headerPacked], pack(name, values)...)
		}
	}
	if packed := h[headerPacked]; packed != nil {
		out[headerPacked] = append(out[headerPacked], packed...)
	}
	if id := producerID(h); id != "" && firstValue(out, headerMessageID) == "" {
		out[headerMessageID] = []string{id}
	}
	if ttl := firstValue(h, headerTTL); ttl != "" {
		out[broker.HeaderExpiration] = []string{ttl}
	}
	return out
}

// headerPool pools the headers of sent copies. Each map has room for all failure headers, which is most of what a copy would
// allocate. It is no larger, because each map is iterated and cleared in full.
var headerPool = sync.Pool{New: func() any { return make(nats.Header, 28) }}

// recycleHeaders returns headers to the pool. The caller must not use them afterwards.
func recycleHeaders(h nats.Header) {
	clear(h)
	headerPool.Put(h)
}

// Header filters for copies. exceptCapture makes room for new failure headers. allHeaders keeps the old ones.
// exceptFailureHeaders drops everything that failures added.
func exceptCapture(name string) bool        { return !broker.CaptureField(name) }
func allHeaders(string) bool                { return true }
func exceptFailureHeaders(name string) bool { return !broker.FailureField(name) }

// setOriginHeaders records the origin of a copy that has no failure headers.
func setOriginHeaders(h nats.Header, stream, key string) {
	h[headerStream], h[headerKey] = []string{stream}, []string{key}
}
