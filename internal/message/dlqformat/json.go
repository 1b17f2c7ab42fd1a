package dlqformat

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"slices"
)

// Helpers for JSON in bodies and headers. A replay should change as little of a body as it can, so they keep the digits
// of numbers, and cut the text instead of encoding it again.

// decodeJSON decodes text, with numbers as [json.Number], and reports whether that worked.
func decodeJSON(text []byte, into any) bool {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode(into) == nil
}

// headerValue converts each [json.Number] in v to int64 or float64, which a header can hold. It changes lists and maps
// in place.
func headerValue(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64()
		return f
	case []any:
		for i := range v {
			v[i] = headerValue(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = headerValue(v[name])
		}
	}
	return v
}

// JSONMember finds a top-level member of a JSON object. Its value is object[start:end], and text is that value unquoted
// if it is a string. end is 0 if there is no such member.
func JSONMember(object []byte, name string) (text string, start, end int) {
	d := json.NewDecoder(bytes.NewReader(object))
	if first, _ := d.Token(); first != json.Delim('{') {
		return "", 0, 0
	}
	for d.More() {
		var value json.RawMessage
		key, err := d.Token()
		if err != nil || d.Decode(&value) != nil {
			break
		}
		if key == name {
			_ = json.Unmarshal(value, &text) // text stays empty unless the value is a string
			return text, int(d.InputOffset()) - len(value), int(d.InputOffset())
		}
	}
	return "", 0, 0
}

// removeJSONMembers returns the JSON object at the start of text, without the named members. originalLength is
// the object's length in text. It is 0 if there is no object, or nothing to remove.
func removeJSONMembers(text []byte, names ...string) (object []byte, originalLength int) {
	d := json.NewDecoder(bytes.NewReader(text))
	if open, _ := d.Token(); open != json.Delim('{') {
		return nil, 0
	}
	var kept [][]byte
	memberCount := 0
	for ; d.More(); memberCount++ {
		from := d.InputOffset()
		key, err := d.Token()
		if err != nil || d.Decode(new(json.RawMessage)) != nil {
			return nil, 0
		}
		if name, _ := key.(string); !slices.Contains(names, name) {
			kept = append(kept, bytes.TrimLeft(text[from:d.InputOffset()], ", \t\r\n"))
		}
	}
	if _, err := d.Token(); err != nil || len(kept) == memberCount {
		return nil, 0
	}
	return slices.Concat([]byte("{"), bytes.Join(kept, []byte(",")), []byte("}")), int(d.InputOffset())
}

// isJSONContainer reports whether text is a JSON object or array.
func isJSONContainer(text []byte) bool {
	text = bytes.TrimSpace(text)
	return json.Valid(text) && (text[0] == '{' || text[0] == '[')
}

// quotedText returns the content of a body that is one JSON string.
func quotedText(body []byte) ([]byte, bool) {
	var text string
	if len(body) == 0 || body[0] != '"' || json.Unmarshal(body, &text) != nil {
		return nil, false
	}
	return []byte(text), true
}

// quotedBase64 decodes a body that is one JSON string of base64, such as "e30=" with its quotes.
func quotedBase64(body []byte) ([]byte, bool) {
	text, isString := quotedText(body)
	decoded, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	return decoded, isString && err == nil
}
