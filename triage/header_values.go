package triage

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// Value is the value of a header with its type, so that an export can be turned back
// into exactly the same message: {"type": "int32", "value": 7}.
//
// The types are null, bool, string, string+base64 (text that is not UTF-8), bytes
// (base64), the integers and floats by their Go names, time (RFC 3339, or @ and the
// Unix time if the year has more than four digits), list and table (of Values), and
// decimal (as text). Anything else has the name of its Go type, and its text.
type Value = typed.Value

// textOf formats a header value for people.
func textOf(v any) string {
	switch v := typed.Plain(v).(type) {
	case nil:
		return ""
	case string:
		return v
	case []byte:
		if utf8.Valid(v) {
			return string(v)
		}
		return base64.StdEncoding.EncodeToString(v)
	case time.Time:
		return v.UTC().Format(time.RFC3339)
	case []any, map[string]any:
		b, err := json.Marshal(readableValue(v))
		if err != nil {
			return fmt.Sprint(v)
		}
		return string(b)
	default:
		return fmt.Sprint(v)
	}
}

// readableValue prepares a nested value for JSON that people read.
func readableValue(v any) any {
	switch v := typed.Plain(v).(type) {
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = readableValue(v[i])
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for name, value := range v {
			out[name] = readableValue(value)
		}
		return out
	case []byte, time.Time:
		return textOf(v)
	default:
		return v
	}
}

// Text returns the value of a header as people read it. It may contain any character
// that the message's producer has put there, so escape it before you print it to a
// terminal.
func Text(v any) string { return textOf(v) }

// integerOf returns the value of a header as an integer, whatever its width, and false if it is not one.
func integerOf(v any) (int64, bool) {
	r := reflect.ValueOf(v)
	switch {
	case !r.IsValid():
		return 0, false
	case r.CanInt():
		return r.Int(), true
	case r.Kind() == reflect.String: // some brokers have only string headers
		n, err := strconv.ParseInt(r.String(), 10, 64)
		if err != nil {
			return 0, false
		}
		return n, true
	case r.CanUint() && r.Uint() < 1<<63: // it fits into an int64
		return int64(r.Uint()), true
	default:
		return 0, false
	}
}

// jsonSafeTime returns t in UTC, or the zero time if JSON cannot represent it. A producer that sends milliseconds in
// place of seconds yields a year around 50000, and RFC 3339 ends at 9999.
func jsonSafeTime(t time.Time) time.Time {
	t = t.UTC()
	if year := t.Year(); year < 1 || year > 9999 {
		return time.Time{}
	}
	return t
}
