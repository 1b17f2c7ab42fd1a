package dlqformat

import (
	"encoding/binary"
	"math"
	"reflect"
	"strconv"
	"time"
)

// table holds headers, or the members of a JSON object. Its methods return zero for a value that is missing or
// unreadable.
type table map[string]any

func (t table) has(name string) bool {
	_, there := t[name]
	return there
}

func (t table) text(name string) string { return textOf(t[name]) }

// textOf returns a string, bytes or a number as text, since clients disagree on a header's type. For anything else it
// returns "".
func textOf(value any) string {
	if b, ok := value.([]byte); ok {
		return string(b)
	}
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.String:
		return v.String()
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10)
	case v.CanFloat():
		return strconv.FormatFloat(v.Float(), 'f', -1, 64)
	}
	return ""
}

func (t table) count(name string) int { return parseCount(t.text(name)) }

// maxCount caps a count from a header, so that the sum of a few counts still fits into 32 bits.
const maxCount = math.MaxInt32 / 4

func parseCount(text string) int {
	n, _ := strconv.Atoi(text)
	return min(max(n, 0), maxCount)
}

func (t table) time(name string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, t.text(name))
	return at
}

func (t table) table(name string) table { return tableOf(t[name]) }

// tableOf converts a nested table of any driver's type, without copying it. It returns nil for another value.
func tableOf(value any) table {
	v, tableType := reflect.ValueOf(value), reflect.TypeFor[table]()
	if !v.IsValid() || !v.CanConvert(tableType) {
		return nil
	}
	nested, _ := v.Convert(tableType).Interface().(table)
	return nested
}

// replaceTable replaces the nested table under name. The new value gets the type of the old one, which may be a
// driver's own, such as amqp091.Table.
func (t table) replaceTable(name string, nested table) {
	t[name] = reflect.ValueOf(nested).Convert(reflect.TypeOf(t[name])).Interface()
}

// first and last read a Kafka header that may be repeated. Its value is then a list.
func (t table) first(name string) string { return t.occurrence(name, 0) }

func (t table) last(name string) string { return t.occurrence(name, math.MaxInt) }

// occurrence returns value i of a repeated header, or the last if there are fewer.
func (t table) occurrence(name string, i int) string {
	if list, _ := t[name].([]any); len(list) > 0 {
		return textOf(list[min(i, len(list)-1)])
	}
	return t.text(name)
}

// firstNonEmpty returns the first of these headers that is not empty. Of a repeated header, it takes the last value.
func (t table) firstNonEmpty(names []string) string {
	for _, name := range names {
		if text := t.last(name); text != "" {
			return text
		}
	}
	return ""
}

// bigEndian reads a binary number of up to 8 bytes, or returns -1.
func bigEndian(text string) int64 {
	var padded [8]byte
	if text == "" || len(text) > len(padded) {
		return -1
	}
	copy(padded[len(padded)-len(text):], text)
	return max(int64(binary.BigEndian.Uint64(padded[:])), -1) // a negative number counts as unreadable
}
