package content

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// This file builds the tree of a protobuf message. protobuf_wire.go splits the bytes into records, each of which is one
// occurrence of a field. protobuf_known.go has Google's well-known types, and protobuf_write.go encodes an edit.

// protobufReader reads a message field by field. A bad field becomes an Unreadable value, whereas the protobuf library
// would give up the whole message.
type protobufReader struct {
	valueCounter
	document                  // the result; reading sets its flags, such as hasDamagedField
	types    *dynamicpb.Types // the schema's types, to look up extensions and the content of an Any
	files    []schema         // the user's other schemas, also for an Any
	err      error            // set once the tree is beyond a limit
}

// countWithinLimits counts one more value, and reports whether reading may go on.
func (r *protobufReader) countWithinLimits(depth int) bool {
	r.err = cmp.Or(r.err, r.countValue(depth))
	return r.err == nil
}

// damagedValue records that data contradicts the schema, and returns it as an Unreadable value.
func (r *protobufReader) damagedValue(data string) *Value {
	r.hasDamagedField = true
	r.hasUnreadable = true
	return unreadableValue(data)
}

func (r *protobufReader) message(d protoreflect.MessageDescriptor, data string, depth int) (v *Value) {
	switch {
	case d.IsPlaceholder(): // the type is from an import that is missing
		r.hasUnreadable = true
		v = unreadableValue(data)
	case d.FullName() == anyName:
		v = r.anyMessage(d, data, depth)
	case hasSpecialJSON(d):
		v = r.wellKnown(d, data, depth)
	default:
		v = r.fields(d, data, depth)
		v.Own = ownValue(d, v)
	}
	v.raw = data
	return v
}

// fields reads a message as an Object: first the fields of its schema, and then extensions and unknown fields.
func (r *protobufReader) fields(d protoreflect.MessageDescriptor, data string, depth int) *Value {
	records, ok := splitRecords(data)
	if !ok {
		return r.damagedValue(data)
	}
	byNumber := recordsByNumber(d, records)
	v := &Value{Kind: Object}
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		// An unset field is shown with its default, unless it is an unused member of a oneof.
		fieldRecords := byNumber[f.Number()]
		if len(fieldRecords) > 0 || realOneof(f) == nil {
			member := r.field(f, fieldRecords, depth+1)
			member.unset = len(fieldRecords) == 0
			member.field = f
			member.number = int32(f.Number())
			v.addMember(f.TextName(), member)
		}
		delete(byNumber, f.Number())
	}
	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		if extension, err := r.types.FindExtensionByNumber(d.FullName(), number); err == nil {
			f := extension.TypeDescriptor()
			v.addMember(f.TextName(), r.field(f, byNumber[number], depth+1))
			continue
		}
		r.hasUnknownField = true
		v.Children = append(v.Children, r.unnamedFields(byNumber[number], depth).Children...)
	}
	return v
}

// realOneof returns the oneof that f belongs to, or nil. It ignores the synthetic oneof that the compiler puts around
// each optional field of proto3. f may be nil.
func realOneof(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if f == nil || f.ContainingOneof() == nil || f.ContainingOneof().IsSynthetic() {
		return nil
	}
	return f.ContainingOneof()
}

// recordsByNumber groups records by their field. Of the fields of a oneof it keeps the last one, as a consumer does.
func recordsByNumber(d protoreflect.MessageDescriptor, records []*wireRecord) map[protowire.Number][]*wireRecord {
	byNumber := map[protowire.Number][]*wireRecord{}
	latestOfOneof := map[int]protowire.Number{} // the field's number, by the oneof's index
	for _, record := range records {
		oneof := realOneof(d.Fields().ByNumber(record.number))
		if oneof != nil && latestOfOneof[oneof.Index()] != record.number {
			delete(byNumber, latestOfOneof[oneof.Index()])
			latestOfOneof[oneof.Index()] = record.number
		}
		byNumber[record.number] = append(byNumber[record.number], record)
	}
	return byNumber
}

// field returns the value of f, given all its records.
func (r *protobufReader) field(f protoreflect.FieldDescriptor, records []*wireRecord, depth int) *Value {
	if !r.countWithinLimits(depth) {
		return nullValue()
	}
	if i := slices.IndexFunc(records, func(record *wireRecord) bool { return !record.fits(f) }); i >= 0 {
		return r.damagedValue(records[i].whole)
	}
	switch {
	case f.IsMap():
		return r.entries(f, records, depth)
	case f.IsList():
		return r.list(f, records, depth)
	case len(records) == 0:
		if f.Cardinality() == protoreflect.Required {
			r.hasDamagedField = true
		}
		return defaultValue(f)
	case f.Message() != nil && len(records) > 1: // protobuf merges the occurrences of a message field
		var merged strings.Builder
		for _, record := range records {
			merged.WriteString(record.payload)
		}
		return r.message(f.Message(), merged.String(), depth)
	}
	return r.single(f, records[len(records)-1], depth) // the last occurrence of a scalar wins
}

// fits reports whether the record has the wire type of f. A list of numbers may also be packed into one record of
// bytes.
func (r *wireRecord) fits(f protoreflect.FieldDescriptor) bool {
	isPacked := r.kind == protowire.BytesType && f.IsList() && isNumeric(f)
	return r.kind == wireType(f) || isPacked
}

// single reads the one value in a record.
func (r *protobufReader) single(f protoreflect.FieldDescriptor, record *wireRecord, depth int) *Value {
	if f.Message() != nil {
		return r.message(f.Message(), record.payload, depth)
	}
	v := record.scalar(f)
	if v.Kind == Unreadable {
		v = r.damagedValue(record.payload)
	}
	v.raw = record.payload
	return v
}

func (r *protobufReader) list(f protoreflect.FieldDescriptor, records []*wireRecord, depth int) *Value {
	v := &Value{Kind: List}
	for _, record := range records {
		if record.kind == wireType(f) && r.countWithinLimits(depth) {
			v.Children = append(v.Children, r.single(f, record, depth))
			continue
		}
		// The record is packed: its payload has several numbers in a row, without tags. An unpacked record gets here
		// only beyond a limit, where the loop reads nothing.
		for packed := []byte(record.payload); len(packed) > 0 && r.countWithinLimits(depth); {
			bits, size := consumeBits(wireType(f), packed)
			if size < 0 {
				return r.damagedValue(record.whole)
			}
			v.Children = append(v.Children, (&wireRecord{bits: bits}).scalar(f))
			packed = packed[size:]
		}
	}
	return v
}

// entries reads a map. Each record is a small message with a key and a value.
func (r *protobufReader) entries(f protoreflect.FieldDescriptor, records []*wireRecord, depth int) *Value {
	v := &Value{Kind: Object}
	for _, record := range records {
		parts, ok := splitRecords(record.payload)
		key := r.entryPart(f.MapKey(), parts, depth+1)
		if !ok || key.Kind == Unreadable || r.err != nil {
			return r.damagedValue(record.whole)
		}
		v.addMember(key.Text, r.entryPart(f.MapValue(), parts, depth+1))
	}
	v.keepLastMembers()
	return v
}

// entryPart reads the key or the value of a map's entry. A missing one is read from an empty record, so it is a zero
// value and not null.
func (r *protobufReader) entryPart(f protoreflect.FieldDescriptor, parts []*wireRecord, depth int) *Value {
	fieldRecords := slices.DeleteFunc(slices.Clone(parts), func(part *wireRecord) bool { return part.number != f.Number() })
	if len(fieldRecords) == 0 {
		fieldRecords = append(fieldRecords, &wireRecord{kind: wireType(f)})
	}
	return r.field(f, fieldRecords, depth)
}

// readRawProtobuf shows a body for which no schema fits, with numbers for names. Such a body cannot be edited.
func (b *Body) readRawProtobuf() {
	var r protobufReader
	records, ok := splitRecords(string(b.Text))
	if tree := r.unnamedFields(records, 0); ok && r.err == nil { // the body is valid protobuf, and within the limits
		// The caller already reports why no schema was used.
		_ = b.addDocument("protobuf without a schema", document{tree: tree})
	}
}

// unnamedFields returns fields by number, and guesses their types.
func (r *protobufReader) unnamedFields(records []*wireRecord, depth int) *Value {
	v := &Value{Kind: Object}
	for _, record := range records {
		if r.countWithinLimits(depth) {
			member := r.unnamedValue(record, depth+1)
			member.Unnamed = true
			v.addMember(strconv.Itoa(int(record.number)), member)
		}
	}
	v.groupRepeated()
	return v
}

// unnamedValue guesses the type of a record without a schema: a number, a text, a nested message, or else bytes.
func (r *protobufReader) unnamedValue(record *wireRecord, depth int) *Value {
	switch {
	case record.kind != protowire.BytesType && record.kind != protowire.StartGroupType:
		return uintValue(record.bits)
	case isPlainText([]byte(record.payload)):
		return stringValue(record.payload)
	}
	if nested, ok := splitRecords(record.payload); ok && depth < maxDepth {
		return r.unnamedFields(nested, depth)
	}
	return base64Value([]byte(record.payload))
}
