package console

import (
	"cmp"
	"encoding"
	"reflect"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// schemaRegistry collects the schemas of the structs in the results, by name. It becomes components.schemas.
type schemaRegistry jsonObject

// schemaFor returns the schema of the JSON that a Go type is marshalled to.
func (s schemaRegistry) schemaFor(t reflect.Type) jsonObject {
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return jsonObject{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[typed.Value](), kind == reflect.Interface: // any JSON value
		return jsonObject{}
	case kind == reflect.Pointer:
		return s.schemaFor(t.Elem())
	case kind == reflect.String, t == reflect.TypeFor[[]byte](), t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return jsonObject{"type": "string"}
	case kind == reflect.Slice, kind == reflect.Array:
		return jsonObject{"type": []string{"array", "null"}, "items": s.schemaFor(t.Elem())}
	case kind == reflect.Map:
		return jsonObject{"type": []string{"object", "null"}, "additionalProperties": s.schemaFor(t.Elem())}
	case kind == reflect.Struct:
		return s.schemaRef(t)
	case kind == reflect.Bool:
		return jsonObject{"type": "boolean"}
	case kind == reflect.Float64:
		return jsonObject{"type": "number"}
	}
	return jsonObject{"type": "integer"}
}

// schemaRef registers the schema of a struct, and returns a reference to it.
func (s schemaRegistry) schemaRef(t reflect.Type) jsonObject {
	name := t.String()
	if s[name] == nil {
		fields := jsonObject{}
		schema := jsonObject{"type": "object", "properties": fields}
		s[name] = schema // before its fields, which may refer to it
		required := s.addFields(t, fields)
		setRequired(schema, required)
	}
	return jsonObject{"$ref": "#/components/schemas/" + name}
}

// addFields adds the JSON fields of a struct to fields, also those of embedded structs. It returns the names of those
// that are never omitted.
func (s schemaRegistry) addFields(t reflect.Type, fields jsonObject) (required []string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" {
			requiredOfEmbedded := s.addFields(f.Type, fields)
			required = append(required, requiredOfEmbedded...)
			continue
		}
		if name == "-" || !f.IsExported() {
			continue
		}
		name = cmp.Or(name, f.Name)
		fields[name] = s.schemaFor(f.Type)
		if !strings.Contains(options, "omit") {
			required = append(required, name)
		}
	}
	return required
}
