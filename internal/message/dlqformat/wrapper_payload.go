package dlqformat

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// How a string holds a payload. Without either, that is guessed where it is safe.
const (
	asText   = "text"
	asBase64 = "base64"
)

var payloadSetting = regexp.MustCompile(`^body(\.[^.:]+)*(:text|:base64)?$`)

// CheckPayload says why a setting cannot be one of [Custom].Payload.
func CheckPayload(setting string) error {
	if !payloadSetting.MatchString(setting) {
		return fmt.Errorf("write body.FIELD or body, which may end in :text or :base64, not %q", setting)
	}
	return nil
}

// wrapped is the message inside a wrapper.
type wrapped struct {
	Payload
	key string // of its Kafka record, if the letter does not have it
}

// payloadField is a value that may be the message.
type payloadField struct {
	value    json.RawMessage
	encoding string
	named    bool
}

func (w wrapper) unwrap() (m wrapped) {
	candidates := w.payloadCandidates()
	switch {
	case sendsWholeBody() && namedField(w.letter.Body, InUse().Payload) == nil:
		m.Body = w.letter.Body
		return m
	case len(candidates) != 1:
		m.refusal = "it is a wrapper, and the field with the message is missing, null or unclear"
		return m
	case !candidates[0].named && w.mayBeTheMessage():
		m.refusal = "its body has other fields beside the error and the payload, so they may be part of the message"
		return m
	}
	field := candidates[0]
	around := w.fields
	if inner := parseObject(field.value); !field.named && isClientMessage(inner) {
		around = inner
		field.value = inner.first("value", "content")
	}
	m.Body, m.refusal = field.decode()
	m.Left = propertyFields(around)
	m.restoreHeaders(around.first("originalheaders", "headers"))
	if around["properties"] != nil {
		m.Dropped = append(m.Dropped, "the properties in its wrapper")
	}
	if key := around.first("originalkey", "key"); key != nil && IsKafkaRecord(w.letter.Headers) {
		encoded := base64.StdEncoding.EncodeToString(m.Body) == jsonText(field.value)
		m.restoreKey(key, w.letter.Key, encoded)
	}
	return m
}

// reportField matches the fields that describe a failure, or where it happened.
var reportField = regexp.MustCompile(`error|exception|fail|reason|stack|trace|retr(y|ies)|attempt|dlq|deadletter|consumer|` +
	`^origin.|^(source)?(topic|queue|partition|offset|exchange|routingkey|key|headers|properties|timestamp|group|groupid|service|host|hostname)$`)

// mayBeTheMessage reports whether the error may have been added to an event, as in {...event, error}.
func (w wrapper) mayBeTheMessage() bool {
	if w.fields.first(originalFields...) != nil {
		return false
	}
	others := maps.Clone(w.fields)
	if !(payloadField{value: others["message"]}).isDocument() { // a sentence about the error
		delete(others, "message")
	}
	for _, setting := range slices.Concat(InUse().Error, InUse().Origin) {
		name, _, _ := strings.Cut(strings.TrimPrefix(setting, bodyPrefix), ".")
		delete(others, normalName(name))
	}
	maps.DeleteFunc(others, func(name string, _ json.RawMessage) bool { return reportField.MatchString(name) })
	return len(others) > 1 // one is the payload
}

func (w wrapper) payloadCandidates() (found []payloadField) {
	for _, setting := range InUse().Payload {
		if value := namedField(w.letter.Body, []string{setting}); value != nil {
			_, encoding, _ := strings.Cut(setting, ":")
			return []payloadField{{value: value, encoding: encoding, named: true}}
		}
	}
	for _, names := range [][]string{originalFields, payloadFields} {
		for _, name := range names {
			field := payloadField{value: w.fields[name]}
			if strings.HasSuffix(name, asBase64) {
				field.encoding = asBase64
			}
			if field.value == nil {
				continue
			}
			nameIsEnough := name == "payload" || slices.Contains(originalFields, name)
			if nameIsEnough || field.isDocument() {
				found = append(found, field)
			}
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

// isDocument tells a message from a sentence, an amount or the name of an event.
func (f payloadField) isDocument() bool {
	body, _ := f.decode()
	return isJSONContainer(f.value) || isJSONContainer(body)
}

// isClientMessage reports whether o is a whole message as a client of Kafka or amqplib hands it over.
func isClientMessage(o object) bool {
	if o["content"] != nil && o["fields"] != nil && o["properties"] != nil {
		return true
	}
	recordFields := []string{
		"key", "value", "headers", "topic", "partition", "offset", "timestamp",
		"attributes", "size", "magicbyte", "batchcontext", "iscontrolrecord", "leaderepoch",
	}
	for name := range o {
		if !slices.Contains(recordFields, name) {
			return false
		}
	}
	return o.first("key", "value") != nil && o.first("offset", "headers") != nil
}

// decode returns the bytes that the field stands for, or why they are not known.
func (f payloadField) decode() (body []byte, refusal string) {
	if len(f.value) == 0 {
		return nil, "the message in its wrapper has no value"
	}
	if f.value[0] != '"' {
		return unlessBuffer(f.value), ""
	}
	text := []byte(jsonText(f.value))
	decoded, err := base64.StdEncoding.AppendDecode(nil, text)
	isBase64 := err == nil && len(text) > 0
	switch {
	case f.encoding == asText:
		return text, ""
	case isBase64 && (f.encoding == asBase64 || isJSONContainer(decoded)):
		return decoded, ""
	case f.encoding == asBase64:
		return nil, "the message in its wrapper is not base64"
	case isBase64:
		return nil, "the message in its wrapper may be text or base64"
	case bytes.ContainsRune(text, utf8.RuneError):
		return nil, "the message was binary, and its wrapper has saved it as text"
	}
	return text, ""
}

// unlessBuffer returns value, or the bytes of a Buffer as Node.js writes it.
func unlessBuffer(value json.RawMessage) []byte {
	var data []byte
	o := members(value)
	isBuffer := len(o) == 2 && jsonText(o["type"]) == "Buffer"
	if isBuffer && json.Unmarshal(o["data"], &data) == nil {
		return data
	}
	return value
}

// NeedsPayloadField reports whether l is refused until [Custom].Payload says where its message is.
func NeedsPayloadField(l DeadLetter) bool {
	if PayloadOf(l).unclear || wrapperRefusal(l) != "" {
		return true
	}
	return isWrapper(l) && readWrapper(l).unwrap().refusal != ""
}
