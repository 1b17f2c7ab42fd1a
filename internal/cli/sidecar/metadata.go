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
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// metadataField is one name and value that the service gets beside the body.
type metadataField struct{ name, value string }

// metadataOf describes m, in a fixed order. Empty facts are left out.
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

// textMessageID leaves out a binary id. JSON would replace its bytes, so two messages could get the same id.
func textMessageID(m *holdfast.Message) string {
	if id := inbox.Of(m).Message; utf8.ValidString(id) {
		return id
	}
	return ""
}

// isTombstone is kafka.IsTombstone, without the import of a driver.
func isTombstone(m *holdfast.Message) bool {
	return len(m.Body) == 0 && m.Headers[broker.HeaderPrefix+"record-tombstone"] == "true"
}

// maxEncodedHeaders is the room for all lists and tables of a message, and again for its binary headers. Some libraries keep
// stack traces there, and many servers refuse a request with 8 KB of headers.
const maxEncodedHeaders = 1 << 10

// headersOf returns the headers of m as text, sorted by name. Lists and tables are JSON. Values that are binary, or that the
// transport does not carry, are base64. It leaves out the records of Holdfast and RabbitMQ, which metadataOf covers.
func headersOf(m *holdfast.Message, carries func(value string) bool) []metadataField {
	var out []metadataField
	addWithin := func(room *int, name, value string) {
		if size := len(name) + len(value); size <= *room {
			out = append(out, metadataField{name, value})
			*room -= size
		}
	}
	jsonRoom := maxEncodedHeaders
	binaryRoom := maxEncodedHeaders
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		if strings.HasPrefix(strings.ToLower(name), broker.HeaderPrefix) {
			continue
		}
		value, isText := typed.Text(m.Headers[name])
		switch {
		case isText && carries(value):
			out = append(out, metadataField{name, value})
		case value != "":
			addWithin(&binaryRoom, name, "base64:"+base64.StdEncoding.EncodeToString([]byte(value)))
		case name != "x-death":
			if text, ok := headerJSON(m.Headers[name]); ok {
				addWithin(&jsonRoom, name, text)
			}
		}
	}
	return out
}

func anyText(string) bool { return true }

func headerJSON(v any) (string, bool) {
	if kind := reflect.ValueOf(v).Kind(); kind != reflect.Map && kind != reflect.Slice {
		return "", false
	}
	text, err := json.Marshal(v)
	return string(text), err == nil
}
