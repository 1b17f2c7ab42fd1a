package redact

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode/utf8"
)

// This file hides the values in a JSON body, and keeps all its other bytes. redact.go has the rules that decide which.

// Body returns a body without its hidden values, and the rules or other reasons that have hidden them. All other bytes
// stay as they are, except that a byte order mark may be dropped. Unlike [Rules.Message], it does not decode the body.
// So it hides all of a body that is not JSON and may have a hidden field.
func (r Rules) Body(body []byte) (shown []byte, hidden []string) {
	shown, hidden, _ = r.redactBody(body)
	return shown, hidden
}

// Values returns the values that [Rules.Body] hides.
func (r Rules) Values(body []byte) []string {
	_, _, values := r.redactBody(body)
	return values
}

func (r Rules) redactBody(body []byte) (shown []byte, hidden, values []string) {
	hidesFields := len(r.fields) > 0
	isBinary := hidesFields && looksBinary(body) // binary data may have a field's value without its name
	mayHaveField := hidesFields && !isBinary && r.mayContainField(body)
	text := bytes.TrimPrefix(body, []byte("\ufeff")) // without a byte order mark
	needsSearch := mayHaveField || mayRepeatHeaders(body)
	switch {
	case needsSearch && json.Valid(text):
		redactor := r.redactJSON(text)
		if len(redactor.reasons) == 0 {
			return body, nil, nil
		}
		slices.Sort(redactor.reasons)
		return append(redactor.out, text[redactor.copied:]...), slices.Compact(redactor.reasons), redactor.values
	case isBinary || mayHaveField: // it is not JSON, so a field's value cannot be located
		return []byte(Mask), []string{WholeBody}, []string{string(body)}
	}
	return body, nil, nil
}

// looksBinary reports whether body is not UTF-8, or has control characters. The second test catches protobuf, which may
// be all ASCII.
func looksBinary(body []byte) bool {
	isControl := func(c rune) bool { return c < ' ' && c != '\t' && c != '\r' && c != '\n' }
	return !utf8.Valid(body) || bytes.ContainsFunc(body, isControl)
}

// mayRepeatHeaders reports whether a body mentions headers. Libraries such as MassTransit repeat a message's headers in
// its body, where they must be hidden too. This runs for every body, so it avoids a lower-case copy: "eaders" matches
// both headers and Headers.
func mayRepeatHeaders(body []byte) bool {
	return bytes.Contains(body, []byte("eaders")) || bytes.Contains(body, []byte("EADERS"))
}

// mayContainField reports whether the last name of a hidden field occurs in body, or may be spelt there with \u
// escapes.
func (r Rules) mayContainField(body []byte) bool {
	body = bytes.ToLower(body)
	occurs := func(path []string) bool { return bytes.Contains(body, []byte(path[len(path)-1])) }
	return bytes.Contains(body, []byte(`\u`)) || slices.ContainsFunc(r.fields, occurs)
}

// jsonRedactor copies a JSON text, and replaces each hidden value with [Mask]. The text is valid, so it ignores the
// errors of its decoder.
type jsonRedactor struct {
	Rules
	body            []byte
	tokens          *json.Decoder
	out             []byte // the result up to the last mask; the caller appends body[copied:]
	copied          int
	reasons, values []string // for each mask, the rule or other reason, and the JSON that it has replaced
}

// redactJSON runs a jsonRedactor over a valid JSON text, which is assumed to lie at path.
func (r Rules) redactJSON(text []byte, path ...string) *jsonRedactor {
	w := &jsonRedactor{Rules: r, body: text, tokens: json.NewDecoder(bytes.NewReader(text))}
	w.tokens.UseNumber()
	w.value(path)
	return w
}

// value reads the next value, which lies at path, and masks what is hidden in it.
func (w *jsonRedactor) value(path []string) {
	start := int(w.tokens.InputOffset())
	switch token, _ := w.tokens.Token(); token := token.(type) {
	case string:
		if w.quotesHidden(token) {
			w.mask(start, reasonQuotesField)
		}
	case json.Delim:
		for w.tokens.More() {
			if token == '{' {
				w.member(path)
			} else {
				w.value(path)
			}
		}
		_, _ = w.tokens.Token() // the closing bracket
	}
}

func (w *jsonRedactor) member(path []string) {
	key, _ := w.tokens.Token()
	name, _ := key.(string)
	if inner, rule := w.enterOrHide(path, name); rule != "" {
		w.maskNextValue(rule)
	} else {
		w.value(inner)
	}
}

func (w *jsonRedactor) maskNextValue(rule string) {
	start := int(w.tokens.InputOffset())
	_ = w.tokens.Decode(new(json.RawMessage))
	w.mask(start, rule)
}

// mask replaces the value that was just read. start is the decoder's offset before that, which may still lie before a
// colon or a comma.
func (w *jsonRedactor) mask(start int, rule string) {
	start = len(w.body) - len(bytes.TrimLeft(w.body[start:], ":, \t\r\n"))
	w.out = append(w.out, w.body[w.copied:start]...)
	w.out = append(w.out, `"`+Mask+`"`...)
	w.copied = int(w.tokens.InputOffset())
	w.reasons = append(w.reasons, rule)
	w.values = append(w.values, string(w.body[start:w.copied]))
}
