package content

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A schema id names a whole protobuf file, so a serializer also says which of the file's message types the body has.
// Confluent writes a path of indexes after the id, Glue writes one number, and Apicurio writes the type's name into the
// body or a header, sometimes together with Confluent's indexes.

// messageMatcher reports whether a message type is the one that a frame selects.
type messageMatcher func(protoreflect.MessageDescriptor) bool

// cutMessageType splits f.rest, the bytes after the schema id, into the selection of a message type and the payload.
// The matcher is nil if the selection is broken.
func (f frame) cutMessageType() (messageMatcher, []byte) {
	if f.id.kind == glueIDKind {
		rank, size := protowire.ConsumeVarint(f.rest)
		if size < 0 {
			return nil, nil
		}
		return func(d protoreflect.MessageDescriptor) bool { return rankByName(d) == rank }, f.rest[size:]
	}
	if f.typeName != "" {
		// The header may name a Java class, such as shop.Shop$Refund.
		name := f.typeName[strings.LastIndexAny(f.typeName, ".$")+1:]
		if nameInBody, payload := cutTypeName(f.rest); nameInBody == name { // Apicurio 3 writes it into the body, too
			return hasName(name), skipIndexes(payload)
		}
		return hasName(name), skipIndexes(f.rest)
	}
	if name, payload := cutTypeName(f.rest); name != "" {
		return hasName(name), skipIndexes(payload)
	}
	indexes, payload := cutMessageIndexes(f.rest)
	if indexes == nil {
		return nil, nil
	}
	// Apicurio can also write a name after the indexes. A payload could begin with the same bytes, so they count as
	// a name only if the whole is not a valid message.
	if name, rest := cutTypeName(payload); name != "" && !isProtobufMessage(payload) {
		payload = rest
	}
	return func(d protoreflect.MessageDescriptor) bool { return slices.Equal(messageIndexes(d), indexes) }, payload
}

// skipIndexes drops the indexes that Apicurio may write after a name. A payload could begin with the same bytes, so
// they count as indexes only if data is not a valid message with them, and is one without them. A count of 0 to 3
// indexes is never a valid start: as a protobuf tag, it gives the field number 0.
func skipIndexes(data []byte) []byte {
	if indexes, rest := cutMessageIndexes(data); indexes != nil && !isProtobufMessage(data) && isProtobufMessage(rest) {
		return rest
	}
	return data
}

func isProtobufMessage(data []byte) bool {
	for len(data) > 0 {
		_, _, size := protowire.ConsumeField(data)
		if size < 0 {
			return false
		}
		data = data[size:]
	}
	return true
}

// hasName matches the message types with this short name. A type at the top of a file wins over nested ones of the same
// name.
func hasName(name string) messageMatcher {
	return func(d protoreflect.MessageDescriptor) bool {
		top := d.ParentFile().Messages().ByName(d.Name())
		return string(d.Name()) == name && (top == nil || top == d)
	}
}

// cutTypeName splits off the type's name as Apicurio writes it: a length, and then a protobuf message whose only field,
// number 1, is the name. If data does not begin like that, name is "" and rest is data.
func cutTypeName(data []byte) (name string, rest []byte) {
	nameMessage, size := protowire.ConsumeBytes(data)
	field, ok := bytes.CutPrefix(nameMessage, protowire.AppendTag(nil, 1, protowire.BytesType))
	name, nameSize := protowire.ConsumeString(field)
	if !ok || nameSize != len(field) || !protoreflect.Name(name).IsValid() {
		return "", data
	}
	return name, data[size:]
}

// cutMessageIndexes splits off Confluent's path to a message type, such as [1, 0] for the first type within the file's
// second type. It is written as a count and then the indexes, all as zigzag varints. indexes is nil if data does not
// begin like that.
func cutMessageIndexes(data []byte) (indexes []int, rest []byte) {
	r := bytes.NewReader(data)
	count, err := binary.ReadVarint(r)
	if err != nil || count < 0 || count > maxDepth {
		return nil, data
	}
	indexes = make([]int, max(count, 1)) // a count of 0 is short for [0]
	for i := range count {
		index, err := binary.ReadVarint(r)
		if err != nil || index < 0 || index > maxBinaryBytes { // a generous bound, within which the index fits an int
			return nil, data
		}
		indexes[i] = int(index)
	}
	return indexes, data[len(data)-r.Len():]
}

// messageIndexes returns the path that Confluent writes for d.
func messageIndexes(d protoreflect.Descriptor) []int {
	if d.Parent() == nil {
		return nil
	}
	return append(messageIndexes(d.Parent()), d.Index())
}

// rankByName returns the number that Glue writes for d: its position among all message types of its file, sorted by
// full name.
func rankByName(d protoreflect.MessageDescriptor) (rank uint64) {
	for _, other := range withNestedMessages(d.ParentFile().Messages()) {
		if other.FullName() < d.FullName() {
			rank++
		}
	}
	return rank
}

func withNestedMessages(list protoreflect.MessageDescriptors) (all []protoreflect.MessageDescriptor) {
	for i := range list.Len() {
		all = append(all, list.Get(i))
		all = append(all, withNestedMessages(list.Get(i).Messages())...)
	}
	return all
}
