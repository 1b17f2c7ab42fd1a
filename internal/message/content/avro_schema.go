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

// parseAvro has the library check the schema. It does not read bodies with it: the library has no limits, and does not
// tell where the bytes of a value are.
func parseAvro(text []byte) (schema, error) {
	codec, err := goavro.NewCodec(string(text))
	if err != nil {
		return schema{}, fmt.Errorf("it is not an Avro schema: %w", err)
	}
	tree, err := parseFirstJSON(text)
	if err != nil {
		return schema{}, err
	}
	name, _, _ := dlqformat.JSONMember([]byte(codec.CanonicalSchema()), "name")
	return schema{format: "Avro", name: name, read: avroNames{}.parse(tree, "").readPrefixed}, nil
}

type avroType struct {
	kind    string
	name    string // within a union
	logical string

	size, scale, precision int

	symbols  []string
	fields   []avroField
	items    *avroType // of an array or a map
	branches []*avroType
}

type avroField struct {
	name         string
	of           *avroType
	defaultValue *Value
}

// avroNames holds the named types of a schema by their full names.
type avroNames map[string]*avroType

// avroLogicalNames are the types whose name in a union includes the logical type. Users' paths have these names.
var avroLogicalNames = strings.Fields("int.date int.time-millis long.time-micros long.timestamp-millis long.timestamp-micros bytes.decimal string.validated-string")

func avroFullName(namespace, name string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return name
	}
	return namespace + "." + name
}

func (v *Value) memberText(name string) string {
	if member := v.Member(name); member != nil && member.Kind != Null {
		return member.Text
	}
	return ""
}

// memberInt is 0 if there is no such number.
func (v *Value) memberInt(name string) int {
	n, _ := strconv.Atoi(v.memberText(name))
	return n
}

// parse reads a schema that the library has accepted.
func (names avroNames) parse(s *Value, namespace string) *avroType {
	switch {
	case s == nil:
		return &avroType{}
	case s.Kind == Object:
		return names.parseObject(s, namespace)
	case s.Kind == List:
		t := &avroType{kind: "union"}
		for _, branch := range s.Children {
			t.branches = append(t.branches, names.parse(branch, namespace))
		}
		return t
	}
	for _, full := range []string{avroFullName(namespace, s.Text), s.Text} {
		if t := names[full]; t != nil {
			return t
		}
	}
	kind, logical, _ := strings.Cut(s.Text, ".")
	return &avroType{kind: kind, name: s.Text, logical: logical}
}

func (names avroNames) parseObject(s *Value, namespace string) *avroType {
	kind := s.memberText("type")
	t := &avroType{
		kind: kind, name: kind, logical: s.memberText("logicalType"),
		size: s.memberInt("size"), scale: s.memberInt("scale"), precision: s.memberInt("precision"),
	}
	switch kind {
	case "array":
		t.items = names.parse(s.Member("items"), namespace)
	case "map":
		t.items = names.parse(s.Member("values"), namespace)
	case "record", "enum", "fixed":
		names.define(t, s, namespace)
	case "int", "long", "bytes", "string":
		if name := kind + "." + t.logical; slices.Contains(avroLogicalNames, name) {
			t.name = name
		}
	default:
		return names.parse(s.Member("type"), namespace)
	}
	return t
}

func (names avroNames) define(t *avroType, s *Value, namespace string) {
	if own := s.memberText("namespace"); own != "" {
		namespace = own
	}
	t.name = avroFullName(namespace, s.memberText("name"))
	names[t.name] = t
	namespace = t.name[:max(0, strings.LastIndex(t.name, "."))]
	for _, symbol := range s.Member("symbols").childrenOf(List) {
		t.symbols = append(t.symbols, symbol.Text)
	}
	for _, field := range s.Member("fields").childrenOf(List) {
		t.fields = append(t.fields, avroField{field.memberText("name"), names.parse(field, namespace), field.Member("default")})
	}
}
