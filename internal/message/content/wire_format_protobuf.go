package content

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// messageMatcher recognises the message of a protobuf file that a frame means.
type messageMatcher func(protoreflect.MessageDescriptor) bool

// cutMessageType splits off what selects a message within its file. The matcher is nil if that is broken.
func (f frame) cutMessageType() (messageMatcher, []byte) {
	if f.id.kind == glueVersion {
		rank, size := protowire.ConsumeVarint(f.rest)
		if size < 0 {
			return nil, nil
		}
		return func(d protoreflect.MessageDescriptor) bool { return rankByName(d) == rank }, f.rest[size:]
	}
	if f.typeName != "" { // it may be that of a Java class
		name := f.typeName[strings.LastIndexAny(f.typeName, ".$")+1:]
		if again, payload := cutTypeName(f.rest); again == name { // Apicurio 3 writes it into the body, too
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
	// Apicurio can write both. The name counts only if the bytes are no message as they stand.
	if name, rest := cutTypeName(payload); name != "" && !isProtobufMessage(payload) {
		payload = rest
	}
	return func(d protoreflect.MessageDescriptor) bool { return slices.Equal(messageIndexes(d), indexes) }, payload
}

// skipIndexes drops the indexes that Apicurio may write after a name. Their count would be field 0 of a message.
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

// hasName prefers a message at the top of its file to a nested one of the same name.
func hasName(name string) messageMatcher {
	return func(d protoreflect.MessageDescriptor) bool {
		top := d.ParentFile().Messages().ByName(d.Name())
		return string(d.Name()) == name && (top == nil || top == d)
	}
}

// cutTypeName splits off Apicurio's prefix: a length, and a message whose only field is the name.
func cutTypeName(data []byte) (name string, rest []byte) {
	ref, size := protowire.ConsumeBytes(data)
	field, ok := bytes.CutPrefix(ref, protowire.AppendTag(nil, 1, protowire.BytesType))
	name, nameSize := protowire.ConsumeString(field)
	if !ok || nameSize != len(field) || !protoreflect.Name(name).IsValid() {
		return "", data
	}
	return name, data[size:]
}

// cutMessageIndexes splits off the path to a protobuf message within its file. indexes is nil if data has none.
func cutMessageIndexes(data []byte) (indexes []int, rest []byte) {
	r := bytes.NewReader(data)
	count, err := binary.ReadVarint(r)
	if err != nil || count < 0 || count > maxDepth {
		return nil, data
	}
	indexes = make([]int, max(count, 1)) // an empty path stands for the first message
	for i := range count {
		index, err := binary.ReadVarint(r)
		if err != nil || index < 0 || index > maxBinaryBytes {
			return nil, data
		}
		indexes[i] = int(index)
	}
	return indexes, data[len(data)-r.Len():]
}

func messageIndexes(d protoreflect.Descriptor) []int {
	if d.Parent() == nil {
		return nil
	}
	return append(messageIndexes(d.Parent()), d.Index())
}

// rankByName is Glue's index: the place of a message among all of its file, sorted by full name.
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
