// Package redact replaces sensitive values in a message. It errs on the side of hiding too much.
package redact

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

// Mask stands for a hidden value.
const Mask = content.Mask

// WholeBody names a body that is hidden entirely, because its fields cannot be told apart.
const WholeBody = "the whole body"

// Rules say what to hide. Case never matters.
type Rules struct {
	headers    []string
	fields     [][]string // the names along each path
	quoteDepth int        // how many texts are around the document that is being read
	onlyNamed  bool       // leave the texts that contain hidden fields
}

// New returns the rules for some headers, and for some fields of JSON bodies, such as card or customer.email.
func New(headers, fields []string) (r Rules) {
	for _, name := range headers {
		r.headers = append(r.headers, strings.ToLower(name))
	}
	for _, path := range fields {
		if names := Names(path); len(names) > 0 {
			r.fields = append(r.fields, names)
		}
	}
	return r
}

// Names returns the names in a path. It leaves out wildcards and positions in lists, since a rule covers them all.
func Names(path string) []string {
	return slices.DeleteFunc(strings.Split(strings.ToLower(path), "."), func(name string) bool { return strings.Trim(name, "*$0123456789") == "" })
}

// Header reports whether a header is hidden. text is its value as people read it: Celery, for one, copies a task's arguments into a header.
func (r Rules) Header(name string, value any, text string) bool {
	switch own, is := strings.CutPrefix(name, broker.HeaderPrefix); {
	case is && own == "unreadable": // the bytes of any headers
		return true
	case is && own != "aside", name == "x-death":
		return slices.Contains(r.headers, name)
	}
	return r.isHiddenHeader(name) || r.mayQuoteField(text) || r.hiddenInJSON(text, headersMember) || r.hasNestedHeader(reflect.ValueOf(value)) ||
		slices.ContainsFunc(r.headers, func(other string) bool { return strings.Contains(strings.ToLower(text), other+"=") }) // as in baggage
}

// maxQuoteDepth bounds the documents in texts in documents. Each may take as much time and memory as the whole body.
const maxQuoteDepth = 3

// hiddenInJSON reports whether a text is a JSON document with something to hide, if that stood at path.
func (r Rules) hiddenInJSON(text string, path ...string) bool {
	r.quoteDepth++
	return (strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")) && json.Valid([]byte(text)) &&
		(r.quoteDepth > maxQuoteDepth || len(r.redactJSON([]byte(text), path...).hidden) > 0)
}

func (r Rules) isHiddenHeader(name string) bool {
	return slices.Contains(r.headers, strings.ToLower(name)) || textfmt.IsCredentialName(name)
}

// hasNestedHeader reports whether a table or a list has an entry with the name of a hidden header. Each broker has its own types for them.
func (r Rules) hasNestedHeader(v reflect.Value) bool {
	switch kind := v.Kind(); {
	case kind == reflect.Interface:
		return r.hasNestedHeader(v.Elem())
	case kind == reflect.Map, kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for key, entry := range v.Seq2() {
			if key.Kind() == reflect.String && r.isHiddenHeader(key.String()) || r.hasNestedHeader(entry) {
				return true
			}
		}
	}
	return false
}

// mayQuoteField reports whether a text may be a document with one of the fields.
func (r Rules) mayQuoteField(text string) bool {
	if len(r.fields) == 0 || r.onlyNamed {
		return false
	}
	text = strings.ToLower(text)
	for _, path := range r.fields {
		if strings.Contains(text, "<"+path[len(path)-1]) {
			return true
		}
		for _, after := range strings.Split(text, path[len(path)-1])[1:] {
			after = strings.TrimLeft(after, " \t")
			if after != "" && strings.IndexByte(`"'\=:[]%>&`, after[0]) >= 0 {
				return true
			}
		}
	}
	return false
}

// Body returns a body without its hidden values, and the names of those. All other bytes stay as they are.
func (r Rules) Body(body []byte) (shown []byte, hidden []string) {
	shown, hidden, _ = r.redactBody(body)
	return shown, hidden
}

// Values returns what [Rules.Body] leaves out.
func (r Rules) Values(body []byte) []string {
	_, _, values := r.redactBody(body)
	return values
}

func (r Rules) redactBody(body []byte) (shown []byte, hidden, values []string) {
	// Protocol buffers may be all ASCII.
	binary := len(r.fields) > 0 && (!utf8.Valid(body) || bytes.ContainsFunc(body, func(c rune) bool { return c < ' ' && c != '\t' && c != '\r' && c != '\n' }))
	fields := !binary && len(r.fields) > 0 && r.mayContainField(body)
	switch text := bytes.TrimPrefix(body, []byte("\ufeff")); {
	case (fields || repeatsHeaders(body)) && json.Valid(text):
		w := r.redactJSON(text)
		slices.Sort(w.hidden)
		if len(w.hidden) == 0 {
			return body, nil, nil
		}
		return append(w.out, text[w.copied:]...), slices.Compact(w.hidden), w.values
	case binary || fields:
		return []byte(Mask), []string{WholeBody}, []string{string(body)}
	}
	return body, nil, nil
}

// repeatsHeaders is quick, because it sees every body. MassTransit, for one, repeats a message's headers in its body.
func repeatsHeaders(body []byte) bool {
	return bytes.Contains(body, []byte("eaders")) || bytes.Contains(body, []byte("EADERS"))
}

func (r Rules) redactJSON(text []byte, path ...string) *jsonRedactor {
	w := &jsonRedactor{Rules: r, body: text, tokens: json.NewDecoder(bytes.NewReader(text))}
	w.tokens.UseNumber()
	w.value(path)
	return w
}

func (r Rules) mayContainField(body []byte) bool {
	body = bytes.ToLower(body)
	return bytes.Contains(body, []byte(`\u`)) || slices.ContainsFunc(r.fields, func(path []string) bool { return bytes.Contains(body, []byte(path[len(path)-1])) })
}

// maxPathDepth bounds the time that one body takes.
const maxPathDepth = 64

// matchingRule returns the rule that ends with the last name of a path, and whose other names occur in it in order.
func (r Rules) matchingRule(path []string) (rule string) {
	if len(path) > maxPathDepth {
		return "what is nested too deeply"
	}
	for _, names := range r.fields {
		rest := names
		for _, name := range path[:len(path)-1] {
			if len(rest) > 1 && name == rest[0] {
				rest = rest[1:]
			}
		}
		if len(rest) == 1 && rest[0] == path[len(path)-1] {
			return strings.Join(names, ".")
		}
	}
	return ""
}

// jsonRedactor copies a valid JSON text, so its decoder cannot fail.
type jsonRedactor struct {
	Rules
	body           []byte
	tokens         *json.Decoder
	out            []byte
	copied         int // how much of body is in out
	hidden, values []string
}

func (w *jsonRedactor) value(path []string) {
	start := int(w.tokens.InputOffset())
	switch token, _ := w.tokens.Token(); token := token.(type) {
	case string:
		if w.quotesHidden(token) {
			w.mask(start, quotingText)
		}
	case json.Delim:
		for w.tokens.More() {
			if token == '{' {
				w.member(path)
			} else {
				w.value(path)
			}
		}
		_, _ = w.tokens.Token()
	}
}

func (w *jsonRedactor) member(path []string) {
	key, _ := w.tokens.Token()
	name, _ := key.(string)
	if inner, rule := w.enter(path, name); rule != "" {
		w.maskNextValue(rule)
	} else {
		w.value(inner)
	}
}

// enter returns the path of a member, or the rule that hides it.
func (r Rules) enter(path []string, name string) (inner []string, rule string) {
	if r.isHiddenHeader(name) && slices.ContainsFunc(path, func(outer string) bool { return strings.HasSuffix(outer, headersMember) }) {
		return nil, "a header in the body"
	}
	for name := range strings.SplitSeq(strings.ToLower(name), ".") {
		path = append(path, name)
		if rule := r.matchingRule(path); rule != "" {
			return nil, rule
		}
	}
	return path, ""
}

const quotingText = "a text that contains a hidden field"

func (r Rules) quotesHidden(text string) bool {
	return r.mayQuoteField(text) || repeatsHeaders([]byte(text)) && r.hiddenInJSON(text)
}

// headersMember ends the name of a member whose own members count as headers.
const headersMember = "headers"

// maskNextValue masks the next value.
func (w *jsonRedactor) maskNextValue(name string) {
	start := int(w.tokens.InputOffset())
	_ = w.tokens.Decode(new(json.RawMessage))
	w.mask(start, name)
}

// mask replaces the value that was just read. start may be before its colon or comma.
func (w *jsonRedactor) mask(start int, name string) {
	start = len(w.body) - len(bytes.TrimLeft(w.body[start:], ":, \t\r\n"))
	w.out = append(append(w.out, w.body[w.copied:start]...), `"`+Mask+`"`...)
	w.copied = int(w.tokens.InputOffset())
	w.hidden = append(w.hidden, name)
	w.values = append(w.values, string(w.body[start:w.copied]))
}
