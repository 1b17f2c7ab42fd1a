package envelope

import (
	"encoding/binary"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// This file encodes the parts of an envelope. Most integers, and all lengths, are varints. A text is its length and its
// bytes, and a table or a list is its count and its entries. A header's value begins with a tag that gives its Go type.

// A value's tag is one of these letters, or the index of its type in fixedSizeTypes. Both are stored: never change them.
const (
	tagNull  = 'n'
	tagText  = 's'
	tagBytes = 'b'
	tagInt64 = 'l'
	tagInt   = 'i'
	tagUint  = 'u'
	tagTime  = 't'
	tagList  = 'L'
	tagTable = 'T'
)

// fixedSizeTypes has a zero value of each type that is written with encoding/binary.
var fixedSizeTypes = []any{false, int8(0), int16(0), int32(0), uint8(0), uint16(0), uint32(0), uint64(0), float32(0), float64(0), typed.Decimal{}}

func appendText[T string | []byte](b []byte, text T) []byte {
	return append(binary.AppendVarint(b, int64(len(text))), text...)
}

func appendTime(b []byte, t time.Time) []byte {
	return binary.AppendVarint(binary.AppendVarint(b, t.Unix()), int64(t.Nanosecond()))
}

func appendTable(b []byte, table map[string]any) []byte {
	names := slices.AppendSeq(make([]string, 0, len(table)), maps.Keys(table))
	slices.Sort(names) // so that equal tables give equal bytes
	b = binary.AppendVarint(b, int64(len(names)))
	for _, name := range names {
		b = appendValue(appendText(b, name), table[name])
	}
	return b
}

func appendValue(b []byte, value any) []byte {
	switch v := typed.Plain(value).(type) { // Plain converts a driver's own types, such as amqp.Table
	case nil:
		return append(b, tagNull)
	case string:
		return appendText(append(b, tagText), v)
	case []byte:
		return appendText(append(b, tagBytes), v)
	case int64:
		return binary.AppendVarint(append(b, tagInt64), v)
	case int:
		return binary.AppendVarint(append(b, tagInt), int64(v))
	case uint:
		return binary.AppendVarint(append(b, tagUint), int64(v))
	case time.Time:
		return appendTime(append(b, tagTime), v)
	case map[string]any:
		return appendTable(append(b, tagTable), v)
	case []any:
		b = binary.AppendVarint(append(b, tagList), int64(len(v)))
		for _, item := range v {
			b = appendValue(b, item)
		}
		return b
	default:
		tag := slices.IndexFunc(fixedSizeTypes, func(zero any) bool { return reflect.TypeOf(zero) == reflect.TypeOf(v) })
		if tag < 0 { // any other type is stored as its text, such as the json.Number of an SQS attribute
			return appendValue(b, fmt.Sprint(v))
		}
		b, _ = binary.Append(append(b, byte(tag)), binary.BigEndian, v) // this cannot fail for a type of fixed size
		return b
	}
}

// reader decodes an envelope. On invalid input it sets damaged, and from then on its results mean nothing. So the
// caller checks damaged once, at the end.
type reader struct {
	rest    string
	damaged bool
}

func (r *reader) take(n int) (text string) {
	if n > len(r.rest) {
		r.fail()
		return ""
	}
	text = r.rest[:n]
	r.rest = r.rest[n:]
	return text
}

func (r *reader) fail() {
	r.rest = ""
	r.damaged = true
}

func (r *reader) byte() byte {
	if b := r.take(1); b != "" {
		return b[0]
	}
	return tagNull // the envelope has ended early; as a tag, this makes value read no further
}

func (r *reader) varint() int64 {
	n, size := binary.Varint([]byte(r.rest[:min(len(r.rest), binary.MaxVarintLen64)]))
	if size <= 0 {
		r.fail()
		return 0
	}
	r.take(size)
	return n
}

// length reads a count of bytes or items. Each takes at least one byte, so a count beyond the rest of the envelope is
// damage.
func (r *reader) length() int {
	n := r.varint()
	if n < 0 || n > int64(len(r.rest)) {
		r.fail()
		return 0
	}
	return int(n)
}

func (r *reader) text() string { return r.take(r.length()) }

func (r *reader) time() time.Time {
	seconds := r.varint()
	nanos := r.varint()
	return time.Unix(seconds, nanos).UTC()
}

func (r *reader) table() map[string]any {
	n := r.length()
	table := make(map[string]any, min(n, 32)) // n may be damaged, so it must not size a large allocation
	for ; n > 0 && !r.damaged; n-- {
		name := r.text()
		table[name] = r.value()
	}
	return table
}

func (r *reader) value() any {
	switch tag := r.byte(); tag {
	case tagNull:
		return nil
	case tagText:
		return r.text()
	case tagBytes:
		return []byte(r.text())
	case tagInt64:
		return r.varint()
	case tagInt:
		return int(r.varint())
	case tagUint:
		return uint(r.varint())
	case tagTime:
		return r.time()
	case tagTable:
		return r.table()
	case tagList:
		list := []any{}
		for n := r.length(); n > 0 && !r.damaged; n-- {
			list = append(list, r.value())
		}
		return list
	default:
		return r.fixed(int(tag))
	}
}

// fixed reads a value of one of the fixedSizeTypes.
func (r *reader) fixed(tag int) any {
	if tag >= len(fixedSizeTypes) {
		r.fail()
		return nil
	}
	v := reflect.New(reflect.TypeOf(fixedSizeTypes[tag]))
	data := r.take(binary.Size(fixedSizeTypes[tag]))
	_, _ = binary.Decode([]byte(data), binary.BigEndian, v.Interface()) // if data is too short, take has set damaged
	return v.Elem().Interface()
}
