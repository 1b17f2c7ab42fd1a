package content

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
)

// loadDescriptors returns a schema for each top-level message type in a descriptor set, except for Google's well-known
// types.
func loadDescriptors(path string) (all []schema, err error) {
	data, err := inputfile.Bytes(path, maxDecodedBytes)
	if err != nil {
		return nil, err
	}
	var set descriptorpb.FileDescriptorSet
	unmarshalErr := proto.Unmarshal(data, &set)
	files, err := protodesc.NewFiles(&set)
	if err := cmp.Or(unmarshalErr, err); err != nil {
		return nil, fmt.Errorf("give an .avsc file, or the output of protoc --include_imports --descriptor_set_out: %w", err)
	}
	types := dynamicpb.NewTypes(files)
	for file := range files.RangeFiles {
		if file.Package() == "google.protobuf" {
			continue
		}
		for i := range file.Messages().Len() {
			all = append(all, protobufSchema(file.Messages().Get(i), types))
		}
	}
	return all, nil
}

// protobufSchema returns the schema that reads bodies of the message type d. types are those of d's descriptor set.
func protobufSchema(d protoreflect.MessageDescriptor, types *dynamicpb.Types) schema {
	read := func(body []byte, files []schema) (document, error) {
		r := protobufReader{types: types, files: files}
		r.tree = r.message(d, string(body), 0)
		if r.err != nil || r.tree.Kind == Unreadable {
			return document{}, cmp.Or(r.err, errSchemaMismatch)
		}
		// If the schema covers the whole body, paths must use the fields' names, so forget their numbers.
		if !r.hasUnknownField && !r.hasUnreadable {
			r.tree.Walk(func(v *Value) { v.number = 0 })
		}
		r.write = func(edited *Value) ([]byte, error) { return protobufWriter{types, files}.message(d, r.tree, edited) }
		return r.document, nil
	}
	return schema{format: "protobuf", name: string(d.FullName()), read: read, descriptor: d, types: types}
}

// findMessage returns the type that the URL in an Any names, or nil. It looks in the types of the body's schema,
// then in the files of HOLDFAST_SCHEMAS, and then among the types that are compiled into this program.
func findMessage(bodyTypes *dynamicpb.Types, files []schema, url string) protoreflect.MessageDescriptor {
	resolvers := []protoregistry.MessageTypeResolver{bodyTypes}
	for _, s := range files {
		if s.types != nil && s.types != resolvers[len(resolvers)-1] { // neighbours from one file share their types
			resolvers = append(resolvers, s.types)
		}
	}
	for _, resolver := range append(resolvers, protoregistry.GlobalTypes) {
		if found, err := resolver.FindMessageByURL(url); err == nil {
			return found.Descriptor()
		}
	}
	return nil
}
