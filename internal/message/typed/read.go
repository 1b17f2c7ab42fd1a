package typed

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// Marshal writes headers as a JSON object with a [Value] for each, as in {"retries": {"type": "int32", "value": 7}}. It
// does not fail: a value of an unknown type is written as text.
func Marshal(headers map[string]any) []byte {
	b, err := json.Marshal(Table(headers))
	if err != nil {
		panic(err) // JSON can encode every Value
	}
	return b
}

// Unmarshal reads what [Marshal] wrote. Null and empty input mean no headers. A value of a type that only
// a broker's client library has comes back as its text.
func Unmarshal(text []byte) (map[string]any, error) {
	headers := map[string]any{}
	if len(bytes.TrimSpace(text)) == 0 {
		return headers, nil
	}
	var table map[string]rawValue
	if err := json.Unmarshal(text, &table); err != nil {
		return nil, fmt.Errorf("headers are not a JSON object of typed values: %w", err)
	}
	return headers, decodeTable(headers, table) // decodeTable fills headers
}

// ParseLike parses text as the new value of a header, with the same type as its old value. It returns a string if old
// is nil, or of a type that it does not know.
func ParseLike(old any, text string) (any, error) {
	switch Plain(old).(type) { // Plain converts a client library's own tables, lists and decimals
	case bool:
		return strconv.ParseBool(text)
	case []byte:
		return []byte(text), nil
	case time.Time:
		return time.Parse(time.RFC3339, text)
	case json.Number:
		_, err := json.Number(text).Float64() // only to check that it is a number
		return json.Number(text), err
	case Decimal:
		return parseDecimal(text)
	case []any, map[string]any:
		return nil, errors.New("a list or a table cannot be set")
	}
	t, isNumber := numberTypes[fmt.Sprintf("%T", old)]
	if !isNumber {
		return text, nil
	}
	v, err := parseNumber(t, []byte(text))
	if err != nil {
		return nil, fmt.Errorf("%q is no %v", text, t)
	}
	return v, nil
}

// rawValue is a [Value] whose content is still undecoded JSON.
type rawValue struct {
	Type  string          `json:"type"`
	Value json.RawMessage `json:"value"`
}

// decodeTable adds the decoded values of table to the map to.
func decodeTable(to map[string]any, table map[string]rawValue) error {
	for name, v := range table {
		value, err := v.value()
		if err != nil {
			return fmt.Errorf("header %q: %w", name, err)
		}
		to[name] = value
	}
	return nil
}

// numberTypes are Go's integer and float types, by their names, such as "int32". Those are also their names in a
// [Value].
var numberTypes = typesByName(int(0), int8(0), int16(0), int32(0), int64(0), uint(0), uint8(0), uint16(0), uint32(0), uint64(0), float32(0), float64(0))

func typesByName(values ...any) map[string]reflect.Type {
	types := map[string]reflect.Type{}
	for _, v := range values {
		t := reflect.TypeOf(v)
		types[t.String()] = t
	}
	return types
}

// value reverses [Of], which has wrapped a header's value. A value of an unknown type stays a string.
func (v rawValue) value() (any, error) {
	switch v.Type {
	case "null":
		return nil, nil
	case "bool":
		var b bool
		err := json.Unmarshal(v.Value, &b)
		return b, err
	case "list":
		return v.list()
	case "table":
		var table map[string]rawValue
		if err := json.Unmarshal(v.Value, &table); err != nil {
			return nil, err
		}
		out := make(map[string]any, len(table))
		return out, decodeTable(out, table)
	}
	if t, ok := numberTypes[v.Type]; ok {
		return parseNumber(t, v.Value)
	}
	// All other types are written as a JSON string.
	var text string
	if err := json.Unmarshal(v.Value, &text); err != nil {
		return nil, err
	}
	switch v.Type {
	case "bytes":
		return base64.StdEncoding.DecodeString(text)
	case "string+base64": // a string that is not UTF-8, which JSON cannot hold
		b, err := base64.StdEncoding.DecodeString(text)
		return string(b), err
	case "json.Number": // an SQS attribute of type Number
		return json.Number(text), nil
	case "decimal":
		return parseDecimal(text)
	case "time":
		if unix, isUnix := strings.CutPrefix(text, "@"); isUnix { // Unix seconds, for a year that RFC 3339 cannot hold
			seconds, err := strconv.ParseInt(unix, 10, 64)
			return time.Unix(seconds, 0).UTC(), err
		}
		return time.Parse(time.RFC3339Nano, text)
	}
	return text, nil
}

func (v rawValue) list() (any, error) {
	var items []rawValue
	if err := json.Unmarshal(v.Value, &items); err != nil {
		return nil, err
	}
	out := make([]any, len(items))
	for i, item := range items {
		var err error
		if out[i], err = item.value(); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// parseNumber reads a JSON number as type t. A float may also be a JSON string, because JSON has no number for NaN and
// the infinities.
func parseNumber(t reflect.Type, text []byte) (any, error) {
	to := reflect.New(t).Elem()
	var s string
	if to.CanFloat() && json.Unmarshal(text, &s) == nil {
		f, err := strconv.ParseFloat(s, 64)
		to.SetFloat(f)
		return to.Interface(), err
	}
	err := json.Unmarshal(text, to.Addr().Interface())
	return to.Interface(), err
}
