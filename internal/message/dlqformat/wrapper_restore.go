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

func propertyFields(o object) []string {
	names := []string{"basicproperties", "messageproperties", "type", "messagetype", "contenttype", "correlationid", "messageid", "replyto"}
	return slices.DeleteFunc(names, func(name string) bool { return o[name] == nil })
}

// restorable leaves out names in capitals, with which RabbitMQ and RocketMQ route a message.
var restorable = regexp.MustCompile(`^[\w.-]{0,100}[a-z][\w.-]{0,100}$`)

func (m *wrapped) restoreHeaders(saved json.RawMessage) {
	all := members(saved)
	lost := all == nil && saved != nil && string(saved) != "[]"
	m.Headers = map[string]any{}
	for name, value := range all {
		isReserved := CheckName(name) != nil || strings.HasPrefix(strings.ToLower(name), "nats-")
		if isReserved || FailureField(name) { // these are not the producer's data, so they do not count as lost
			continue
		}
		text := cmp.Or(jsonText(value), string(unlessBuffer(value)))
		hasSeparator := strings.ContainsAny(text, "\r\n\x01\x02") // those of headers on NATS and on RocketMQ
		isListOrTable := text == string(value) && isJSONContainer(value)
		switch {
		case !restorable.MatchString(name), hasSeparator, isListOrTable:
			lost = true
		case value[0] == '{': // a Buffer
			m.Headers[name] = text
		default:
			var scalar any
			decodeJSON(value, &scalar)
			m.Headers[name] = headerValue(scalar)
		}
	}
	if lost {
		m.Dropped = append(m.Dropped, "some headers in its wrapper")
	}
}

// restoreKey is told whether the payload was in base64, because then the key may be, too.
func (m *wrapped) restoreKey(saved json.RawMessage, own string, encoded bool) {
	key, _ := payloadField{value: saved, encoding: asText}.decode()
	decoded, err := base64.StdEncoding.AppendDecode(nil, key)
	isBase64 := err == nil
	isOwnKeyInBase64 := isBase64 && string(decoded) == own
	letterHasKey := string(key) == own || isOwnKeyInBase64 || strings.HasPrefix(own, BinaryKeyPrefix)
	if len(key) == 0 || letterHasKey {
		return
	}
	mayBeEncoded := encoded && isBase64
	wasBinary := bytes.ContainsRune(key, utf8.RuneError)
	if mayBeEncoded || wasBinary || len(key) > MaxRoute {
		m.Dropped = append(m.Dropped, "the key in its wrapper")
		return
	}
	m.key = string(key)
}
