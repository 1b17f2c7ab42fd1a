package schemaregistry

import (
	"encoding/base64"
	"fmt"
	"maps"
	"strings"

	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// rootName is the file name that the requested schema gets. A registry supplies names only for its imports.
const rootName = "(root)"

// toDescriptors turns a schema and its imports into file descriptors in Base64, as package content expects them. It
// does not link them, because a registry leaves out the imports that serializers have built in.
func toDescriptors(root string, imports map[string]string) (string, map[string]string, error) {
	texts := maps.Clone(imports)
	texts[rootName] = root
	files := map[string]*descriptorpb.FileDescriptorProto{}
	for name, text := range texts {
		file, err := parseProtobuf(name, text)
		if err != nil {
			return "", nil, fmt.Errorf("it is no protobuf schema: %w", err)
		}
		files[name] = file
	}
	markMessageFields(files)
	descriptors := map[string]string{}
	for name, file := range files {
		data, err := proto.Marshal(file)
		if err != nil {
			return "", nil, err
		}
		descriptors[name] = base64.StdEncoding.EncodeToString(data)
	}
	rootDescriptor := descriptors[rootName]
	delete(descriptors, rootName)
	return rootDescriptor, descriptors, nil
}

// parseProtobuf accepts .proto source or a descriptor in Base64, because some registries return whichever was
// registered.
func parseProtobuf(name, text string) (*descriptorpb.FileDescriptorProto, error) {
	if data, err := base64.StdEncoding.DecodeString(text); err == nil {
		file := new(descriptorpb.FileDescriptorProto)
		return file, proto.Unmarshal(data, file)
	}
	return parseProtobufSource(name, text)
}

func parseProtobufSource(name, text string) (file *descriptorpb.FileDescriptorProto, err error) {
	defer func() { // the parser panics on some damaged source, such as an escape that is not UTF-8
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%s cannot be parsed: %v", name, cause)
		}
	}()
	problems := reporter.NewHandler(nil)
	tree, err := parser.Parse(name, strings.NewReader(text), problems)
	if err != nil {
		return nil, err
	}
	const validate = true
	parsed, err := parser.ResultFromAST(tree, validate, problems)
	if err != nil {
		return nil, err
	}
	_, err = options.InterpretUnlinkedOptions(parsed)
	return parsed.FileDescriptorProto(), err
}

// definesTypes reports whether a schema can be parsed and has a message or an enum. It is false for source that the
// parser cannot use, such as that of a newer edition of protobuf.
func definesTypes(text string) bool {
	file, err := parseProtobuf(rootName, text)
	return err == nil && len(file.GetMessageType())+len(file.GetEnumType()) > 0
}

// markMessageFields sets the type of the fields that refer to a message. Source only names a field's type, without
// saying whether that is a message or an enum, and linking cannot find out if the import is missing. So a type counts
// as a message unless an enum of that name is in the files, or is built in.
func markMessageFields(files map[string]*descriptorpb.FileDescriptorProto) {
	enums := map[protoreflect.Name]bool{}
	var fields []*descriptorpb.FieldDescriptorProto
	for _, file := range files {
		// The walk fails only if the callback does.
		_ = walk.DescriptorProtos(file, func(name protoreflect.FullName, d proto.Message) error {
			switch d := d.(type) {
			case *descriptorpb.EnumDescriptorProto:
				enums[name.Name()] = true
			case *descriptorpb.FieldDescriptorProto:
				fields = append(fields, d)
			}
			return nil
		})
	}
	for _, field := range fields {
		name := protoreflect.FullName(strings.TrimPrefix(field.GetTypeName(), "."))
		_, err := protoregistry.GlobalTypes.FindEnumByName(name)
		mayBeEnum := err == nil || enums[name.Name()]
		if field.Type == nil && !mayBeEnum {
			field.Type = descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum()
		}
	}
}
