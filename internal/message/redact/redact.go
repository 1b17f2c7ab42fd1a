// Package redact keeps private values, such as card numbers, out of what Holdfast shows of a message. The user names
// headers and fields to hide, and headers with credentials are hidden anyway. Where it cannot tell exactly where a
// value is, it hides more.
//
// Start with [Rules], which replaces values in headers and in a JSON body. [Rules.Message] does that for a body of any
// format. A [Masker] then finds the same values in texts that quote them, such as errors.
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

// Mask is the text that is shown in place of a hidden value.
const Mask = content.Mask

// WholeBody appears among the names of hidden values if the body is hidden entirely, because its hidden fields cannot
// be told from the others.
const WholeBody = "the whole body"

// Rules say which headers and fields to hide. Case never matters. A field matches at any depth of a body.
type Rules struct {
	headers []string   // in lower case
	fields  [][]string // the names along each field's path, in lower case

	// The rest is set on copies, during one call.

	// quoteDepth counts the JSON strings around the document that is being read. A string may quote a whole document.
	quoteDepth int
	// onlyNamed leaves a string visible although it seems to quote a hidden field.
	onlyNamed bool
}

// New returns the rules for some headers, and for some fields of bodies, such as card or customer.email.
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

// Names returns the names in a path, in lower case. It leaves out *, $ and the indexes of lists, since a rule matches
// at any depth and in every item.
func Names(path string) []string {
	return slices.DeleteFunc(strings.Split(strings.ToLower(path), "."), func(name string) bool { return strings.Trim(name, "*$0123456789") == "" })
}

// Header reports whether a header must be hidden: for its name, or because its value seems to contain a hidden field or
// header. text is the value as people read it. Celery, for example, copies a task's arguments into a header.
func (r Rules) Header(name string, value any, text string) bool {
	switch ownName, isHoldfasts := strings.CutPrefix(name, broker.HeaderPrefix); {
	case isHoldfasts && ownName == "unreadable":
		// The RabbitMQ driver keeps the raw bytes of headers that it cannot parse here. They may contain any header.
		return true
	case isHoldfasts && ownName != "aside", name == "x-death":
		// Holdfast's and RabbitMQ's records of a failure are hidden only if a rule names them. "aside" is no such
		// record: it has headers of the producer that the broker would refuse in their usual place.
		return slices.Contains(r.headers, name)
	}
	return r.isHiddenHeader(name) || r.mayQuoteField(text) || r.isJSONWithHidden(text, headersMember) || r.hasNestedHeader(reflect.ValueOf(value)) ||
		slices.ContainsFunc(r.headers, func(other string) bool { return strings.Contains(strings.ToLower(text), other+"=") }) // as in baggage
}

// maxQuoteDepth limits how deeply JSON is searched that is quoted in a string of other JSON. Each level may take as
// much time and memory as the whole body. A deeper document counts as hidden.
const maxQuoteDepth = 3

// isJSONWithHidden reports whether text is a JSON object or list with something to hide. path is where the document is
// assumed to lie: under headersMember, its members count as headers.
func (r Rules) isJSONWithHidden(text string, path ...string) bool {
	r.quoteDepth++
	return (strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")) && json.Valid([]byte(text)) &&
		(r.quoteDepth > maxQuoteDepth || len(r.redactJSON([]byte(text), path...).hidden) > 0)
}

func (r Rules) isHiddenHeader(name string) bool {
	return slices.Contains(r.headers, strings.ToLower(name)) || textfmt.IsCredentialName(name)
}

// hasNestedHeader reports whether a header's value is a table or a list that has, at any depth, an entry with the name
// of a hidden header. It uses reflection because each broker's client has its own types for tables.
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

// mayQuoteField reports whether text may be a printed object with a hidden field, in any syntax. It looks for the
// field's name as an XML tag, or followed by punctuation, as in card= or 'card':.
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

// Body returns a body without its hidden values, and the names of those. All other bytes stay as they are. It does not
// decode the body, and hides all of it if it is not JSON and may have a hidden field. See also [Rules.Message].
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
	// A binary body may have a hidden field without its name. Control characters count as binary, because protobuf may
	// be all ASCII.
	isBinary := len(r.fields) > 0 && (!utf8.Valid(body) || bytes.ContainsFunc(body, func(c rune) bool { return c < ' ' && c != '\t' && c != '\r' && c != '\n' }))
	mayHaveField := !isBinary && len(r.fields) > 0 && r.mayContainField(body)
	switch text := bytes.TrimPrefix(body, []byte("\ufeff")); { // without a byte order mark
	case (mayHaveField || mayRepeatHeaders(body)) && json.Valid(text):
		redactor := r.redactJSON(text)
		slices.Sort(redactor.hidden)
		if len(redactor.hidden) == 0 {
			return body, nil, nil
		}
		return append(redactor.out, text[redactor.copied:]...), slices.Compact(redactor.hidden), redactor.values
	case isBinary || mayHaveField:
		return []byte(Mask), []string{WholeBody}, []string{string(body)}
	}
	return body, nil, nil
}

// mayRepeatHeaders reports whether a body mentions headers. Libraries such as MassTransit repeat a message's headers in
// its body, where they must be hidden too. This runs for every body, so it avoids a lower-case copy: "eaders" matches
// both headers and Headers.
func mayRepeatHeaders(body []byte) bool {
	return bytes.Contains(body, []byte("eaders")) || bytes.Contains(body, []byte("EADERS"))
}

// redactJSON runs a jsonRedactor over a valid JSON text, which is assumed to lie at path.
func (r Rules) redactJSON(text []byte, path ...string) *jsonRedactor {
	w := &jsonRedactor{Rules: r, body: text, tokens: json.NewDecoder(bytes.NewReader(text))}
	w.tokens.UseNumber()
	w.value(path)
	return w
}

// mayContainField reports whether the last name of a hidden field occurs in body, or may be spelt there with \u
// escapes.
func (r Rules) mayContainField(body []byte) bool {
	body = bytes.ToLower(body)
	return bytes.Contains(body, []byte(`\u`)) || slices.ContainsFunc(r.fields, func(path []string) bool { return bytes.Contains(body, []byte(path[len(path)-1])) })
}

// maxPathDepth bounds the time that one body takes. Anything deeper is hidden.
const maxPathDepth = 64

// matchingRule returns the rule that hides the value at path, or "". A rule must end with the last name of path. Its
// other names must occur in path in order, but may have other names between them.
func (r Rules) matchingRule(path []string) (rule string) {
	if len(path) > maxPathDepth {
		return "what is nested too deeply"
	}
	for _, names := range r.fields {
		unmatched := names
		for _, name := range path[:len(path)-1] {
			if len(unmatched) > 1 && name == unmatched[0] {
				unmatched = unmatched[1:]
			}
		}
		if len(unmatched) == 1 && unmatched[0] == path[len(path)-1] {
			return strings.Join(names, ".")
		}
	}
	return ""
}

// jsonRedactor copies a JSON text, and replaces each hidden value with [Mask]. The text is valid, so it ignores the
// errors of its decoder.
type jsonRedactor struct {
	Rules
	body           []byte
	tokens         *json.Decoder
	out            []byte // the result up to the last mask; the caller appends body[copied:]
	copied         int
	hidden, values []string // for each mask, the rule or other reason, and the JSON that it has replaced
}

// value reads the next value, which lies at path, and masks what is hidden in it.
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
		_, _ = w.tokens.Token() // the closing bracket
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

// enter steps from path into the member with this name. It returns the member's path, or else the rule that hides it. A
// name with dots counts as several names.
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

// quotingText is the reason for hiding a whole string that seems to quote a hidden field or header.
const quotingText = "a text that contains a hidden field"

func (r Rules) quotesHidden(text string) bool {
	return r.mayQuoteField(text) || mayRepeatHeaders([]byte(text)) && r.isJSONWithHidden(text)
}

// headersMember is the end of a name such as headers or originalHeaders. The members within such a member count as
// headers.
const headersMember = "headers"

func (w *jsonRedactor) maskNextValue(rule string) {
	start := int(w.tokens.InputOffset())
	_ = w.tokens.Decode(new(json.RawMessage))
	w.mask(start, rule)
}

// mask replaces the value that was just read. start is the decoder's offset before that, which may still lie before a
// colon or a comma.
func (w *jsonRedactor) mask(start int, rule string) {
	start = len(w.body) - len(bytes.TrimLeft(w.body[start:], ":, \t\r\n"))
	w.out = append(append(w.out, w.body[w.copied:start]...), `"`+Mask+`"`...)
	w.copied = int(w.tokens.InputOffset())
	w.hidden = append(w.hidden, rule)
	w.values = append(w.values, string(w.body[start:w.copied]))
}
