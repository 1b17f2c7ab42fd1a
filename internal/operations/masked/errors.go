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
	"github.com/holdfast-mq/holdfast/internal/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

var errorNameParts = []string{"err", "exception", "fault", "fail", "reason", "cause", "stack", "traceback", "backtrace"}

// errorFinder tells the headers and fields with errors from the message's data. Masking that too would hide an order
// number that happens to equal a hidden postcode.
type errorFinder struct {
	*redact.Masker
	failure  string
	maskData func(string) string // for a text that is no error
}

func (m *Message) errorFinder() errorFinder {
	return errorFinder{m.Masker, triage.Failure(m.original), m.MaskCredentials}
}

func isErrorName(name string) bool {
	lower := strings.ToLower(name)
	for _, part := range errorNameParts {
		at := strings.LastIndex(lower, part)
		// It must begin a word, unlike in "default" and "referrer".
		if at == 0 || at > 0 && (len(lower) != len(name) || lower[at-1] < 'a' || name[at] != lower[at]) {
			return true
		}
	}
	return slices.ContainsFunc(dlqformat.InUse().Error, func(custom string) bool {
		return strings.EqualFold(custom, name) || strings.HasSuffix(custom, "."+name)
	})
}

// maskText masks a text that is named as an error, or that has the message's error in it.
func (f errorFinder) maskText(text string, named bool) string {
	if named || f.failure != "" && strings.Contains(text, f.failure) {
		return f.Mask(text)
	}
	return f.maskData(text)
}

// maskJSON keeps all bytes but those of the texts that it masks.
func (f errorFinder) maskJSON(text []byte, named bool) (shown []byte, changed bool) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	enclosing := []bool{named}
	copied := 0
	for {
		start := int(d.InputOffset())
		token, err := d.Token()
		if err != nil {
			return append(shown, text[copied:]...), copied > 0
		}
		end := int(d.InputOffset())
		value, isText := token.(string)
		switch {
		case token == json.Delim('{'), token == json.Delim('['):
			enclosing = append(enclosing, named)
		case token == json.Delim('}'), token == json.Delim(']'):
			enclosing = enclosing[:len(enclosing)-1]
			named = enclosing[len(enclosing)-1]
		case !isText:
		case bytes.HasPrefix(bytes.TrimLeft(text[end:], " \t\r\n"), []byte(":")):
			named = enclosing[len(enclosing)-1] || isErrorName(value)
		default:
			if masked := f.maskText(value, named); masked != value {
				quoted, _ := json.Marshal(masked) // a string cannot fail
				shown = append(shown, text[copied:start+bytes.IndexByte(text[start:], '"')]...)
				shown = append(shown, quoted...)
				copied = end
			}
		}
	}
}

// maskErrorsInBody is for wrappers, which have the error beside the payload.
func (m *Message) maskErrorsInBody() {
	if m.maskBody(func(data string) string { return data }) {
		m.hiddenInBody = append(m.hiddenInBody, "values in an error")
	}
}

func (m *Message) maskBody(maskData func(string) string) (changed bool) {
	finder := m.errorFinder()
	finder.maskData = maskData
	if tree := m.body.BinaryTree(); tree != nil {
		changed = finder.maskTree(tree, false)
		m.body.SetTree(tree)
	} else {
		m.body.Text, changed = finder.maskJSON(m.body.Text, false)
	}
	return changed
}

func (f errorFinder) maskTree(v *content.Value, named bool) (changed bool) {
	if v.Kind == content.String {
		masked := f.maskText(v.Text, named)
		if masked == v.Text && f.maskText(v.Encoded, named) == v.Encoded {
			return false
		}
		v.Hide()
		return true
	}
	for _, child := range v.Children {
		changed = f.maskTree(child, named || isErrorName(child.Name)) || changed
	}
	return changed
}

func (m *Message) maskErrorsInHeaders(changed map[string]any) {
	finder := m.errorFinder()
	for name, value := range m.Headers {
		switch {
		case changed[name] != nil:
		case name == broker.HeaderErrorSHA256:
			if m.masksErrors || m.HasCredentials(finder.failure) {
				changed[name] = redact.Mask
			}
		case name == broker.HeaderFirstError:
			if shown := m.maskFirstError(triage.Text(value)); shown != triage.Text(value) {
				changed[name] = shown
			}
		case mayQuote(name):
			if shown, did := finder.maskHeader(value, isErrorName(name) || dlqformat.FailureField(name)); did {
				changed[name] = shown
			}
		}
	}
}

func (f errorFinder) maskHeader(value any, named bool) (shown any, changed bool) {
	switch plain := typed.Plain(value).(type) {
	case []any, map[string]any:
		text, changed := f.maskJSON([]byte(triage.Text(value)), named)
		if changed && json.Unmarshal(text, &shown) != nil {
			return redact.Mask, true
		}
		return shown, changed
	case []byte:
		if !utf8.Valid(plain) { // such as a serialized exception
			return redact.Mask, f.maskText(string(plain), named) != string(plain)
		}
		return f.maskHeader(string(plain), named)
	case string:
		masked := f.maskText(plain, named)
		if !named && strings.HasPrefix(masked, "{") {
			text, _ := f.maskJSON([]byte(masked), false)
			masked = string(text)
		}
		return masked, masked != plain
	}
	return nil, false
}
