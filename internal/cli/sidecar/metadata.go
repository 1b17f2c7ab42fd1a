package sidecar

import (
	"encoding/json"
	"fmt"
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

// maxStructuredHeaders is the room for all lists and tables of a message. Some libraries keep stack traces
// there, and many servers refuse a request with 8 KB of headers.
const maxStructuredHeaders = 1 << 10

// headersOf returns the headers of m as text, sorted by name, with lists and tables in JSON. It leaves out
// binary values, and the records of Holdfast and RabbitMQ, which metadataOf covers.
func headersOf(m *holdfast.Message) []metadataField {
	var out []metadataField
	room := maxStructuredHeaders
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		if strings.HasPrefix(strings.ToLower(name), broker.HeaderPrefix) {
			continue
		}
		if value, ok := headerText(m.Headers[name]); ok {
			out = append(out, metadataField{name, value})
		} else if value, ok := headerJSON(m.Headers[name]); ok && name != "x-death" && len(name)+len(value) <= room {
			out = append(out, metadataField{name, value})
			room -= len(name) + len(value)
		}
	}
	return out
}

func headerJSON(v any) (string, bool) {
	_, binary := v.([]byte)
	if kind := reflect.ValueOf(v).Kind(); binary || kind != reflect.Map && kind != reflect.Slice {
		return "", false
	}
	text, err := json.Marshal(v)
	return string(text), err == nil
}

var decimalType = reflect.TypeFor[typed.Decimal]()

func headerText(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, utf8.ValidString(v)
	case []byte:
		return string(v), utf8.Valid(v)
	case time.Time:
		return v.UTC().Format(time.RFC3339), true
	}
	switch r := reflect.ValueOf(v); {
	case !r.IsValid():
		return "", false
	case r.Kind() == reflect.String: // an SQS Number
		return headerText(r.String())
	case r.CanConvert(decimalType):
		return fmt.Sprint(r.Convert(decimalType)), true
	case r.Kind() == reflect.Bool, r.CanInt(), r.CanUint(), r.CanFloat():
		return fmt.Sprint(v), true
	default:
		return "", false
	}
}
