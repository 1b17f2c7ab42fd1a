package awssqs

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// The types of attributes; a label of the producer's may follow after a dot.
const (
	typeText   = "String"
	typeNumber = "Number"
	typeBinary = "Binary"

	// typeRawText is text with characters that an attribute cannot carry.
	typeRawText = typeBinary + ".text"
)

// SQS has no properties: attributes of these names are taken for them.
const (
	attrMessageID       = "Message-Id"
	attrCorrelationID   = "Correlation-Id"
	attrReplyTo         = "Reply-To"
	attrContentType     = "Content-Type"
	attrContentEncoding = "Content-Encoding"
	attrType            = "Type"
	attrAppID           = "App-Id"
	attrTimestamp       = "Timestamp"

	// attrTransfer is "base64" for a body that SQS cannot carry as it is.
	attrTransfer = "Content-Transfer-Encoding"
)

var properties = map[string]bool{
	attrMessageID: true, attrCorrelationID: true, attrReplyTo: true, attrContentType: true, attrContentEncoding: true,
	attrType: true, attrAppID: true, attrTimestamp: true, attrTransfer: true,
}

// HeaderMessageID is a header that the driver adds to every message it reads. It holds the id that SendMessage, or SNS's
// Publish, returned to the producer. It stays the same across redeliveries, retries, holds and replays. Copies carry the id,
// so a producer can forge it. It is also the message's ID, unless that has the attribute Message-Id.
const HeaderMessageID = "x-sqs-message-id"

type attributes = map[string]types.MessageAttributeValue

// deleteAddedHeaders keeps the headers that the driver adds from becoming attributes.
func deleteAddedHeaders(a attributes) {
	if attributeText(a, attrMessageID) == attributeText(a, HeaderMessageID) {
		delete(a, attrMessageID)
	}
	for _, name := range []string{HeaderMessageID, sysTrace, dlqformat.SQSSentAt, dlqformat.SQSTarget} {
		delete(a, name)
	}
}

// attributeText is an attribute's text, and empty where there is none.
func attributeText(a attributes, name string) string {
	s, _ := decodeValue(a[name]).(string)
	return s
}

// decodeMessage converts a body and its attributes to a [broker.Message].
func decodeMessage(body string, a attributes, p *packedAttribute) broker.Message {
	m := broker.Message{
		Body: decodeBody(body, a), ID: attributeText(a, attrMessageID), CorrelationID: attributeText(a, attrCorrelationID),
		ReplyTo: attributeText(a, attrReplyTo), ContentType: attributeText(a, attrContentType), ContentEncoding: attributeText(a, attrContentEncoding),
		Type: attributeText(a, attrType), AppID: attributeText(a, attrAppID), Attempt: 1,
	}
	if at, err := time.Parse(time.RFC3339Nano, attributeText(a, attrTimestamp)); err == nil {
		m.Timestamp = at
	}
	if len(a)+len(p.Fields) > 0 {
		m.Headers = make(map[string]any, len(a)+len(p.Fields))
	}
	for name, v := range a {
		if !properties[name] || name == attrTimestamp && m.Timestamp.IsZero() { // in a format of the producer's own
			m.Headers[name] = decodeValue(v)
		}
	}
	maps.Copy(m.Headers, p.Fields)
	return m
}

// decodeValue returns a string, json.Number or []byte, by the attribute's type.
func decodeValue(v types.MessageAttributeValue) any {
	switch kind := aws.ToString(v.DataType); {
	case kind == typeRawText:
		return string(v.BinaryValue)
	case strings.HasPrefix(kind, typeBinary):
		return v.BinaryValue
	case strings.HasPrefix(kind, typeNumber):
		return json.Number(aws.ToString(v.StringValue))
	default:
		return aws.ToString(v.StringValue)
	}
}

func encodeValue(v any) types.MessageAttributeValue {
	number := func(s string) types.MessageAttributeValue {
		return types.MessageAttributeValue{DataType: aws.String(typeNumber), StringValue: aws.String(s)}
	}
	switch v := v.(type) {
	case string:
		return encodeText(v)
	case []byte:
		return types.MessageAttributeValue{DataType: aws.String(typeBinary), BinaryValue: v}
	case json.Number:
		return number(v.String())
	case int, int8, int16, int32, int64, uint8, uint16, uint32, uint64:
		return number(fmt.Sprint(v))
	case float32:
		return number(strconv.FormatFloat(float64(v), 'g', -1, 32))
	case float64:
		return number(strconv.FormatFloat(v, 'g', -1, 64))
	default:
		return encodeText(fmt.Sprint(v))
	}
}

func encodeText(s string) types.MessageAttributeValue {
	if isValidText(s) {
		return textAttribute(s)
	}
	return types.MessageAttributeValue{DataType: aws.String(typeRawText), BinaryValue: []byte(s)}
}

// encodeAttributes splits a caller's message into its attributes and the Holdfast fields among its headers.
func encodeAttributes(m *broker.Message) (attributes, map[string]any) {
	a, fields := attributes{}, map[string]any{}
	for name, v := range m.Headers {
		if strings.HasPrefix(name, broker.HeaderPrefix) {
			fields[name] = v
		} else {
			a[name] = encodeValue(v)
		}
	}
	for name, v := range map[string]string{
		attrMessageID: m.ID, attrCorrelationID: m.CorrelationID, attrReplyTo: m.ReplyTo, attrContentType: m.ContentType,
		attrContentEncoding: m.ContentEncoding, attrType: m.Type, attrAppID: m.AppID,
	} {
		if v != "" {
			a[name] = encodeText(v)
		}
	}
	if !m.Timestamp.IsZero() {
		a[attrTimestamp] = textAttribute(m.Timestamp.UTC().Format(time.RFC3339Nano))
	}
	return a, fields
}

// SpareHeaders is for Holdfast's producer. It leaves room for the driver's own two attributes, because beyond ten, all are
// folded into one.
func (*Broker) SpareHeaders(m *broker.Message) int {
	used, _ := encodeAttributes(m)
	return maxAttributes - 2 - len(used)
}

const base64Encoding = "base64"

func decodeBody(body string, a attributes) []byte {
	if attributeText(a, attrTransfer) == base64Encoding {
		if raw, err := base64.StdEncoding.DecodeString(body); err == nil {
			return raw
		}
	}
	return []byte(body)
}

// encodeBody writes a body as SQS carries it. An empty one, which SQS does not
// take either, becomes a line end, which base64 ignores.
func encodeBody(body []byte, a attributes) string {
	if len(body) > 0 && isValidText(string(body)) {
		return string(body)
	}
	a[attrTransfer] = textAttribute(base64Encoding)
	if len(body) == 0 {
		return "\n"
	}
	return base64.StdEncoding.EncodeToString(body)
}

// isValidText reports whether s has only the characters that SQS takes: those of
// XML 1.0.
func isValidText(s string) bool {
	if !utf8.ValidString(s) {
		return false
	}
	for _, r := range s {
		if r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == '\ufffe' || r == '\uffff' {
			return false
		}
	}
	return true
}
