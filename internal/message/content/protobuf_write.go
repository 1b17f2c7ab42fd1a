package content

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protobufWriter encodes an edited tree as protobuf. It replaces the records (see [wireRecord]) of the fields that have
// changed, and copies all others, so unknown fields survive an edit. In its methods, now is the value to write, and was
// is that value before the edit, or nil.
type protobufWriter struct {
	types *dynamicpb.Types
	files []schema // as in [protobufReader]
}

// replacements has the new records of each field that an edit changes. A nil entry removes the field, and a field
// without an entry keeps its records.
type replacements map[protowire.Number][]byte

// applyTo returns message with the replacements. A field's new records take the position of its first old one, and new
// fields go to the end. It sets an entry to nil once it has written it, which also drops that field's other old
// records.
func (changed replacements) applyTo(message string) (out []byte) {
	records, _ := splitRecords(message) // a damaged message is replaced entirely
	for _, record := range records {
		if replacement, ok := changed[record.number]; ok {
			out = append(out, replacement...)
			changed[record.number] = nil
		} else {
			out = append(out, record.whole...)
		}
	}
	for _, number := range slices.Sorted(maps.Keys(changed)) {
		out = append(out, changed[number]...)
	}
	return out
}

func (w protobufWriter) message(d protoreflect.MessageDescriptor, was, now *Value) ([]byte, error) {
	switch {
	case unchanged(was, now):
		return []byte(was.raw), nil
	case d.IsPlaceholder(): // the type is from an import that is missing
		return nil, errUnreadableEdit
	case d.FullName() == anyName:
		return w.anyMessage(was, now)
	case hasSpecialJSON(d):
		return writeWellKnown(d, now)
	}
	if err := cmp.Or(now.mustBe(Object), w.checkMembers(d, now)); err != nil {
		return nil, err
	}
	// Mark every known field and extension for removal. Those that the edit still has are restored or replaced below.
	// A field that the schema lacks stays, even if the edit leaves it out.
	changed := replacements{}
	for i := range d.Fields().Len() {
		changed[d.Fields().Get(i).Number()] = nil
	}
	former := was.membersByName()
	for name := range former { // adds the extensions, which d.Fields lacks
		if f := w.fieldNamed(d, name); f != nil {
			changed[f.Number()] = nil
		}
	}
	for _, member := range now.Children {
		if err := w.applyMember(changed, w.fieldNamed(d, member.Name), former, member); err != nil {
			return nil, inField(member.Name, err)
		}
	}
	if was == nil {
		return changed.applyTo(""), nil
	}
	return changed.applyTo(was.raw), nil
}

// fieldNamed returns the field or the extension of d that a member's name means, or nil. An extension's name is in
// brackets.
func (w protobufWriter) fieldNamed(d protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if f := cmp.Or(d.Fields().ByTextName(name), d.Fields().ByJSONName(name)); f != nil {
		return f
	}
	extension, err := w.types.FindExtensionByName(protoreflect.FullName(strings.Trim(name, "[]")))
	if err != nil || extension.TypeDescriptor().ContainingMessage().FullName() != d.FullName() {
		return nil
	}
	return extension.TypeDescriptor()
}

// checkMembers refuses two values for one field or oneof, and none for a required field.
func (w protobufWriter) checkMembers(d protoreflect.MessageDescriptor, now *Value) error {
	setBy := map[protoreflect.FullName]string{} // the member that has set each field or oneof
	for _, member := range now.Children {
		f := w.fieldNamed(d, member.Name)
		if f == nil || member.Kind == Null {
			continue
		}
		slot := f.FullName()
		if oneof := realOneof(f); oneof != nil {
			slot = oneof.FullName()
		}
		if other, taken := setBy[slot]; taken {
			return inField(member.Name, fmt.Errorf("it cannot be set together with %s", other))
		}
		setBy[slot] = member.Name
	}
	for i := range d.RequiredNumbers().Len() {
		if f := d.Fields().ByNumber(d.RequiredNumbers().Get(i)); setBy[f.FullName()] == "" {
			return inField(f.Name(), errors.New("it is required"))
		}
	}
	return nil
}

// applyMember enters now, one member of an edited message, in changed. f is its field, or nil if the schema has none.
// former has the members before the edit.
func (w protobufWriter) applyMember(changed replacements, f protoreflect.FieldDescriptor, former map[string]*Value, now *Value) (err error) {
	if f != nil {
		if was := former[f.TextName()]; unchanged(was, now) {
			delete(changed, f.Number()) // keep the original records
		} else {
			changed[f.Number()], err = w.field(f, was, now)
		}
		return err
	}
	// A field that the schema lacks is named by its number. It can be kept or set to null, but not changed or added.
	switch number, err := strconv.ParseInt(now.Name, 10, 32); {
	case err != nil || former[now.Name] == nil:
		return errNoSuchField
	case now.Kind == Null:
		changed[protowire.Number(number)] = nil
	case !unchanged(former[now.Name], now):
		return errUnreadableEdit
	}
	return nil
}

// field returns all records of a field.
func (w protobufWriter) field(f protoreflect.FieldDescriptor, was, now *Value) ([]byte, error) {
	switch {
	case now.Kind == Null:
		return nil, nil
	case f.IsMap():
		return w.entries(f, was, now)
	case f.IsList():
		return w.list(f, was, now)
	case !f.HasPresence() && unchanged(defaultValue(f), now): // without presence, protobuf does not write a default
		return nil, nil
	}
	return w.record(f, was, now)
}

// record encodes one value of f with its tag.
func (w protobufWriter) record(f protoreflect.FieldDescriptor, was, now *Value) ([]byte, error) {
	value, err := w.single(f, was, now)
	return appendRecord(nil, f.Number(), wireType(f), value), err
}

// single encodes one value of f without a tag or a length.
func (w protobufWriter) single(f protoreflect.FieldDescriptor, was, now *Value) ([]byte, error) {
	switch {
	case f.Message() != nil:
		return w.message(f.Message(), was, now)
	case !isNumeric(f) && unchanged(was, now): // a number has no raw bytes, so it is encoded anew
		return []byte(was.raw), nil
	}
	return encodeScalar(f, now)
}

// list encodes a repeated field: a record for each item, or one record for all items if the field is packed.
func (w protobufWriter) list(f protoreflect.FieldDescriptor, was, now *Value) (out []byte, err error) {
	if err := now.mustBe(List); err != nil {
		return nil, err
	}
	write := w.record
	if f.IsPacked() {
		write = w.single
	}
	for i, former := range formerChildren(was, now) {
		item, err := write(f, former, now.Children[i])
		if err != nil {
			return nil, inField(i, err)
		}
		out = append(out, item...)
	}
	if f.IsPacked() && len(out) > 0 {
		return appendRecord(nil, f.Number(), protowire.BytesType, out), nil
	}
	return out, nil
}

// entries encodes a map. Each entry is a record with a small message, which has the key and the value.
func (w protobufWriter) entries(f protoreflect.FieldDescriptor, was, now *Value) (out []byte, err error) {
	if err := now.mustBe(Object); err != nil {
		return nil, err
	}
	for i, former := range formerChildren(was, now) {
		member := now.Children[i]
		// In JSON every key is a string. encodeScalar accepts a number in that form, but not a bool.
		name := stringValue(member.Name)
		if f.MapKey().Kind() == protoreflect.BoolKind && (name.Text == "true" || name.Text == "false") {
			name.Kind = Bool
		}
		key, keyErr := w.record(f.MapKey(), nil, name)
		value, valueErr := w.record(f.MapValue(), former, member)
		if err := cmp.Or(keyErr, valueErr); err != nil {
			return nil, inField(member.Name, err)
		}
		out = appendRecord(out, f.Number(), protowire.BytesType, append(key, value...))
	}
	return out, nil
}
