package rocketmq

// This file converts between RocketMQ's properties and the fields and headers of a [broker.Message]. "Failure headers"
// ([broker.Capture]) are the properties in which Holdfast describes a failure on its copy of a message.

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// RocketMQ's own properties that map to fields of a [broker.Message].
const (
	propertyID            = "UNIQ_KEY" // a producer's client gives it to each message
	propertyTags          = "TAGS"
	propertyCorrelationID = "CORRELATION_ID"
	propertyReplyTo       = "REPLY_TO_CLIENT"
)

// The properties for those fields of a [broker.Message] that RocketMQ does not know.
const (
	propertyContentType     = "Content-Type"
	propertyContentEncoding = "Content-Encoding"
	propertyType            = "Type"
	propertyAppID           = "App-Id"
)

const (
	// propertyDelay is how long the broker's timer keeps a message before it is delivered, by the broker's clock.
	propertyDelay = "TIMER_DELAY_MS"

	// propertySharding is the key of messages that must keep their order.
	propertySharding = "__SHARDINGKEY"

	// propertyDeadTopic is the topic that a dead letter was in.
	propertyDeadTopic = "DLQ_ORIGIN_TOPIC"

	// propertyRetryOf is the original topic of a message in a push consumer's retry topic. The consumer shows it in
	// place of that one.
	propertyRetryOf = "RETRY_TOPIC"

	// propertyHeld marks a copy that returns from a hold in the broker's timer.
	propertyHeld = "HOLDFAST_HELD"

	// propertyForGroup marks a message that was sent to one group, whose tag filter must let it pass.
	propertyForGroup = "HOLDFAST_FOR_GROUP"

	// propertyKey is the routing key that a handler sees in [broker.Origin], in place of the tag. It is set on a copy
	// that is sent to a queue by name, and lets its key differ from its tag.
	propertyKey = "HOLDFAST_KEY"

	// ownPrefix begins the three properties above. Handlers do not see them, and copies do not inherit them.
	ownPrefix = "HOLDFAST_"
)

// fieldProperties appear as fields of a [broker.Message], and not among its headers.
var fieldProperties = map[string]bool{
	propertyID: true, propertyCorrelationID: true, propertyReplyTo: true, propertyContentType: true,
	propertyContentEncoding: true, propertyType: true, propertyAppID: true,
}

// transientProperties are the properties by which a broker or a client keeps count of one delivery, or is asked to
// treat a message specially. A copy that had one would be timed, counted or acknowledged as the original was.
var transientProperties = map[string]bool{
	"WAIT": true, "DELAY": true, "RETRY_TOPIC": true, "REAL_TOPIC": true, "REAL_QID": true, "TRAN_MSG": true,
	"MIN_OFFSET": true, "MAX_OFFSET": true, "ORIGIN_MESSAGE_ID": true, "TRANSFER_FLAG": true, "CORRECTION_FLAG": true,
	"MQ2_FLAG": true, "RECONSUME_TIME": true, "MSG_REGION": true, "TRACE_ON": true, "MAX_RECONSUME_TIMES": true,
	"CONSUME_START_TIME": true, "INNER_NUM": true, "INNER_BASE": true, "CHECK_IMMUNITY_TIME_IN_SECONDS": true,
	"TRAN_PREPARED_QUEUE_OFFSET": true, "__transactionId__": true, "TRANSACTION_CHECK_TIMES": true, "CLUSTER": true,
	"POP_CK": true, "POP_CK_OFFSET": true, "1ST_POP_TIME": true, "PROPERTY_FORWARD_QUEUE_ID": true, "REDIRECT": true,
	"INNER_MULTI_DISPATCH": true, "INNER_MULTI_QUEUE_OFFSET": true, "BORN_TIMESTAMP": true, "__BORNHOST": true,
	"__CRC32#": true, "DLQ_ORIGIN_TOPIC": true, "DLQ_ORIGIN_MESSAGE_ID": true,
}

// isTransient adds two families to transientProperties: those of the broker's timer, and RocketMQ's own prefix for
// temporary properties.
func isTransient(name string) bool {
	return transientProperties[name] || strings.HasPrefix(name, "TIMER_") || strings.HasPrefix(name, "__RMQ.TRANSIENT.")
}

// properties are a message's headers.
type properties map[string]string

const (
	nameValueSeparator = "\x01"
	propertySeparator  = "\x02"

	// separatorBytes is what the two separators add to the size of each property.
	separatorBytes = 2
)

func readProperties(s string) properties {
	p := properties{}
	for pair := range strings.SplitSeq(s, propertySeparator) {
		if name, value, ok := strings.Cut(pair, nameValueSeparator); ok {
			p[name] = value
		}
	}
	return p
}

// encode returns the properties in the form that a broker expects.
func (p properties) encode() string {
	var b strings.Builder
	b.Grow(p.size())
	for name, value := range p {
		b.WriteString(name + nameValueSeparator + value + propertySeparator)
	}
	return b.String()
}

func (p properties) size() int {
	n := 0
	for name, value := range p {
		n += len(name) + len(value) + separatorBytes
	}
	return n
}

// set stores v as text, without the separator bytes.
func (p properties) set(name string, v any) {
	text := ""
	switch v := v.(type) {
	case string:
		text = v
	case int64: // the same as below, but cheaper
		text = strconv.FormatInt(v, 10)
	default:
		text = fmt.Sprint(v)
	}
	p[name] = sanitizeValue(text)
}

// sanitizeValue replaces invalid UTF-8 and the separator bytes with U+FFFD. The result may be longer than text.
func sanitizeValue(text string) string {
	return separators.Replace(strings.ToValidUTF8(text, "\ufffd"))
}

var separators = strings.NewReplacer(nameValueSeparator, "\ufffd", propertySeparator, "\ufffd")

// copyHeaders copies the properties that want selects, except the transient ones and the driver's own.
func (p properties) copyHeaders(want func(name string) bool) properties {
	out := make(properties, len(p)+20) // with room for failure headers
	for name, value := range p {
		if !isTransient(name) && !strings.HasPrefix(name, ownPrefix) && want(name) {
			out[name] = value
		}
	}
	return out
}

// These are the values of copyHeaders' want. exceptCapture drops Holdfast's failure headers, for a copy that gets new
// ones. allHeaders keeps them. exceptFailureHeaders drops both Holdfast's and those of other libraries.
func exceptCapture(name string) bool { return !broker.CaptureField(name) }
func allHeaders(string) bool         { return true }
func exceptFailureHeaders(m *broker.Message) func(name string) bool {
	return func(name string) bool { return !broker.FailureFieldOf(m, name) }
}

// readCapture reads a message's failure headers, if they were written for queue, and not for another one through which
// the message has passed. An empty queue accepts any.
func (p properties) readCapture(queue string) (*broker.Capture, error) {
	return broker.ReadCapture(func(name string) (any, bool) {
		v, ok := p[name]
		return v, ok
	}, queue)
}

// decode converts a stored message to a [broker.Message]. Attempt is 1 until a caller that knows better sets it.
func (m *record) decode() broker.Message {
	body, encoding := m.decompressedBody()
	p := m.properties
	out := broker.Message{
		Body: body, ID: p[propertyID], CorrelationID: p[propertyCorrelationID], ReplyTo: p[propertyReplyTo],
		ContentType: p[propertyContentType], ContentEncoding: p[propertyContentEncoding],
		Type: p[propertyType], AppID: p[propertyAppID], Attempt: 1,
	}
	if encoding != "" { // the body is still compressed, which the handler must be told
		out.ContentEncoding = encoding
	}
	if m.born > 0 {
		out.Timestamp = time.UnixMilli(m.born).UTC()
	}
	for name, value := range p {
		if !fieldProperties[name] && !isTransient(name) && !strings.HasPrefix(name, ownPrefix) {
			if out.Headers == nil {
				out.Headers = make(map[string]any, len(p))
			}
			out.Headers[name] = value
		}
	}
	return out
}

// origin returns where the message was first published, as far as that is known without failure headers. Exchange is
// the topic, and Key the tag. s is the queue (TOPIC/GROUP) that delivered it, and has no topic if a plain topic is
// browsed.
func (m *record) origin(s source) broker.Origin {
	o := broker.Origin{Exchange: m.topic, Key: m.properties[propertyTags], Queue: s.String()}
	if s.topic != "" {
		o.Exchange = s.topic // m.topic may be the group's retry topic
	}
	// Failure headers will store the key, cut to a limit. Sanitizing can lengthen it, so that must happen first, here.
	o.Key = sanitizeValue(cmp.Or(m.properties[propertyKey], o.Key))
	return o
}

// encodeProperties returns a message's headers and fields as properties. A field that is set replaces a header of its
// name.
func encodeProperties(m *broker.Message) properties {
	p := make(properties, len(m.Headers)+8) // with room for the fields below
	for name, v := range m.Headers {
		p.set(name, v)
	}
	for name, v := range map[string]string{
		propertyID: m.ID, propertyCorrelationID: m.CorrelationID, propertyReplyTo: m.ReplyTo, propertyContentType: m.ContentType,
		propertyContentEncoding: m.ContentEncoding, propertyType: m.Type, propertyAppID: m.AppID,
	} {
		if v != "" {
			p.set(name, v)
		}
	}
	return p
}

// deadLetterSource returns the queue that gave up on a dead letter in the topic %DLQ%GROUP. It takes the group from
// that name, so that no message can forge it. The original topic is in one of two properties of RocketMQ. Copies
// inherit neither, so a dead letter that was exported and imported again has it only in its failure headers c, which
// may be nil.
func (m *record) deadLetterSource(c *broker.Capture) source {
	topic := cmp.Or(m.properties[propertyDeadTopic], m.properties[propertyRetryOf])
	if topic == "" && c != nil {
		topic = c.Origin.Exchange
	}
	return source{topic, strings.TrimPrefix(m.topic, deadLetterPrefix)}
}
