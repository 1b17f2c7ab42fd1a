package masked

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

// An error may quote a hidden value, and other libraries put their errors into headers, or into the body beside the
// payload. This file finds such errors, by the name of their field or by their text, and masks the values in them.

var errorNameParts = []string{"err", "exception", "fault", "fail", "reason", "cause", "stack", "traceback", "backtrace"}

// errorFinder masks hidden values in those headers and fields that contain an error, and not in the message's other
// data. There, an order number may equal a hidden postcode by chance, and should stay.
type errorFinder struct {
	*redact.Masker
	failure       string              // the message's error text
	maskOtherText func(string) string // is applied to a text that is no error
	custom        dlqformat.Custom
}

func (m *Message) errorFinder() errorFinder {
	return errorFinder{
		Masker: m.Masker, failure: triage.Failure(m.original), maskOtherText: m.MaskCredentials, custom: m.original.Message.Formats.Custom(),
	}
}

// isErrorName reports whether a header or field is named like an error, or is configured as the place of one.
func (f errorFinder) isErrorName(name string) bool {
	lower := strings.ToLower(name)
	for _, part := range errorNameParts {
		// The part must begin a word, unlike in "default" and "referrer".
		if at := strings.LastIndex(lower, part); at >= 0 && beginsWord(name, lower, at) {
			return true
		}
	}
	return slices.ContainsFunc(f.custom.Error, func(custom string) bool {
		return strings.EqualFold(custom, name) || strings.HasSuffix(custom, "."+name)
	})
}

// beginsWord reports whether a word of name begins at an index of lower, which is name in lower case.
func beginsWord(name, lower string, at int) bool {
	if at == 0 || len(lower) != len(name) { // if the lengths differ, the index does not fit name, so assume that it does
		return true
	}
	followsSeparator := lower[at-1] < 'a' // in ASCII, _ - . and the digits come before the lower-case letters
	isCapital := name[at] != lower[at]
	return followsSeparator || isCapital
}

// maskText masks the hidden values in text if that is an error, or contains the message's error. Here and below,
// isError says that the field, or one that encloses it, is named like an error.
func (f errorFinder) maskText(text string, isError bool) string {
	if isError || f.containsFailure(text) {
		return f.Mask(text)
	}
	return f.maskOtherText(text)
}

func (f errorFinder) containsFailure(text string) bool {
	return f.failure != "" && strings.Contains(text, f.failure)
}

// maskJSON applies maskText to each string value in a JSON text. It keeps all other bytes as they are, including
// anything after a syntax error.
func (f errorFinder) maskJSON(text []byte, isError bool) (shown []byte, changed bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	enclosing := []bool{isError} // a stack with isError of each open object or array
	copied := 0                  // text[:copied] is in shown already
	for {
		start := int(decoder.InputOffset())
		token, err := decoder.Token()
		if err != nil {
			return append(shown, text[copied:]...), copied > 0
		}
		end := int(decoder.InputOffset())
		value, isText := token.(string)
		switch {
		case token == json.Delim('{'), token == json.Delim('['):
			enclosing = append(enclosing, isError)
		case token == json.Delim('}'), token == json.Delim(']'):
			enclosing = enclosing[:len(enclosing)-1]
			isError = enclosing[len(enclosing)-1]
		case !isText: // numbers, booleans and null stay
		case bytes.HasPrefix(bytes.TrimLeft(text[end:], " \t\r\n"), []byte(":")): // the string is a member's name
			isError = enclosing[len(enclosing)-1] || f.isErrorName(value)
		default:
			if masked := f.maskText(value, isError); masked != value {
				quoted, _ := json.Marshal(masked) // a string cannot fail
				// start is where the previous token has ended. Keep the separators from there to the opening quote.
				shown = append(shown, text[copied:start+bytes.IndexByte(text[start:], '"')]...)
				shown = append(shown, quoted...)
				copied = end
			}
		}
	}
}

// maskErrorsInBody masks the hidden values in a body's errors. Some libraries dead-letter a wrapper, which has the
// error beside the payload.
func (m *Message) maskErrorsInBody() {
	keepData := func(data string) string { return data }
	changed := m.maskBody(keepData)
	if changed {
		m.hiddenInBody = append(m.hiddenInBody, "values in an error")
	}
}

// maskBody masks the errors in the body, and applies maskOtherText to its other texts.
func (m *Message) maskBody(maskOtherText func(string) string) (changed bool) {
	finder := m.errorFinder()
	finder.maskOtherText = maskOtherText
	const isError = false // of the body as a whole
	if tree := m.body.BinaryTree(); tree != nil {
		changed = finder.maskTree(tree, isError)
		m.body.SetTree(tree)
	} else {
		m.body.Text, changed = finder.maskJSON(m.body.Text, isError)
	}
	return changed
}

// maskTree is maskJSON for a binary format such as Avro. It hides a string as a whole if any part of it needs a mask.
func (f errorFinder) maskTree(v *content.Value, isError bool) (changed bool) {
	if v.Kind == content.String {
		masked := f.maskText(v.Text, isError)
		if masked == v.Text && f.maskText(v.Encoded, isError) == v.Encoded {
			return false
		}
		v.Hide()
		return true
	}
	for _, child := range v.Children {
		if f.maskTree(child, isError || f.isErrorName(child.Name)) {
			changed = true
		}
	}
	return changed
}

// maskErrorsInHeaders masks hidden values and credentials within the headers' texts. It adds each header that changes
// to maskedHeaders, which already has those that a rule hides.
func (m *Message) maskErrorsInHeaders(maskedHeaders map[string]any) {
	finder := m.errorFinder()
	for name, value := range m.Headers {
		switch {
		case maskedHeaders[name] != nil: // it is hidden as a whole
		case name == broker.HeaderErrorSHA256: // with the error's digest, somebody could confirm a guess of what is masked
			if m.mayMaskPartOf(finder.failure) {
				maskedHeaders[name] = redact.Mask
			}
		case name == broker.HeaderFirstError:
			if shown := m.maskedFirstError(triage.Text(value)); shown != triage.Text(value) {
				maskedHeaders[name] = shown
			}
		case mayQuoteData(name):
			if shown, isMasked := finder.maskHeader(value, finder.isErrorName(name) || dlqformat.FailureField(name, finder.custom)); isMasked {
				maskedHeaders[name] = shown
			}
		}
	}
}

// maskHeader is maskText for a header's value of any type. shown means nothing unless changed is true.
func (f errorFinder) maskHeader(value any, isError bool) (shown any, changed bool) {
	switch plain := typed.Plain(value).(type) {
	case []any, map[string]any:
		text, changed := f.maskJSON([]byte(triage.Text(value)), isError)
		if changed && json.Unmarshal(text, &shown) != nil {
			return redact.Mask, true
		}
		return shown, changed
	case []byte:
		if !utf8.Valid(plain) { // such as a serialized exception
			return redact.Mask, f.maskText(string(plain), isError) != string(plain)
		}
		return f.maskHeader(string(plain), isError)
	case string:
		masked := f.maskText(plain, isError)
		if !isError && strings.HasPrefix(masked, "{") { // the header may be JSON with an error in one of its fields
			text, _ := f.maskJSON([]byte(masked), isError)
			masked = string(text)
		}
		return masked, masked != plain
	}
	return nil, false
}
