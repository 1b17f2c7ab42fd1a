package content

import (
	"cmp"
	"fmt"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/holdfast-mq/holdfast/internal/inputfile"
)

func loadDescriptors(path string) (all []schema, err error) {
	data, err := inputfile.Bytes(path, maxDecodedBytes)
	if err != nil {
		return nil, err
	}
	var set descriptorpb.FileDescriptorSet
	invalid := proto.Unmarshal(data, &set)
	files, err := protodesc.NewFiles(&set)
	if err = cmp.Or(invalid, err); err != nil {
		return nil, fmt.Errorf("give an .avsc file, or the output of protoc --include_imports --descriptor_set_out: %w", err)
	}
	types := dynamicpb.NewTypes(files)
	for file := range files.RangeFiles {
		for i := 0; i < file.Messages().Len() && file.Package() != "google.protobuf"; i++ {
			all = append(all, protobufSchema(file.Messages().Get(i), types))
		}
	}
	return all, nil
}

func protobufSchema(d protoreflect.MessageDescriptor, types *dynamicpb.Types) schema {
	return schema{format: "protobuf", name: string(d.FullName()), descriptor: d, read: func(body []byte) ([]byte, encoder) { return readProtobuf(d, types, body) }}
}

func readProtobuf(d protoreflect.MessageDescriptor, types *dynamicpb.Types, body []byte) ([]byte, encoder) {
	m := dynamicpb.NewMessage(d)
	if (proto.UnmarshalOptions{RecursionLimit: maxDepth, Resolver: types}).Unmarshal(body, m) != nil {
		return nil, nil
	}
	encode := func(text []byte) ([]byte, error) {
		edited := dynamicpb.NewMessage(d)
		if err := (protojson.UnmarshalOptions{Resolver: types}).Unmarshal(text, edited); err != nil {
			return nil, err
		}
		return proto.MarshalOptions{Deterministic: true}.Marshal(edited)
	}
	text, _ := protojson.MarshalOptions{UseProtoNames: true, Resolver: types}.Marshal(m)
	if again, err := encode(text); err != nil || len(again) != proto.Size(m) { // the text lacks unknown fields
		return nil, nil
	}
	return text, encode
}

func (b *Body) readRawProtobuf() {
	if fields := rawFields(b.Text, 0); fields != nil {
		text, _ := marshal(fields) // it has only texts and integers
		b.add("protobuf without a schema", text, nil)
	}
}

// rawFields returns the fields of a message by number, or nil if data is no message.
func rawFields(data []byte, depth int) map[string]any {
	fields := map[string]any{}
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 || depth > maxDepth {
			return nil
		}
		_, _, tag := protowire.ConsumeTag(data)
		var value any
		switch kind {
		case protowire.VarintType:
			value, _ = protowire.ConsumeVarint(data[tag:])
		case protowire.Fixed32Type:
			value, _ = protowire.ConsumeFixed32(data[tag:])
		case protowire.Fixed64Type:
			value, _ = protowire.ConsumeFixed64(data[tag:])
		case protowire.BytesType:
			inner, _ := protowire.ConsumeBytes(data[tag:])
			if value = inner; isPlainText(inner) {
				value = string(inner)
			} else if nested := rawFields(inner, depth+1); nested != nil {
				value = nested
			}
		default:
			return nil
		}
		addMember(fields, strconv.Itoa(int(number)), value)
		data = data[size:]
	}
	return fields
}
