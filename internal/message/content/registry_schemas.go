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
		whole, _ = json.Marshal(inlineAvro(jsonTree(whole), "", references)) // it has come from JSON
	}
	s, err := parseAvro(whole)
	return []schema{s}, err
}

// inlineAvro defines each referenced type at its first use, and deletes it from references.
func inlineAvro(node any, namespace string, references map[string]string) any {
	switch node := node.(type) {
	case string:
		for _, name := range []string{namespace + "." + node, node} {
			if text, ok := references[name]; ok {
				delete(references, name)
				return inlineAvro(jsonTree([]byte(text)), "", references)
			}
		}
	case []any:
		for i := range node {
			node[i] = inlineAvro(node[i], namespace, references)
		}
	case map[string]any:
		if name, _ := node["name"].(string); strings.Contains(name, ".") {
			namespace = name[:strings.LastIndex(name, ".")]
		} else if own, ok := node["namespace"].(string); ok {
			namespace = own
		}
		for _, key := range []string{"type", "fields", "items", "values"} {
			if inner, ok := node[key]; ok {
				node[key] = inlineAvro(inner, namespace, references)
			}
		}
	}
	return node
}

// compileProtobuf compiles a registry's file descriptor. references has its imports. All are in base64.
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

// linkFile adds a file to files, after its imports. A registry leaves out the imports that every serializer knows.
func linkFile(files *protoregistry.Files, path string, pending map[string]string) error {
	text, ok := pending[path]
	if !ok {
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
	file.Name = &path
	for _, imported := range file.Dependency {
		if err := linkFile(files, imported, pending); err != nil {
			return err
		}
	}
	linked, err := protodesc.FileOptions{AllowUnresolvable: true}.New(&file, files) // an import may only define options
	if err != nil {
		return err
	}
	return files.RegisterFile(linked)
}

// confluentDecimal is built into Confluent's serializers.
var confluentDecimal = sync.OnceValue(func() protoreflect.FileDescriptor {
	var file descriptorpb.FileDescriptorProto
	_ = prototext.Unmarshal([]byte(`name: "confluent/type/decimal.proto" package: "confluent.type" syntax: "proto3"
		message_type {name: "Decimal" field {name: "value" number: 1 type: TYPE_BYTES}
		field {name: "precision" number: 2 type: TYPE_UINT32} field {name: "scale" number: 3 type: TYPE_INT32}}`), &file)
	linked, _ := protodesc.NewFile(&file, nil) // the text is constant
	return linked
})
