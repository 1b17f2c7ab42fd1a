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

// protobufWriter encodes an edit. In its methods, was is the value before the edit, or nil.
type protobufWriter struct{ types *dynamicpb.Types }

// replacements has the new records of the fields that an edit changes.
type replacements map[protowire.Number][]byte

// applyTo leaves all other records where they are.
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
	case d.IsPlaceholder():
		return nil, errUnreadableEdit
	case d.FullName() == anyName:
		return w.anyMessage(was, now)
	case hasOwnJSON(d):
		return writeWellKnown(d, now)
	}
	if err := cmp.Or(now.mustBe(Object), w.checkMembers(d, now)); err != nil {
		return nil, err
	}
	// A known field is cleared unless the edit has it. An unknown one stays.
	changed := replacements{}
	for i := range d.Fields().Len() {
		changed[d.Fields().Get(i).Number()] = nil
	}
	former := was.membersByName()
	for name := range former {
		if f := w.fieldNamed(d, name); f != nil {
			changed[f.Number()] = nil
		}
	}
	for _, member := range now.Children {
		if err := w.member(changed, w.fieldNamed(d, member.Name), former, member); err != nil {
			return nil, inField(member.Name, err)
		}
	}
	return changed.applyTo(cmp.Or(was, new(Value)).raw), nil
}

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
	set := map[protoreflect.FullName]string{}
	for _, member := range now.Children {
		f := w.fieldNamed(d, member.Name)
		if f == nil || member.Kind == Null {
			continue
		}
		place := f.FullName()
		if oneof := realOneof(f); oneof != nil {
			place = oneof.FullName()
		}
		if other, taken := set[place]; taken {
			return inField(member.Name, fmt.Errorf("it cannot be set together with %s", other))
		}
		set[place] = member.Name
	}
	for i := range d.RequiredNumbers().Len() {
		if f := d.Fields().ByNumber(d.RequiredNumbers().Get(i)); set[f.FullName()] == "" {
			return inField(f.Name(), errors.New("it is required"))
		}
	}
	return nil
}

func (w protobufWriter) member(changed replacements, f protoreflect.FieldDescriptor, former map[string]*Value, now *Value) (err error) {
	if f != nil {
		if was := former[f.TextName()]; unchanged(was, now) {
			delete(changed, f.Number())
		} else {
			changed[f.Number()], err = w.field(f, was, now)
		}
		return err
	}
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
	case !f.HasPresence() && unchanged(defaultValue(f), now):
		return nil, nil
	}
	return w.record(f, was, now)
}

func (w protobufWriter) record(f protoreflect.FieldDescriptor, was, now *Value) ([]byte, error) {
	value, err := w.single(f, was, now)
	return appendRecord(nil, f.Number(), wireType(f), value), err
}

func (w protobufWriter) single(f protoreflect.FieldDescriptor, was, now *Value) ([]byte, error) {
	switch {
	case f.Message() != nil:
		return w.message(f.Message(), was, now)
	case !isNumeric(f) && unchanged(was, now):
		return []byte(was.raw), nil
	}
	return encodeScalar(f, now)
}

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

func (w protobufWriter) entries(f protoreflect.FieldDescriptor, was, now *Value) (out []byte, err error) {
	if err := now.mustBe(Object); err != nil {
		return nil, err
	}
	for i, former := range formerChildren(was, now) {
		member := now.Children[i]
		name := stringValue(member.Name)
		if f.MapKey().Kind() == protoreflect.BoolKind && (name.Text == "true" || name.Text == "false") {
			name.Kind = Bool
		}
		key, badKey := w.record(f.MapKey(), nil, name)
		value, badValue := w.record(f.MapValue(), former, member)
		if err := cmp.Or(badKey, badValue); err != nil {
			return nil, inField(member.Name, err)
		}
		out = appendRecord(out, f.Number(), protowire.BytesType, append(key, value...))
	}
	return out, nil
}
