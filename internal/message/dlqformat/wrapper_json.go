package dlqformat

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// A setting such as --error-header or --payload-field names a field of the body as body.FIELD, with more dots for nested
// ones.
const (
	wholeBody  = "body"
	bodyPrefix = wholeBody + "."
)

func isBodyField(name string) bool { return strings.HasPrefix(name, bodyPrefix) }

// sendsWholeBody reports whether the user has asked that a replay sends the body as it is (--payload-field body).
func (c Custom) sendsWholeBody() bool { return slices.Contains(c.Payload, wholeBody) }

// object holds the members of a JSON object, with their values byte for byte. Its keys are in lower case and without
// separators, so that "originalTopic" and "original_topic" are both found as "originaltopic".
type object map[string]json.RawMessage

var withoutSeparators = strings.NewReplacer("_", "", "-", "")

// normalName returns a member's name as a key of [object].
func normalName(name string) string { return withoutSeparators.Replace(strings.ToLower(name)) }

// parseObject returns the members of a JSON object, except those that are null. For any other text, the result is
// empty.
func parseObject(text []byte) object {
	all := members(text)
	o := make(object, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) { // sorted, because two names may give the same key
		o[normalName(name)] = all[name]
	}
	return o
}

// members is like [parseObject], but keeps the names as they are written. It skips a byte order mark.
func members(text []byte) (all map[string]json.RawMessage) {
	_ = json.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), &all) // anything but an object has no members
	maps.DeleteFunc(all, func(_ string, v json.RawMessage) bool { return string(v) == "null" })
	return all
}

// first returns the value of the first of these members that o has, or nil.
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
	// An object has no text, so it need not be decoded.
	if len(value) == 0 || value[0] == '{' || !decodeJSON(value, &v) {
		return ""
	}
	return textOf(v)
}

// configuredField returns the first field of body that one of these settings names, such as "body.meta.error", or nil.
// It skips the settings that name a header.
func configuredField(body []byte, settings []string) json.RawMessage {
	for _, setting := range settings {
		path, isField := strings.CutPrefix(setting, bodyPrefix)
		if !isField {
			continue
		}
		path, _, _ = strings.Cut(path, ":") // an encoding may follow, as in body.order:base64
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
