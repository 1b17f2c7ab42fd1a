package jetstream

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file converts between NATS headers and a [broker.Message]. It also selects the headers of a copy, and encodes
// those that the client would change or refuse.

// The headers that hold the properties of a [broker.Message]. JetStream itself has only a message id.
const (
	headerMessageID       = "Message-Id" // the application's id; a copy needs Nats-Msg-Id for its own deduplication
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
	serverPrefix       = "Nats-"
	headerNatsID       = nats.MsgIdHdr
	headerExpectStream = nats.ExpectedStreamHdr
	headerTTL          = "Nats-TTL"
	headerMsgSize      = "Nats-Msg-Size" // of a body that a consumer was told to leave out

	// The first two tell the server when to move a message, and to which subject. It adds the others when it does so.
	headerSchedule       = "Nats-Schedule"
	headerScheduleTarget = "Nats-Schedule-Target"
	headerScheduler      = "Nats-Scheduler"
	headerScheduleNext   = "Nats-Schedule-Next"

	// These make a publish fail unless the last message of a subject (the second) has a given sequence (the first).

	headerExpectSequence   = nats.ExpectedLastSubjSeqHdr
	headerExpectSequenceOf = "Nats-Expected-Last-Subject-Sequence-Subject"
)

// The driver's own headers, which handlers and operators do not see. The first two give the original stream and subject
// of a copy that has no failure headers.
const (
	ownPrefix         = "Holdfast-"
	headerStream      = ownPrefix + "Stream"
	headerKey         = ownPrefix + "Subject"
	headerRedelivered = ownPrefix + "Again" // the original of this copy was delivered before

	// headerPacked carries the headers that the NATS client would refuse or change, each as an escaped "name:value".
	headerPacked = ownPrefix + "Header"
)

// isUserHeader reports whether a header belongs to neither the server nor the driver.
func isUserHeader(name string) bool {
	return !strings.HasPrefix(name, serverPrefix) && !strings.HasPrefix(name, ownPrefix)
}

// decodeMessage converts a stored message to a [broker.Message]. Its id is Message-Id, or else a producer's
// Nats-Msg-Id.
func decodeMessage(h nats.Header, body []byte) broker.Message {
	m := broker.Message{Body: body, Attempt: 1}
	dedupID := "" // Nats-Msg-Id, by which the server drops duplicates
	for name, values := range h {
		switch {
		case len(values) == 0:
		case name == headerNatsID:
			dedupID = values[0]
		default:
			if wasProperty := setProperty(&m, name, values[0]); !wasProperty && isUserHeader(name) {
				addUserHeader(&m, len(h), name, values)
			}
		}
	}
	if m.ID == "" && !strings.HasPrefix(dedupID, copyIDPrefix) { // with that prefix, the driver has set it for a copy
		m.ID = dedupID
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
		return !m.Timestamp.IsZero() // a timestamp in another format stays an ordinary header
	default:
		return false
	}
	return true
}

func addUserHeader(m *broker.Message, sizeHint int, name string, values []string) {
	if m.Headers == nil {
		m.Headers = make(map[string]any, sizeHint)
	}
	m.Headers[name] = decodeValue(name, values)
}

// producerID returns the Nats-Msg-Id, unless the driver has set it for a copy.
func producerID(h nats.Header) string {
	if id := firstValue(h, headerNatsID); !strings.HasPrefix(id, copyIDPrefix) {
		return id
	}
	return ""
}

// firstValue returns a header's first value, or "". Unlike h.Get, it does not panic on an empty list of values.
func firstValue(h nats.Header, name string) string {
	if v := h[name]; len(v) > 0 {
		return v[0]
	}
	return ""
}

// decodeValue returns a string, or a list if the header has several values. The driver percent-encodes its failure
// headers, whose error texts may have line breaks. Other headers are taken as they are.
func decodeValue(name string, values []string) any {
	if broker.CaptureField(name) {
		return unescape(values[0])
	}
	if len(values) == 1 {
		return values[0]
	}
	return values
}

// readCapture reads a message's failure headers, which always include a version header. It returns nil if there are
// none, and an error if they are invalid or were written for another queue. An empty queue accepts any.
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

// copyHeaders returns the headers for a copy: those that want selects, without the server's and the driver's. Headers
// that the client cannot write go into headerPacked, after which come those that were there already. A producer's
// Nats-Msg-Id becomes Message-Id. Nats-TTL would make the copy expire, so it becomes a header that only records its
// value. The map comes from headerPool.
func copyHeaders(h nats.Header, want func(name string) bool) nats.Header {
	out := headerPool.Get().(nats.Header)
	for name, values := range h {
		switch {
		case strings.HasPrefix(name, serverPrefix), strings.HasPrefix(name, ownPrefix), !want(name): // left out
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

// headerPool pools the headers of sent copies. 28 entries are room for all failure headers, which is most of what a
// copy would allocate. It is no larger, because each map is iterated and cleared in full.
var headerPool = sync.Pool{New: func() any { return make(nats.Header, 28) }}

// recycleHeaders returns headers to the pool. The caller must not use them afterwards.
func recycleHeaders(h nats.Header) {
	clear(h)
	headerPool.Put(h)
}

// The values of want for copyHeaders. exceptCapture drops the failure headers, for a copy that gets new ones. allHeaders
// keeps them. exceptFailureHeaders also drops what other libraries have recorded about failures.
func exceptCapture(name string) bool { return !broker.CaptureField(name) }

func allHeaders(string) bool { return true }

func exceptFailureHeaders(m *broker.Message) func(name string) bool {
	return func(name string) bool { return !broker.FailureFieldOf(m, name) }
}

// setOriginHeaders records the origin of a copy that has no failure headers.
func setOriginHeaders(h nats.Header, stream, key string) {
	h[headerStream] = []string{stream}
	h[headerKey] = []string{key}
}

// NATS headers are single lines: the client turns a line break into a space and trims the ends. Error texts have both,
// so the headers in which Holdfast records a failure are percent-encoded where necessary, and read back unchanged.

// escape percent-encodes control characters, "%", and a space at either end.
func escape(s string) string {
	if isPlain(s) {
		return s
	}
	var b strings.Builder
	for i := range len(s) {
		c := s[i]
		atEdge := i == 0 || i == len(s)-1
		wouldBeTrimmed := c == ' ' && atEdge
		if needsEscape(rune(c)) || wouldBeTrimmed {
			b.WriteByte('%')
			b.WriteString(strconv.FormatUint(uint64(c)|0x100, 16)[1:]) // the extra bit, cut off again, pads it to two hex digits
			continue
		}
		b.WriteByte(c)
	}
	return b.String()
}

func isPlain(s string) bool {
	for i := range len(s) {
		if needsEscape(rune(s[i])) {
			return false
		}
	}
	return !strings.HasPrefix(s, " ") && !strings.HasSuffix(s, " ")
}

func needsEscape(r rune) bool { return r < ' ' || r == '%' || r == 0x7f }

// unescape reverses escape. It keeps a "%" that two hex digits do not follow.
func unescape(s string) string {
	if !strings.Contains(s, "%") {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '%' && i+2 < len(s) {
			if c, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
				b.WriteByte(byte(c))
				i += 2
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

// The client writes fewer headers than a server stores: it refuses names with a slash, say, and trims values. If another
// client wrote such headers, copies carry them in a header of ours, one "name:value" for each value, so that such a message
// can be retried and parked like any other.

// unwritable are the characters that the client does not take in a name.
const unwritable = "\"()/,:;<=>?@[\\]{}"

// writable reports whether the client accepts the name, and would trim none of the values.
func writable(name string, values []string) bool {
	bad := strings.IndexFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(unwritable, r) })
	return bad < 0 && !slices.ContainsFunc(values, func(v string) bool { return strings.Trim(v, " \t") != v })
}

func pack(name string, values []string) []string {
	packed := make([]string, len(values))
	for i, v := range values {
		packed[i] = strings.ReplaceAll(escape(name), ":", "%3a") + ":" + escape(v)
	}
	return packed
}

func unpack(packed []string) map[string][]string {
	if packed == nil {
		return nil
	}
	headers := make(map[string][]string, len(packed))
	for _, p := range packed {
		name, v, _ := strings.Cut(p, ":")
		name = unescape(name)
		if !isUserHeader(name) || strings.HasPrefix(name, broker.HeaderPrefix) {
			continue // the driver has no need to pack the server's or Holdfast's headers, so somebody else wrote this
		}
		headers[name] = append(headers[name], unescape(v))
	}
	return headers
}
