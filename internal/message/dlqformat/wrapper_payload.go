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

// This file extracts the message from a wrapper: a JSON report of a failure, with the message inside (see wrapper.go).
// Where the field or its encoding is unclear, it refuses the replay, and the user can decide with --payload-field.

// The encodings that a setting can give for a payload in a JSON string. Without one, decode guesses where that is safe.
const (
	asText   = "text"
	asBase64 = "base64"
)

// payloadSetting matches, for example, "body", "body.meta.order" and "body.order:base64".
var payloadSetting = regexp.MustCompile(`^body(\.[^.:]+)*(:text|:base64)?$`)

// CheckPayload returns an error if setting is not valid in [Custom].Payload.
func CheckPayload(setting string) error {
	if !payloadSetting.MatchString(setting) {
		return fmt.Errorf("write body.FIELD or body, which may end in :text or :base64, not %q", setting)
	}
	return nil
}

// innerMessage is the message inside a wrapper.
type innerMessage struct {
	Payload
	key string // the original Kafka key, if the wrapper has it and the dead letter has another
}

// payloadField is a value that may be the message.
type payloadField struct {
	value        json.RawMessage
	encoding     string // asText, asBase64, or "" if it is not known
	isConfigured bool   // the user has named this field, as with --payload-field
}

// unwrap returns the message with its headers and key, or a refusal.
func (w wrapper) unwrap() (message innerMessage) {
	candidates := w.payloadCandidates()
	switch {
	case w.letter.Custom.sendsWholeBody() && configuredField(w.letter.Body, w.letter.Custom.Payload) == nil: // a named field would take precedence
		message.Body = w.letter.Body
		return message
	case len(candidates) != 1:
		message.refusal = "it is a wrapper, and the field with the message is missing, null or unclear"
		return message
	case !candidates[0].isConfigured && w.mayBeEventWithError():
		message.refusal = "its body has other fields beside the error and the payload, so they may be part of the message"
		return message
	}
	field := candidates[0]
	// The message's headers and key are in the same object as its body. That is the wrapper itself, unless the payload
	// is a client's whole message.
	parent := w.fields
	if inner := parseObject(field.value); !field.isConfigured && isClientMessage(inner) {
		parent = inner
		field.value = inner.first("value", "content")
	}
	message.Body, message.refusal = field.decode()
	message.Left = propertyFields(parent) // left out of a replay
	message.restoreHeaders(parent.first("originalheaders", "headers"), w.letter.Custom)
	if parent["properties"] != nil {
		message.Dropped = append(message.Dropped, "the properties in its wrapper")
	}
	if key := parent.first("originalkey", "key"); key != nil && IsKafkaRecord(w.letter.Headers) {
		payloadWasBase64 := base64.StdEncoding.EncodeToString(message.Body) == jsonText(field.value)
		message.restoreKey(key, w.letter.Key, payloadWasBase64)
	}
	return message
}

// reportField matches the name of a field that describes a failure, such as "lasterror", or where it happened, such as
// "originaltopic" or "offset". The names are keys of an [object].
var reportField = regexp.MustCompile(`error|exception|fail|reason|stack|trace|retr(y|ies)|attempt|dlq|deadletter|consumer|` +
	`^origin.|^(source)?(topic|queue|partition|offset|exchange|routingkey|key|headers|properties|timestamp|group|groupid|service|host|hostname)$`)

// mayBeEventWithError reports whether the body may be the event itself, to which retry code has added the error, as in
// JavaScript's {...event, error}. The sign is a field that is neither the payload nor about the failure.
func (w wrapper) mayBeEventWithError() bool {
	if w.fields.first(distinctivePayloadFields...) != nil {
		return false
	}
	unexplained := maps.Clone(w.fields)
	if !(payloadField{value: unexplained["message"]}).isDocument() { // then it is a sentence about the error
		delete(unexplained, "message")
	}
	for _, setting := range slices.Concat(w.letter.Custom.Error, w.letter.Custom.Origin) { // fields that the user has named
		name, _, _ := strings.Cut(strings.TrimPrefix(setting, bodyPrefix), ".")
		delete(unexplained, normalName(name))
	}
	maps.DeleteFunc(unexplained, func(name string, _ json.RawMessage) bool { return reportField.MatchString(name) })
	return len(unexplained) > 1 // one is the payload
}

// payloadCandidates returns the fields that may hold the message: the one that the user has named, or else those of
// [distinctivePayloadFields], or else those of [commonPayloadFields].
func (w wrapper) payloadCandidates() (found []payloadField) {
	for _, setting := range w.letter.Custom.Payload {
		if value := configuredField(w.letter.Body, []string{setting}); value != nil {
			_, encoding, _ := strings.Cut(setting, ":")
			return []payloadField{{value: value, encoding: encoding, isConfigured: true}}
		}
	}
	for _, names := range [][]string{distinctivePayloadFields, commonPayloadFields} {
		for _, name := range names {
			field := payloadField{value: w.fields[name]}
			if strings.HasSuffix(name, asBase64) {
				field.encoding = asBase64
			}
			if field.value == nil {
				continue
			}
			// A common name, such as "message" or "value", counts only if its value is a JSON object or array.
			nameIsEnough := name == "payload" || slices.Contains(distinctivePayloadFields, name)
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

// isDocument reports whether the field holds a JSON object or array, perhaps encoded in a string. That distinguishes a
// message from a sentence, an amount or the name of an event.
func (f payloadField) isDocument() bool {
	body, _ := f.decode()
	return isJSONContainer(f.value) || isJSONContainer(body)
}

// isClientMessage reports whether o is a whole message as a client hands it to a handler: amqplib's {content, fields,
// properties}, or a Kafka record such as {key, value, offset}.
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

// decode returns the message's bytes, or why they are not known. A string that is valid base64 may also be plain text.
// Without a given encoding, it is decoded if that yields JSON, and otherwise refused.
func (f payloadField) decode() (body []byte, refusal string) {
	if len(f.value) == 0 {
		return nil, "the message in its wrapper has no value"
	}
	if f.value[0] != '"' {
		return decodeIfBuffer(f.value), ""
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

// decodeIfBuffer returns the bytes of a Buffer as Node.js writes it, {"type":"Buffer","data":[104,105]}, and any other
// value as it is.
func decodeIfBuffer(value json.RawMessage) []byte {
	var data []byte
	o := members(value)
	isBuffer := len(o) == 2 && jsonText(o["type"]) == "Buffer"
	if isBuffer && json.Unmarshal(o["data"], &data) == nil {
		return data
	}
	return value
}

// NeedsPayloadField reports whether a replay refuses l until the user says where its message is, or how it is encoded,
// with [Custom].Payload.
func NeedsPayloadField(l DeadLetter) bool {
	if PayloadOf(l).encodingIsUnclear || wrapperRefusal(l) != "" {
		return true
	}
	return isWrapper(l) && readWrapper(l).unwrap().refusal != ""
}
