package wire

// AMQP sends headers and arguments as a "table" of named values, called fields. This file measures tables, and converts
// Go values to those that the AMQP client (amqp091-go) can send.

import (
	"fmt"
	"math"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// MaxShortString is the most bytes of AMQP's short strings: names, keys and all
// properties but the headers.
const MaxShortString = 255

// TableSize is how many bytes a table takes on the wire.
func TableSize(table map[string]any) int {
	size := 4 // the table's own length
	for name, v := range table {
		size += EntrySize(name, v)
	}
	return size
}

// EntrySize is how many bytes a table entry takes on the wire: one for the length of its name, the name, and the value.
func EntrySize(name string, v any) int { return 1 + len(name) + FieldSize(v) }

// FieldSize is how many bytes a value takes on the wire, with its type tag. It knows the types that the client can
// send. Convert others with [ToTable] first, or they count as just a tag.
func FieldSize(v any) int {
	const tag, length = 1, 4
	switch v := v.(type) {
	case nil:
		return tag
	case bool, byte, int8:
		return tag + 1
	case int16, uint16:
		return tag + 2
	case int, int32, uint32, float32: // the client sends an int as 32 bits
		return tag + 4
	case int64, float64, time.Time:
		return tag + 8
	case amqp.Decimal:
		return tag + 5 // one byte of scale, and four of value
	case string:
		return tag + length + len(v)
	case []byte:
		return tag + length + len(v)
	case amqp.Table:
		return tag + TableSize(v)
	case []any:
		size := tag + length
		for _, e := range v {
			size += FieldSize(e)
		}
		return size
	}
	return tag
}

// ToTable makes an AMQP table of headers that a caller wrote. The client refuses some of Go's own types and cuts an int
// to 32 bits; ToTable converts them without loss. A value with no AMQP form is an error.
func ToTable(headers map[string]any) (amqp.Table, error) {
	table := make(amqp.Table, len(headers)+1) // room for one more: a publish later adds its sequence number
	for name, v := range headers {
		if len(name) > MaxShortString {
			return nil, fmt.Errorf("the header name %.40q… has more than %d bytes", name, MaxShortString)
		}
		field, err := toField(v)
		if err != nil {
			return nil, fmt.Errorf("header %q: %w", name, err)
		}
		table[name] = field
	}
	return table, nil
}

// toField returns v as a type that the client sends without loss. (It sends a time in whole seconds, though.)
func toField(v any) (any, error) {
	switch v := v.(type) {
	case nil, bool, byte, int8, int16, int32, int64, uint16, uint32, float32, float64,
		string, []byte, amqp.Decimal, time.Time:
		return v, nil
	case typed.Decimal: // Holdfast's own type with the same fields, as in a message that was read from an export
		return amqp.Decimal(v), nil
	case int:
		return int64(v), nil
	case uint:
		return unsigned(uint64(v))
	case uint64:
		return unsigned(v)
	case amqp.Table:
		return ToTable(v)
	case map[string]any:
		return ToTable(v)
	case []string:
		return toArray(v)
	case []any:
		return toArray(v)
	}
	return nil, fmt.Errorf("a value of type %T cannot be sent over AMQP", v)
}

// unsigned converts v to an int64, because RabbitMQ has no unsigned type of 64 bits.
func unsigned(v uint64) (any, error) {
	if v > math.MaxInt64 {
		return nil, fmt.Errorf("%d does not fit AMQP's 64 signed bits", v)
	}
	return int64(v), nil
}

func toArray[T any](values []T) (any, error) {
	array := make([]any, len(values))
	for i, v := range values {
		field, err := toField(v)
		if err != nil {
			return nil, err
		}
		array[i] = field
	}
	return array, nil
}
