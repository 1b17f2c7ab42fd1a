package content

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"slices"

	// A registry leaves out these imports, since every serializer has them.
	_ "google.golang.org/genproto/googleapis/type/calendarperiod"
	_ "google.golang.org/genproto/googleapis/type/color"
	_ "google.golang.org/genproto/googleapis/type/date"
	_ "google.golang.org/genproto/googleapis/type/datetime"
	_ "google.golang.org/genproto/googleapis/type/dayofweek"
	_ "google.golang.org/genproto/googleapis/type/decimal"
	_ "google.golang.org/genproto/googleapis/type/expr"
	_ "google.golang.org/genproto/googleapis/type/fraction"
	_ "google.golang.org/genproto/googleapis/type/interval"
	_ "google.golang.org/genproto/googleapis/type/latlng"
	_ "google.golang.org/genproto/googleapis/type/localized_text"
	_ "google.golang.org/genproto/googleapis/type/money"
	_ "google.golang.org/genproto/googleapis/type/month"
	_ "google.golang.org/genproto/googleapis/type/phone_number"
	_ "google.golang.org/genproto/googleapis/type/postaladdress"
	_ "google.golang.org/genproto/googleapis/type/quaternion"
	_ "google.golang.org/genproto/googleapis/type/timeofday"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	_ "google.golang.org/protobuf/types/known/anypb"
	_ "google.golang.org/protobuf/types/known/durationpb"
	_ "google.golang.org/protobuf/types/known/emptypb"
	_ "google.golang.org/protobuf/types/known/fieldmaskpb"
	_ "google.golang.org/protobuf/types/known/structpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
	_ "google.golang.org/protobuf/types/known/wrapperspb"
)

// This file handles the protobuf messages that are not shown as a plain object of their fields. Google's well-known
// types, such as Timestamp, are shown as in protobuf's own JSON. An Any is shown with the fields of the message inside
// it. A few common types, such as Money, also count as a single value.

const (
	anyName = "google.protobuf.Any"

	// In JSON, an Any is an object with the URL of a type in the member anyTypeMember, followed by the fields of the
	// message inside. If that message has a JSON form of its own, or is unreadable, it is in the member anyValueMember
	// instead.
	anyTypeMember  = "@type"
	anyValueMember = "value"

	// The numbers of an Any's two fields.
	anyURLNumber     = 1
	anyContentNumber = 2
)

// hasSpecialJSON reports whether d is a well-known type with a special form in protobuf's JSON, such as a string for a
// Timestamp.
func hasSpecialJSON(d protoreflect.MessageDescriptor) bool {
	return d.FullName().Parent() == "google.protobuf" && slices.Contains([]protoreflect.Name{
		"Any", "Timestamp", "Duration", "FieldMask", "Struct", "Value", "ListValue", "BoolValue", "StringValue", "BytesValue",
		"Int32Value", "Int64Value", "UInt32Value", "UInt64Value", "FloatValue", "DoubleValue",
	}, d.Name())
}

func newWellKnown(d protoreflect.MessageDescriptor) proto.Message {
	known, _ := protoregistry.GlobalTypes.FindMessageByName(d.FullName()) // this file imports them all
	return known.New().Interface()
}

// wellKnown reads a type with a JSON form of its own. It has the protobuf library write that JSON, and parses it.
func (r *protobufReader) wellKnown(d protoreflect.MessageDescriptor, data string, depth int) *Value {
	m := newWellKnown(d)
	levelsLeft := maxDepth - depth + 1
	err := proto.UnmarshalOptions{RecursionLimit: levelsLeft}.Unmarshal([]byte(data), m)
	if err != nil || len(m.ProtoReflect().GetUnknown()) > 0 {
		return r.damagedValue(data)
	}
	text, err := protojson.Marshal(m)
	if err != nil { // such as a time in the year 50000
		r.hasUnreadable = true
		return unreadableValue(data)
	}
	// The parser continues this reader's count of values.
	parser := jsonReader{r.valueCounter, string(text)}
	v, err := parser.value()
	r.valueCounter = parser.valueCounter
	if err != nil {
		r.err = err
		return nullValue()
	}
	if d.Name() == "Int64Value" || d.Name() == "UInt64Value" {
		v.Kind = Number // protobuf's JSON has put the number in quotes
	}
	return v
}

func writeWellKnown(d protoreflect.MessageDescriptor, v *Value) ([]byte, error) {
	m := newWellKnown(d)
	if protojson.Unmarshal(v.JSON(), m) != nil {
		return nil, fmt.Errorf("it must be a %s, as protobuf writes it in JSON", d.FullName())
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

// anyMessage reads an Any, which holds the URL of a type and the bytes of a message of that type.
func (r *protobufReader) anyMessage(d protoreflect.MessageDescriptor, data string, depth int) *Value {
	outer := r.fields(d, data, depth)
	url, contentBytes := outer.Member("type_url"), outer.Member("value")
	v := &Value{Kind: Object}
	switch {
	case data == "": // an empty Any
		return v
	case url == nil, contentBytes == nil, url.Kind != String, contentBytes.Kind != String:
		return r.damagedValue(data)
	}
	v.addMember(anyTypeMember, url)
	inner := findMessage(r.types, r.files, url.Text)
	if inner == nil {
		r.hasUnreadable = true
		return v.addUnreadableContent(contentBytes.raw)
	}
	switch content := r.message(inner, contentBytes.raw, depth+1); {
	case content.Kind == Unreadable:
		return v.addUnreadableContent(contentBytes.raw)
	case hasSpecialJSON(inner):
		v.addMember(anyValueMember, content)
	default:
		v.Children = append(v.Children, content.Children...)
	}
	return v
}

// addUnreadableContent adds a message that cannot be decoded to the Any v, and returns v. That message counts as
// Unnamed, because it may have fields of any name.
func (v *Value) addUnreadableContent(data string) *Value {
	content := unreadableValue(data)
	content.Unnamed = true
	v.addMember(anyValueMember, content)
	return v
}

// anyMessage encodes an edited Any. was is the value before the edit, or nil.
func (w protobufWriter) anyMessage(was, now *Value) ([]byte, error) {
	if len(now.Children) == 0 { // {} is an empty Any, which has no bytes
		return nil, now.mustBe(Object)
	}
	url := now.memberText(anyTypeMember)
	if was.memberText(anyTypeMember) != url {
		was = nil // the original bytes belong to another type
	}
	var contentBytes []byte
	var err error
	switch d := findMessage(w.types, w.files, url); {
	case d == nil:
		return nil, errUnreadableEdit
	case !hasSpecialJSON(d):
		contentBytes, err = w.message(d, anyContent(was), anyContent(now))
	case now.Member(anyValueMember) == nil || len(now.Children) != 2: // the type's URL and the value
		return nil, errors.New("it must have the members @type and value")
	default:
		contentBytes, err = w.message(d, nil, now.Member(anyValueMember))
	}
	out := appendRecord(nil, anyURLNumber, protowire.BytesType, []byte(url))
	return appendRecord(out, anyContentNumber, protowire.BytesType, contentBytes), err
}

// anyContent returns the message within an Any: its members without the type's URL, and its original bytes if it has
// any.
func anyContent(v *Value) *Value {
	if v == nil {
		return nil
	}
	members := slices.DeleteFunc(slices.Clone(v.Children), func(member *Value) bool { return member.Name == anyTypeMember })
	content := &Value{Kind: Object, Children: members}
	records, _ := splitRecords(v.raw) // it was read before
	for _, record := range records {
		if record.number == anyContentNumber {
			content.raw = record.payload
		}
	}
	return content
}

// ownValue returns the [Value.Own] of v, a message of the type d: the amount, date or time that it represents. It
// returns nil for other types.
func ownValue(d protoreflect.MessageDescriptor, v *Value) *Value {
	if v.Kind != Object || slices.ContainsFunc(v.Children, func(member *Value) bool { return member.Kind == Unreadable }) {
		return nil
	}
	switch d.FullName() {
	case "google.type.Money":
		if units := ParseNumber(v.memberText("units")); units != nil {
			units.Add(units, big.NewRat(int64(v.memberInt("nanos")), 1e9)) // nanos are billionths of a unit
			return &Value{Kind: Number, Text: trimFraction(units.FloatString(9))}
		}
	case "google.type.Decimal":
		if text := v.memberText("value"); ParseNumber(text) != nil {
			return &Value{Kind: Number, Text: text}
		}
	case "confluent.type.Decimal":
		// The scale comes from the body and not from the schema, so a few bytes could ask for a very long text.
		const maxScale = 100
		data, _ := base64.StdEncoding.DecodeString(v.memberText("value")) // base64Value has encoded it
		if scale := v.memberInt("scale"); scale <= maxScale {
			return decimalValue(string(data), scale)
		}
	case "google.type.Date":
		return stringValue(fmt.Sprintf("%04d-%02d-%02d", v.memberInt("year"), v.memberInt("month"), v.memberInt("day")))
	case "google.type.TimeOfDay":
		clock := fmt.Sprintf("%02d:%02d:%02d.%09d",
			v.memberInt("hours"), v.memberInt("minutes"), v.memberInt("seconds"), v.memberInt("nanos"))
		return stringValue(trimFraction(clock))
	}
	return nil
}
