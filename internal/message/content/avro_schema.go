package content

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/linkedin/goavro/v2"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

func loadAvro(path string) ([]schema, error) {
	text, err := inputfile.Text(path, inputfile.Small)
	if err != nil {
		return nil, err
	}
	s, err := parseAvro(text)
	return []schema{s}, err
}

// parseAvro compiles the text of an Avro schema. goavro only checks the schema, and does not read the bodies: it has no
// limit on their depth, and does not say which bytes belong to a value, which an edit needs.
func parseAvro(text []byte) (schema, error) {
	codec, err := goavro.NewCodec(string(text))
	if err != nil {
		return schema{}, fmt.Errorf("it is not an Avro schema: %w", err)
	}
	tree, err := parseFirstJSON(text)
	if err != nil {
		return schema{}, err
	}
	name, _, _ := dlqformat.JSONMember([]byte(codec.CanonicalSchema()), "name") // "" for a type without a name
	root := avroNames{}.parse(tree, "")
	read := func(body []byte, _ []schema) (document, error) { return root.readWithOptionalPrefix(body) }
	return schema{format: "Avro", name: name, read: read}, nil
}

// avroType is one type of a compiled Avro schema.
type avroType struct {
	kind    string // such as "long", "record" or "union"
	name    string // identifies the type as a branch of a union: a full name, or for most other types the kind
	logical string // the logicalType, such as "date" or "decimal"

	// size is the number of bytes of a fixed. A decimal has up to precision digits, scale of them after the point.
	size, scale, precision int

	symbols  []string    // of an enum
	fields   []avroField // of a record
	items    *avroType   // of an array or a map
	branches []*avroType // of a union
}

type avroField struct {
	name         string
	fieldType    *avroType
	defaultValue *Value // nil if the field has no default
}

// avroNames holds the named types of a schema by their full names.
type avroNames map[string]*avroType

// avroLogicalNames are the types whose name as a branch of a union includes the logical type, as it does in goavro.
// Users' paths contain these names.
var avroLogicalNames = []string{
	"int.date", "int.time-millis", "long.time-micros", "long.timestamp-millis", "long.timestamp-micros",
	"bytes.decimal", "string.validated-string",
}

func avroFullName(namespace, name string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return name
	}
	return namespace + "." + name
}

// memberText returns the text of a member, or "" if it is missing or null.
func (v *Value) memberText(name string) string {
	if member := v.Member(name); member != nil && member.Kind != Null {
		return member.Text
	}
	return ""
}

// memberInt returns a member as an integer, or 0 if it is missing or something else.
func (v *Value) memberInt(name string) int {
	n, _ := strconv.Atoi(v.memberText(name))
	return n
}

// parse compiles one type of a schema that goavro has accepted. node is its JSON: an object defines a type, a list is a
// union, and a string names a type. namespace is that of the enclosing definition.
func (names avroNames) parse(node *Value, namespace string) *avroType {
	switch {
	case node == nil: // a missing member gives a type that no body fits
		return &avroType{}
	case node.Kind == Object:
		return names.parseObject(node, namespace)
	case node.Kind == List:
		t := &avroType{kind: "union"}
		for _, branch := range node.Children {
			t.branches = append(t.branches, names.parse(branch, namespace))
		}
		return t
	}
	for _, full := range []string{avroFullName(namespace, node.Text), node.Text} {
		if t := names[full]; t != nil {
			return t
		}
	}
	kind, logical, _ := strings.Cut(node.Text, ".") // a primitive type such as "long", or goavro's "long.timestamp-millis"
	return &avroType{kind: kind, name: node.Text, logical: logical}
}

func (names avroNames) parseObject(node *Value, namespace string) *avroType {
	kind := node.memberText("type")
	t := &avroType{
		kind: kind, name: kind, logical: node.memberText("logicalType"),
		size: node.memberInt("size"), scale: node.memberInt("scale"), precision: node.memberInt("precision"),
	}
	switch kind {
	case "array":
		t.items = names.parse(node.Member("items"), namespace)
	case "map":
		t.items = names.parse(node.Member("values"), namespace)
	case "record", "enum", "fixed":
		names.define(t, node, namespace)
	case "int", "long", "bytes", "string":
		if name := kind + "." + t.logical; slices.Contains(avroLogicalNames, name) {
			t.name = name
		}
	default: // the object only wraps another type, as a field does
		return names.parse(node.Member("type"), namespace)
	}
	return t
}

// define fills in a record, an enum or a fixed. It registers the name before it parses the fields, since they may refer
// to the record itself.
func (names avroNames) define(t *avroType, node *Value, namespace string) {
	if declared := node.memberText("namespace"); declared != "" {
		namespace = declared
	}
	t.name = avroFullName(namespace, node.memberText("name"))
	names[t.name] = t
	namespace = t.name[:max(0, strings.LastIndex(t.name, "."))] // a name with dots brings its own namespace
	for _, symbol := range node.Member("symbols").childrenOf(List) {
		t.symbols = append(t.symbols, symbol.Text)
	}
	for _, field := range node.Member("fields").childrenOf(List) {
		t.fields = append(t.fields, avroField{field.memberText("name"), names.parse(field, namespace), field.Member("default")})
	}
}
