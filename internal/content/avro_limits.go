package content

import (
	"encoding/binary"
	"strings"
)

// maxAvroValues bounds the values of a body. Its size does not, because a null takes no bytes.
const maxAvroValues = 2 * maxBinaryBytes

// avroType is as much of a schema as it takes to find the end of a value.
type avroType struct {
	kind  string
	size  int64       // if it is constant
	parts []*avroType // fields, alternatives, or the type of the items
}

// avroNames holds the named types of a schema by their full names.
type avroNames map[string]*avroType

func avroFullName(namespace, name string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return name
	}
	return namespace + "." + name
}

// parse reads a schema that the library has accepted.
func (names avroNames) parse(schema any, namespace string) *avroType {
	switch s := schema.(type) {
	case map[string]any:
		return names.parseObject(s, namespace)
	case []any:
		t := &avroType{kind: "union"}
		for _, part := range s {
			t.parts = append(t.parts, names.parse(part, namespace))
		}
		return t
	}
	name, _ := schema.(string)
	for _, full := range []string{name, avroFullName(namespace, name)} {
		if t := names[full]; t != nil {
			return t
		}
	}
	if size, ok := map[string]int64{"null": 0, "boolean": 1, "float": 4, "double": 8}[name]; ok {
		return &avroType{kind: "fixed", size: size}
	}
	return &avroType{kind: name}
}

func (names avroNames) parseObject(s map[string]any, namespace string) *avroType {
	switch kind, _ := s["type"].(string); kind {
	case "array":
		return &avroType{kind: "blocks", parts: []*avroType{names.parse(s["items"], namespace)}}
	case "map":
		return &avroType{kind: "blocks", parts: []*avroType{{kind: "string"}, names.parse(s["values"], namespace)}}
	case "record", "enum", "fixed":
		if own, _ := s["namespace"].(string); own != "" {
			namespace = own
		}
		name, _ := s["name"].(string)
		size, _ := s["size"].(float64)
		t, full := &avroType{kind: kind, size: int64(size)}, avroFullName(namespace, name)
		names[full] = t
		if kind == "record" {
			t.parts = names.parse(s["fields"], full[:max(0, strings.LastIndex(full, "."))]).parts
		}
		return t
	}
	return names.parse(s["type"], namespace)
}

// avroScanner checks the limits before the library reads a body, since that recurses without any.
type avroScanner struct {
	rest   []byte
	values int
}

func (t *avroType) withinLimits(body []byte) bool { return (&avroScanner{rest: body}).value(t, 0) }

func (s *avroScanner) skip(n int64) bool {
	if n < 0 || n > int64(len(s.rest)) {
		return false
	}
	s.rest = s.rest[n:]
	return true
}

func (s *avroScanner) long() (int64, bool) {
	n, size := binary.Varint(s.rest)
	return n, size > 0 && s.skip(int64(size))
}

func (s *avroScanner) value(t *avroType, depth int) bool {
	if s.values++; depth > maxDepth || s.values > maxAvroValues {
		return false
	}
	switch t.kind {
	case "fixed":
		return s.skip(t.size)
	case "record":
		return s.parts(t, depth)
	case "blocks":
		return s.blocks(t, depth)
	}
	n, ok := s.long()
	switch t.kind {
	case "string", "bytes":
		return ok && s.skip(n)
	case "union":
		return ok && n >= 0 && n < int64(len(t.parts)) && s.value(t.parts[n], depth)
	}
	return ok
}

func (s *avroScanner) parts(t *avroType, depth int) bool {
	for _, part := range t.parts {
		if !s.value(part, depth+1) {
			return false
		}
	}
	return true
}

func (s *avroScanner) blocks(t *avroType, depth int) bool {
	for {
		n, ok := s.long()
		if n < 0 { // the size in bytes follows
			n = -n
			_, ok = s.long()
		}
		if !ok || n == 0 {
			return ok
		}
		for range n {
			if !s.parts(t, depth) {
				return false
			}
		}
	}
}
