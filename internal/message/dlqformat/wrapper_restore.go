package dlqformat

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// A wrapper (a JSON report of a failure, with the message inside) may also have saved the message's headers and Kafka
// key. This file restores them for a replay, and notes what it cannot restore.

// propertyFields returns the fields of o that look like properties of a message. A replay does not restore them.
func propertyFields(o object) []string {
	names := []string{"basicproperties", "messageproperties", "type", "messagetype", "contenttype", "correlationid", "messageid", "replyto"}
	return slices.DeleteFunc(names, func(name string) bool { return o[name] == nil })
}

// restorableHeaderName matches the name of a header that a replay may restore. The name must have a lower-case letter,
// because RabbitMQ and RocketMQ route a message by names in capitals, such as CC.
var restorableHeaderName = regexp.MustCompile(`^[\w.-]{0,100}[a-z][\w.-]{0,100}$`)

// restoreHeaders sets m.Headers from the JSON object in which the wrapper has saved them.
func (m *innerMessage) restoreHeaders(saved json.RawMessage, c Custom) {
	headers := members(saved)
	someAreLost := headers == nil && saved != nil && string(saved) != "[]" // there are headers, but they are not an object
	m.Headers = map[string]any{}
	for name, value := range headers {
		isReserved := CheckName(name) != nil || strings.HasPrefix(strings.ToLower(name), "nats-")
		if isReserved || FailureField(name, c) { // these are not the producer's data, so they do not count as lost
			continue
		}
		text := cmp.Or(jsonText(value), string(decodeIfBuffer(value)))
		hasSeparator := strings.ContainsAny(text, "\r\n\x01\x02")        // those of headers on NATS and on RocketMQ
		isListOrTable := text == string(value) && isJSONContainer(value) // a Buffer's text differs, since it was decoded
		switch {
		case !restorableHeaderName.MatchString(name), hasSeparator, isListOrTable:
			someAreLost = true
		case value[0] == '{': // a Buffer
			m.Headers[name] = text
		default:
			var scalar any
			decodeJSON(value, &scalar)
			m.Headers[name] = headerValue(scalar)
		}
	}
	if someAreLost {
		m.Dropped = append(m.Dropped, "some headers in its wrapper")
	}
}

// restoreKey sets m.key from the key that the wrapper has saved, unless the dead letter's own key is the same or is
// binary. If the payload was in base64, the key may be too, and a key that fits both readings is dropped.
func (m *innerMessage) restoreKey(saved json.RawMessage, ownKey string, payloadWasBase64 bool) {
	key, _ := payloadField{value: saved, encoding: asText}.decode()
	decoded, err := base64.StdEncoding.AppendDecode(nil, key)
	isBase64 := err == nil
	isOwnKeyInBase64 := isBase64 && string(decoded) == ownKey
	keepsOwnKey := string(key) == ownKey || isOwnKeyInBase64 || strings.HasPrefix(ownKey, BinaryKeyPrefix)
	if len(key) == 0 || keepsOwnKey {
		return
	}
	mayBeEncoded := payloadWasBase64 && isBase64
	wasBinary := bytes.ContainsRune(key, utf8.RuneError)
	if mayBeEncoded || wasBinary || len(key) > MaxRoute {
		m.Dropped = append(m.Dropped, "the key in its wrapper")
		return
	}
	m.key = string(key)
}
