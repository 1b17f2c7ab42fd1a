package dlqformat

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// A setting names a field of the body as body.FIELD, with more dots for nested ones.
const (
	wholeBody  = "body"
	bodyPrefix = wholeBody + "."
)

func isBodyField(name string) bool { return strings.HasPrefix(name, bodyPrefix) }

// object has the members of a JSON object byte for byte, by their names in lower case and without separators.
type object map[string]json.RawMessage

var withoutSeparators = strings.NewReplacer("_", "", "-", "")

// parseObject leaves out members that are null. It returns no members for anything but an object.
func parseObject(text []byte) object {
	all := members(text)
	o := make(object, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		o[withoutSeparators.Replace(strings.ToLower(name))] = all[name]
	}
	return o
}

func members(text []byte) (all map[string]json.RawMessage) {
	_ = json.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), &all) // other values have none
	maps.DeleteFunc(all, func(_ string, v json.RawMessage) bool { return string(v) == "null" })
	return all
}

func (o object) first(names ...string) json.RawMessage {
	for _, name := range names {
		if v := o[name]; v != nil {
			return v
		}
	}
	return nil
}

func (o object) text(names ...string) string { return jsonText(o.first(names...)) }

// jsonText reads a string or a number, and returns "" for any other value.
func jsonText(value json.RawMessage) string {
	var v any
	if len(value) == 0 || value[0] == '{' || !decodeJSON(value, &v) {
		return ""
	}
	return table{"": v}.text("")
}

// namedField returns the first field of body that one of these settings names, or nil.
func namedField(body []byte, settings []string) json.RawMessage {
	for _, setting := range settings {
		path, isField := strings.CutPrefix(setting, bodyPrefix)
		if !isField {
			continue
		}
		path, _, _ = strings.Cut(path, ":")
		value := body
		for name := range strings.SplitSeq(path, ".") {
			value = members(value)[name]
		}
		if value != nil {
			return value
		}
	}
	return nil
}

func isJSONContainer(text []byte) bool {
	text = bytes.TrimSpace(text)
	return json.Valid(text) && (text[0] == '{' || text[0] == '[')
}
