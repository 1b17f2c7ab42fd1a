// Package wholemessage checks that nothing is lost when Holdfast copies a message, as for a retry or a replay. [New]
// sets each field that a copy must keep, and [Check] compares a copy with that message. The fields are found by
// reflection, so a test that uses them fails if its code forgets to copy a new field of [broker.Message].
package wholemessage

import (
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// notCarried has the fields that a copy does not take from its original, with the reasons.
var notCarried = map[string]string{
	"Origin":          "the route sets it",
	"Attempt":         "it describes one delivery",
	"Try":             "it describes one delivery",
	"Lap":             "it describes one delivery",
	"Redelivered":     "it describes one delivery",
	"Expires":         "only a publisher sees it",
	"Outbox":          "only a publisher sees it",
	"Wire":            "only a publisher sees it",
	"DeduplicationID": "only a publisher sees it",
	"Formats":         "whoever reads the message attaches them",
}

// NotUTF8 is appended to each string field that may hold arbitrary bytes, such as a binary id. It shows whether a copy
// keeps bytes that are not valid UTF-8.
const NotUTF8 = "\xff"

// Fields returns the names of the fields that every copy must keep.
func Fields() (names []string) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[broker.Message]()) {
		if notCarried[field.Name] == "" {
			names = append(names, field.Name)
		}
	}
	return names
}

// TextHeaders returns headers that a broker without typed values can carry.
func TextHeaders() map[string]any {
	return map[string]any{"tenant": "acme", "Tenant": "Acme", "unicode": "größe ✓ <&>", "digits": "007", "empty": ""}
}

// TypedHeaders returns [TextHeaders], and a value of each other type of AMQP.
func TypedHeaders() map[string]any {
	headers := TextHeaders()
	maps.Copy(headers, map[string]any{
		"latin": "caf\xe9", "bytes": []byte{0, 0xff}, "null": nil, "bool": true,
		"int8": int8(-1), "uint8": uint8(2), "int16": int16(-3), "uint16": uint16(4), "int32": int32(-5), "uint32": uint32(6),
		"int64": int64(math.MaxInt64), "float32": float32(1.5), "float64": 2.0,
		"time": time.Unix(1_600_000_000, 0).UTC(), "decimal": typed.Decimal{Scale: 2, Value: 150},
		"table": map[string]any{"inner": map[string]any{"n": int16(1)}},
		"list":  []any{"a", int32(1), map[string]any{"raw": []byte("z")}},
	})
	return headers
}

// New returns a message with these headers, and with a distinct value in each of [Fields]. Its body has all 256 byte
// values.
func New(t testing.TB, headers map[string]any) *broker.Message {
	t.Helper()
	m := &broker.Message{
		Headers:         maps.Clone(headers),
		ContentType:     "application/octet-stream",
		ContentEncoding: "identity",
		OrderingKey:     "account-ü",
		Priority:        3,
		Timestamp:       time.Unix(1_700_000_000, 0).UTC(),
	}
	for b := range 256 {
		m.Body = append(m.Body, byte(b))
	}
	for _, name := range Fields() {
		switch field := reflect.ValueOf(m).Elem().FieldByName(name); {
		case !field.IsZero(): // it was set above
		case field.Kind() == reflect.String:
			field.SetString("the-" + name + NotUTF8)
		default:
			t.Fatalf("wholemessage: give Message.%s a value in New, or say in notCarried why a copy lacks it", name)
		}
	}
	m.Headers[broker.HeaderOrderingKey] = m.OrderingKey
	return m
}

// Check compares the message that a handler has received with want. got may have additional headers only from Holdfast
// or the broker.
func Check(t testing.TB, got, want *broker.Message) {
	t.Helper()
	for _, name := range Fields() {
		actual := reflect.ValueOf(*got).FieldByName(name).Interface()
		wanted := reflect.ValueOf(*want).FieldByName(name).Interface()
		if name != "Headers" && !same(actual, wanted) {
			t.Errorf("%s is %#v, want %#v", name, actual, wanted)
		}
	}
	for name, wanted := range want.Headers {
		if actual, ok := got.Headers[name]; !ok {
			t.Errorf("the header %q is missing", name)
		} else if !same(actual, wanted) {
			t.Errorf("the header %q is %T %#v, want %T %#v", name, actual, actual, wanted, wanted)
		}
	}
	for name := range got.Headers {
		if _, inOriginal := want.Headers[name]; !inOriginal && !isAddedByHoldfastOrBroker(name) {
			t.Errorf("the header %q was added", name)
		}
	}
}

// CheckStored is [Check] for a message that was read from a queue or a database without being delivered to a handler.
// Such a message has its ordering key only in a header.
func CheckStored(t testing.TB, got *broker.Stored, want *broker.Message) {
	t.Helper()
	m := *got.Message
	m.OrderingKey, _ = m.Headers[broker.HeaderOrderingKey].(string)
	Check(t, &m, want)
}

// addedPrefixes are the prefixes of the headers that Holdfast and RabbitMQ add to a message.
var addedPrefixes = []string{broker.HeaderPrefix, "x-death", "x-first-death-", "x-last-death-", "x-delivery-count", "x-acquired-count"}

func isAddedByHoldfastOrBroker(name string) bool {
	return slices.ContainsFunc(addedPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// same is reflect.DeepEqual, except that it ignores the zone of a time, and accepts a driver's own types for an AMQP
// table and a decimal.
func same(a, b any) bool {
	switch b := b.(type) {
	case time.Time:
		a, ok := a.(time.Time)
		return ok && a.Equal(b)
	case []any:
		a, ok := a.([]any)
		return ok && slices.EqualFunc(a, b, same)
	case map[string]any:
		a, ok := convert[map[string]any](a)
		return ok && maps.EqualFunc(a, b, same)
	case typed.Decimal:
		a, ok := convert[typed.Decimal](a)
		return ok && a == b
	default:
		return reflect.DeepEqual(a, b)
	}
}

// convert converts v to T, if Go allows that conversion.
func convert[T any](v any) (converted T, ok bool) {
	if v == nil || !reflect.TypeOf(v).ConvertibleTo(reflect.TypeFor[T]()) {
		return converted, false
	}
	return reflect.TypeAssert[T](reflect.ValueOf(v).Convert(reflect.TypeFor[T]()))
}
