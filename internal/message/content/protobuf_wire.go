package content

import (
	"cmp"
	"encoding/base64"
	"errors"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A protobuf message is a series of records. Each begins with a tag, which has the field's number and a wire type: a
// varint, 32 or 64 fixed bits, bytes with a length, or a group that runs to an end tag. The schema says what the bits
// mean. This file splits a message into records, and converts single values in both directions.

// wireRecord is one occurrence of a field in a message.
type wireRecord struct {
	number  protowire.Number
	kind    protowire.Type
	whole   string // all its bytes, including the tag
	payload string // the content, if kind is bytes or a group
	bits    uint64 // the content, if kind is a varint or fixed bits
}

// splitRecords returns the records of a message in their order. ok is false if message is not valid protobuf.
func splitRecords(message string) (records []*wireRecord, ok bool) {
	for data := []byte(message); len(data) > 0; {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			return nil, false
		}
		// ConsumeField has validated the record, so reading its parts below cannot fail.
		_, _, tagSize := protowire.ConsumeTag(data)
		// The record's strings are slices of message, so that they need no copies.
		start := len(message) - len(data)
		r := &wireRecord{number: number, kind: kind, whole: message[start : start+size]}
		switch kind {
		case protowire.BytesType:
			inner, _ := protowire.ConsumeBytes(data[tagSize:])
			r.payload = r.whole[size-len(inner):]
		case protowire.StartGroupType:
			inner, _ := protowire.ConsumeGroup(number, data[tagSize:])
			r.payload = r.whole[tagSize:][:len(inner)]
		default:
			r.bits, _ = consumeBits(kind, data[tagSize:])
		}
		records = append(records, r)
		data = data[size:]
	}
	return records, true
}

// consumeBits reads a number of this wire type from the front of data. size is negative if data is broken.
func consumeBits(kind protowire.Type, data []byte) (bits uint64, size int) {
	switch kind {
	case protowire.Fixed32Type:
		n, size := protowire.ConsumeFixed32(data)
		return uint64(n), size
	case protowire.Fixed64Type:
		return protowire.ConsumeFixed64(data)
	}
	return protowire.ConsumeVarint(data)
}

func appendBits(out []byte, kind protowire.Type, bits uint64) []byte {
	switch kind {
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(out, uint32(bits))
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(out, bits)
	}
	return protowire.AppendVarint(out, bits)
}

// appendRecord appends the tag and the encoded value, with a length if kind is bytes, or an end tag if it is a group.
func appendRecord(out []byte, number protowire.Number, kind protowire.Type, value []byte) []byte {
	out = protowire.AppendTag(out, number, kind)
	switch kind {
	case protowire.BytesType:
		return protowire.AppendBytes(out, value)
	case protowire.StartGroupType:
		return protowire.AppendGroup(out, number, value)
	}
	return append(out, value...)
}

func wireType(f protoreflect.FieldDescriptor) protowire.Type {
	switch f.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	}
	return protowire.VarintType
}

// isNumeric reports whether f is stored as a number, which includes bools and enums.
func isNumeric(f protoreflect.FieldDescriptor) bool {
	return wireType(f) != protowire.BytesType && wireType(f) != protowire.StartGroupType
}

// scalar returns the record's value as the type of f, which must not be a message.
func (r *wireRecord) scalar(f protoreflect.FieldDescriptor) *Value {
	switch f.Kind() {
	case protoreflect.StringKind:
		if !utf8.ValidString(r.payload) {
			return unreadableValue(r.payload)
		}
		return stringValue(r.payload)
	case protoreflect.BytesKind:
		return base64Value([]byte(r.payload))
	case protoreflect.BoolKind:
		return boolValue(r.bits != 0)
	case protoreflect.EnumKind:
		return enumValue(f, protoreflect.EnumNumber(r.bits))
	case protoreflect.FloatKind:
		return floatValue(float64(math.Float32frombits(uint32(r.bits))), 32)
	case protoreflect.DoubleKind:
		return floatValue(math.Float64frombits(r.bits), 64)
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		return intValue(int64(int32(r.bits)))
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return intValue(int64(r.bits))
	case protoreflect.Sint32Kind:
		return intValue(protowire.DecodeZigZag(r.bits & math.MaxUint32))
	case protoreflect.Sint64Kind:
		return intValue(protowire.DecodeZigZag(r.bits))
	case protoreflect.Uint32Kind:
		return uintValue(r.bits & math.MaxUint32)
	}
	return uintValue(r.bits)
}

// base64Value shows bytes in Base64, as protobuf's JSON does. If they are text, that is their [Value.Encoded].
func base64Value(data []byte) *Value {
	v := stringValue(base64.StdEncoding.EncodeToString(data))
	if isPlainText(data) {
		v.Encoded = string(data)
	}
	return v
}

func enumValue(f protoreflect.FieldDescriptor, n protoreflect.EnumNumber) *Value {
	if known := f.Enum().Values().ByNumber(n); known != nil {
		return &Value{Kind: String, Text: string(known.Name()), Encoded: strconv.Itoa(int(n))}
	}
	return intValue(int64(n))
}

// defaultValue returns what a consumer reads from a field that is not set. That is null if the consumer can tell an
// unset field from its zero value, and the schema gives no default.
func defaultValue(f protoreflect.FieldDescriptor) *Value {
	if f.HasPresence() && !f.HasDefault() {
		return nullValue()
	}
	switch v := f.Default().Interface().(type) {
	case bool:
		return boolValue(v)
	case string:
		return stringValue(v)
	case []byte:
		return base64Value(v)
	case protoreflect.EnumNumber:
		return enumValue(f, v)
	case float32:
		return floatValue(float64(v), 32)
	case float64:
		return floatValue(v, 64)
	}
	return &Value{Kind: Number, Text: f.Default().String()}
}

// toStandardBase64 converts the URL-safe alphabet and drops the padding, since protobuf's JSON allows all these forms.
var toStandardBase64 = strings.NewReplacer("-", "+", "_", "/", "=", "")

// encodeScalar encodes an edited value of f, without a tag or a length. It accepts what protobuf's own JSON allows,
// such as a number in quotes.
func encodeScalar(f protoreflect.FieldDescriptor, v *Value) ([]byte, error) {
	switch f.Kind() {
	case protoreflect.StringKind:
		return []byte(v.Text), v.mustBe(String)
	case protoreflect.BytesKind:
		data, err := base64.RawStdEncoding.DecodeString(toStandardBase64.Replace(v.Text))
		return data, cmp.Or(v.mustBe(String), err)
	}
	bits, err := bitsOf(f, v)
	return appendBits(nil, wireType(f), bits), err
}

// bitsOf returns the bits that store v in the numeric field f.
func bitsOf(f protoreflect.FieldDescriptor, v *Value) (uint64, error) {
	integerBits := 32
	if strings.HasSuffix(f.Kind().String(), "64") {
		integerBits = 64
	}
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protowire.EncodeBool(v.Text == "true"), v.mustBe(Bool)
	case protoreflect.FloatKind:
		n, err := v.asFloat(32)
		return uint64(math.Float32bits(float32(n))), err
	case protoreflect.DoubleKind:
		n, err := v.asFloat(64)
		return math.Float64bits(n), err
	case protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.Fixed32Kind, protoreflect.Fixed64Kind:
		return v.asUint(integerBits)
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		n, err := v.asInt(integerBits)
		return protowire.EncodeZigZag(n), err
	case protoreflect.EnumKind:
		if known := f.Enum().Values().ByName(protoreflect.Name(v.Text)); known != nil {
			return uint64(known.Number()), nil
		}
		if v.Kind != Number {
			return 0, errors.New("it must be a value of " + string(f.Enum().FullName()))
		}
	}
	// The other signed integers, and an enum that is given by its number.
	n, err := v.asInt(integerBits)
	return uint64(n), err
}
