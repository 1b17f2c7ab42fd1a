package dlqformat

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"slices"
)

// decodeJSON keeps the digits of numbers.
func decodeJSON(text []byte, into any) bool {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode(into) == nil
}

// headerValue gives the numbers in v the types of headers.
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

// JSONMember returns the text of a member, and where its value is. The end is 0 if there is none.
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
			_ = json.Unmarshal(value, &text) // other values have no text
			return text, int(d.InputOffset()) - len(value), int(d.InputOffset())
		}
	}
	return "", 0, 0
}

// removeJSONMembers returns the JSON object at the start of text without some members, and how many
// bytes it took in text. size is 0 if there is no object, or nothing to remove.
func removeJSONMembers(text []byte, names ...string) (object []byte, size int) {
	d := json.NewDecoder(bytes.NewReader(text))
	if open, _ := d.Token(); open != json.Delim('{') {
		return nil, 0
	}
	var kept [][]byte
	members := 0
	for ; d.More(); members++ {
		from := d.InputOffset()
		key, err := d.Token()
		if err != nil || d.Decode(new(json.RawMessage)) != nil {
			return nil, 0
		}
		if name, _ := key.(string); !slices.Contains(names, name) {
			kept = append(kept, bytes.TrimLeft(text[from:d.InputOffset()], ", \t\r\n"))
		}
	}
	if _, err := d.Token(); err != nil || len(kept) == members {
		return nil, 0
	}
	return slices.Concat([]byte("{"), bytes.Join(kept, []byte(",")), []byte("}")), int(d.InputOffset())
}

func isJSONContainer(text []byte) bool {
	text = bytes.TrimSpace(text)
	return json.Valid(text) && (text[0] == '{' || text[0] == '[')
}

func quotedText(body []byte) ([]byte, bool) {
	var text string
	if len(body) == 0 || body[0] != '"' || json.Unmarshal(body, &text) != nil {
		return nil, false
	}
	return []byte(text), true
}

func quotedBase64(body []byte) ([]byte, bool) {
	text, isString := quotedText(body)
	decoded, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	return decoded, isString && err == nil
}
