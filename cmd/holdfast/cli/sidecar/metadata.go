package sidecar

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/store"
)

// metadataField is a name and value that the service gets in addition to the body, such as an HTTP header or an
// environment variable.
type metadataField struct{ name, value string }

// metadataOf returns the properties of m, in a fixed order and without empty ones. Among them:
//
//   - Try counts the calls within an attempt.
//   - Lap counts how often the message was held, that is, put off for a long time without spending an attempt.
//   - Message-Id is the id by which package inbox recognizes a duplicate, and Inbox-Type the type that it compares.
func metadataOf(m *holdfast.Message) []metadataField {
	all := []metadataField{
		{"Attempt", strconv.Itoa(m.Attempt)},
		{"Try", strconv.Itoa(m.Try)},
		{"Lap", strconv.Itoa(m.Lap)},
		{"Redelivered", strconv.FormatBool(m.Redelivered)},
		{"Message-Id", inbox.Of(m).Message},
		{"Correlation-Id", m.CorrelationID},
		{"Reply-To", m.ReplyTo},
		{"Exchange", m.Origin.Exchange},
		{"Key", m.Origin.Key},
		{"Queue", m.Origin.Queue},
		{"Type", m.Type},
		{"Inbox-Type", inboxTypeOf(m)},
		{"App-Id", m.AppID},
		{"Ordering-Key", m.OrderingKey},
	}
	if isTombstone(m) {
		all = append(all, metadataField{"Tombstone", "true"})
	}
	if !m.Timestamp.IsZero() {
		all = append(all, metadataField{"Timestamp", m.Timestamp.UTC().Format(time.RFC3339)})
	}
	return slices.DeleteFunc(all, func(f metadataField) bool { return f.value == "" })
}

// textMessageID returns the id by which a service recognizes a duplicate, or "" if that id is not UTF-8. JSON would
// replace the invalid bytes, so two messages could get the same id.
func textMessageID(m *holdfast.Message) string {
	if id := inbox.Of(m).Message; utf8.ValidString(id) {
		return id
	}
	return ""
}

// inboxTypeOf returns the type that a service gives to the inbox, or "" if a database could not store that.
func inboxTypeOf(m *holdfast.Message) string {
	return store.InboxPlace{Type: inbox.Of(m).Type}.Storable().Type
}

// isTombstone reports whether m is a Kafka record whose value is null. It repeats kafka.IsTombstone, so that this
// package need not import a driver.
func isTombstone(m *holdfast.Message) bool {
	return len(m.Body) == 0 && m.Headers[broker.HeaderPrefix+"record-tombstone"] == "true"
}

// encodedHeadersRoom is the room, in bytes, for all headers of a message that become JSON. Those that become base64 get
// the same room again, and a header that does not fit is left out. Some libraries keep stack traces in such headers,
// and many servers refuse a request with 8 KB of headers.
const encodedHeadersRoom = 1 << 10

// headersOf returns the headers of m as text, sorted by name. carries reports whether the transport, such as HTTP, can
// carry a text unchanged. Other texts and binary values become base64, and lists and tables become JSON.
//
// It leaves out Holdfast's own headers and RabbitMQ's x-death. They record earlier deliveries, which metadataOf covers.
func headersOf(m *holdfast.Message, carries func(value string) bool) []metadataField {
	return headersWithin(m, carries, encodedHeadersRoom)
}

// headersWithin is headersOf with another room than encodedHeadersRoom.
func headersWithin(m *holdfast.Message, carries func(value string) bool, encodedRoom int) []metadataField {
	var out []metadataField
	addWithin := func(room *int, name, value string) {
		if size := len(name) + len(value); size <= *room {
			out = append(out, metadataField{name, value})
			*room -= size
		}
	}
	jsonRoom := encodedRoom
	binaryRoom := encodedRoom
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		if strings.HasPrefix(strings.ToLower(name), broker.HeaderPrefix) {
			continue
		}
		value, isText := typed.Text(m.Headers[name])
		switch {
		case isText && carries(value):
			out = append(out, metadataField{name, value})
		case value != "": // binary, or text that the transport cannot carry
			addWithin(&binaryRoom, name, "base64:"+base64.StdEncoding.EncodeToString([]byte(value)))
		case name != "x-death": // neither text nor bytes, so perhaps a list or a table
			if text, ok := headerJSON(m.Headers[name]); ok {
				addWithin(&jsonRoom, name, text)
			}
		}
	}
	return out
}

// anyText is the argument of headersOf for a transport that carries every text.
func anyText(string) bool { return true }

// headerJSON returns a list or table as JSON. It returns false for any other value.
func headerJSON(v any) (string, bool) {
	if kind := reflect.ValueOf(v).Kind(); kind != reflect.Map && kind != reflect.Slice {
		return "", false
	}
	text, err := json.Marshal(v)
	return string(text), err == nil
}
