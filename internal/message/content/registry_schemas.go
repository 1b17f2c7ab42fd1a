package content

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// compileAvro compiles a registry's Avro schema. references has the schemas of the types that it names.
func compileAvro(text string, references map[string]string) ([]schema, error) {
	whole := []byte(text)
	if len(references) > 0 {
		// A tree that was decoded from JSON can be encoded.
		whole, _ = json.Marshal(inlineAvro(decodeGenericJSON(whole), "", references))
	}
	s, err := parseAvro(whole)
	return []schema{s}, err
}

// inlineAvro makes one self-contained schema of node, a part of an Avro schema as encoding/json decodes it. It replaces
// the first use of each referenced type with its definition, and deletes that from references, because Avro allows a
// type to be defined only once.
func inlineAvro(node any, namespace string, references map[string]string) any {
	switch node := node.(type) {
	case string: // the name of a type
		for _, name := range []string{namespace + "." + node, node} {
			if text, ok := references[name]; ok {
				delete(references, name)
				return inlineAvro(decodeGenericJSON([]byte(text)), "", references)
			}
		}
	case []any: // a union, or the fields of a record
		for i := range node {
			node[i] = inlineAvro(node[i], namespace, references)
		}
	case map[string]any: // a type's definition, or a field
		if name, _ := node["name"].(string); strings.Contains(name, ".") {
			namespace = name[:strings.LastIndex(name, ".")]
		} else if declared, ok := node["namespace"].(string); ok {
			namespace = declared
		}
		for _, key := range []string{"type", "fields", "items", "values"} {
			if inner, ok := node[key]; ok {
				node[key] = inlineAvro(inner, namespace, references)
			}
		}
	}
	return node
}

// compileProtobuf returns a schema for each message type in a registry's file descriptor. references has the
// descriptors of its imports, by path. All are in Base64. references must not be nil, and is used up.
func compileProtobuf(text string, references map[string]string) ([]schema, error) {
	const rootPath = "(root)"
	references[rootPath] = text
	files := new(protoregistry.Files)
	if err := linkFile(files, rootPath, references); err != nil {
		return nil, fmt.Errorf("it is no usable protobuf descriptor: %w", err)
	}
	root, err := files.FindFileByPath(rootPath)
	if err != nil {
		return nil, err
	}
	types := dynamicpb.NewTypes(files)
	var all []schema
	for _, d := range withNestedMessages(root.Messages()) {
		all = append(all, protobufSchema(d, types))
	}
	return all, nil
}

// linkFile adds the file at path to files, after its imports. pending has the descriptors that are not linked yet.
func linkFile(files *protoregistry.Files, path string, pending map[string]string) error {
	text, ok := pending[path]
	if !ok {
		// The file is linked already, or the registry has left it out because serializers have it built in.
		if path == confluentDecimal().Path() {
			_ = files.RegisterFile(confluentDecimal()) // it may be there already
		}
		if known, err := protoregistry.GlobalFiles.FindFileByPath(path); err == nil {
			_ = files.RegisterFile(known) // it may be there already
		}
		return nil
	}
	delete(pending, path)
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return err
	}
	var file descriptorpb.FileDescriptorProto
	if err := proto.Unmarshal(data, &file); err != nil {
		return err
	}
	file.Name = &path // register the file under the path by which it is looked up, whatever it calls itself
	for _, imported := range file.Dependency {
		if err := linkFile(files, imported, pending); err != nil {
			return err
		}
	}
	// A missing import is no error, because it may define nothing but options, which decoding does not need.
	linked, err := protodesc.FileOptions{AllowUnresolvable: true}.New(&file, files)
	if err != nil {
		return err
	}
	return files.RegisterFile(linked)
}

// confluentDecimal returns the descriptor of Confluent's decimal.proto. Confluent's serializers have it built in, so a
// registry does not supply it.
var confluentDecimal = sync.OnceValue(func() protoreflect.FileDescriptor {
	var file descriptorpb.FileDescriptorProto
	_ = prototext.Unmarshal([]byte(`name: "confluent/type/decimal.proto" package: "confluent.type" syntax: "proto3"
		message_type {name: "Decimal" field {name: "value" number: 1 type: TYPE_BYTES}
		field {name: "precision" number: 2 type: TYPE_UINT32} field {name: "scale" number: 3 type: TYPE_INT32}}`), &file)
	linked, _ := protodesc.NewFile(&file, nil) // the text is constant
	return linked
})
