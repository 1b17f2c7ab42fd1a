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

// sendsWholeBody reports whether the user has asked that a replay sends the body as it is (--payload-field body).
func sendsWholeBody() bool { return slices.Contains(InUse().Payload, wholeBody) }

// object has the members of a JSON object byte for byte, by their names in lower case and without separators.
type object map[string]json.RawMessage

var withoutSeparators = strings.NewReplacer("_", "", "-", "")

// normalName returns a member's name as a key of [object].
func normalName(name string) string { return withoutSeparators.Replace(strings.ToLower(name)) }

// parseObject leaves out members that are null. It returns no members for anything but an object.
func parseObject(text []byte) object {
	all := members(text)
	o := make(object, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		o[normalName(name)] = all[name]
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
	return textOf(v)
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
