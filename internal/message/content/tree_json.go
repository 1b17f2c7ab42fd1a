package content

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"
)

var (
	errNotJSON   = errors.New("it is not valid JSON")
	errAfterJSON = errors.New("only its first JSON value is read")
)

// parseFirstJSON returns the tree of the first JSON value in text. If more text follows, it returns both the tree and
// errAfterJSON.
func parseFirstJSON(text []byte) (*Value, error) {
	if json.Valid(text) {
		return parseValidJSON(text)
	}
	var first json.RawMessage
	if json.NewDecoder(bytes.NewReader(text)).Decode(&first) != nil {
		return nil, errNotJSON
	}
	tree, err := parseValidJSON(first)
	return tree, cmp.Or(err, errAfterJSON)
}

func parseValidJSON(text []byte) (*Value, error) { return (&jsonReader{rest: string(text)}).value() }

// jsonReader builds the tree of a text that is known to be valid JSON, so it checks neither syntax nor bounds. Maps
// from encoding/json would lose the order of members, and take fifty times the size of the text.
type jsonReader struct {
	valueCounter
	rest string // the text that is not read yet
}

// peek skips white space, commas and colons, and returns the first byte of the next token.
func (r *jsonReader) peek() byte {
	for r.rest[0] <= ' ' || r.rest[0] == ',' || r.rest[0] == ':' {
		r.rest = r.rest[1:]
	}
	return r.rest[0]
}

func (r *jsonReader) take(n int) string {
	token := r.rest[:n]
	r.rest = r.rest[n:]
	return token
}

func (r *jsonReader) value() (*Value, error) {
	if err := r.countValue(0); err != nil { // the depth is not counted, because json.Valid has limited it
		return nil, err
	}
	kind := Number
	switch r.peek() {
	case '{':
		return r.container(Object, '}')
	case '[':
		return r.container(List, ']')
	case '"':
		return stringValue(r.text()), nil
	case 't', 'f':
		kind = Bool
	case 'n':
		kind = Null
	}
	end := strings.IndexAny(r.rest, ",]} \t\r\n")
	if end < 0 {
		end = len(r.rest)
	}
	return &Value{Kind: kind, Text: r.take(end)}, nil
}

func (r *jsonReader) container(kind Kind, closing byte) (*Value, error) {
	v := &Value{Kind: kind}
	r.take(1) // the opening bracket
	for r.peek() != closing {
		var name string
		if kind == Object {
			name = r.text()
		}
		child, err := r.value()
		if err != nil {
			return nil, err
		}
		v.addMember(name, child)
	}
	r.take(1) // the closing bracket
	if kind == Object {
		v.keepLastMembers()
	}
	return v, nil
}

// text reads the string at which the reader stands, and returns it without its quotes and escapes.
func (r *jsonReader) text() string {
	end := 1
	for ; r.rest[end] != '"'; end++ {
		if r.rest[end] == '\\' {
			end++ // skip the escaped character
		}
	}
	quoted := r.take(end + 1)
	if !strings.Contains(quoted, `\`) && utf8.ValidString(quoted) {
		return quoted[1:end]
	}
	var text string
	_ = json.Unmarshal([]byte(quoted), &text) // it is valid
	return text
}

// JSON returns v as JSON. [Encode] accepts that as an edited text, unless the body is XML.
func (v *Value) JSON() []byte { return v.appendJSON(nil, inBodyOrder) }

// The orders in which appendJSON can write the members of an object.
const (
	inBodyOrder  = false
	sortedByName = true
)

func (v *Value) appendJSON(out []byte, sorted bool) []byte {
	brackets := "{}"
	switch v.Kind {
	case Null, Bool, Number:
		return append(out, v.Text...)
	case String, Untyped, Unreadable:
		return appendQuoted(out, v.Text)
	case List:
		brackets = "[]"
	}
	out = append(out, brackets[0])
	children := v.Children
	if sorted && v.Kind == Object {
		children = slices.SortedFunc(slices.Values(children), func(a, b *Value) int { return cmp.Compare(a.Name, b.Name) })
	}
	for i, child := range children {
		if i > 0 {
			out = append(out, ',')
		}
		if v.Kind == Object {
			out = append(appendQuoted(out, child.Name), ':')
		}
		out = child.appendJSON(out, sorted)
	}
	return append(out, brackets[1])
}

// appendQuoted appends text as a JSON string. Printable ASCII without quotes and backslashes needs no encoder.
func appendQuoted(out []byte, text string) []byte {
	if strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' }) {
		quoted, _ := marshalWithoutHTMLEscapes(text) // a string can always be encoded
		return append(out, quoted...)
	}
	return append(append(append(out, '"'), text...), '"')
}

// decodeGenericJSON decodes text into maps and slices, with exact numbers. It returns nil for invalid JSON.
func decodeGenericJSON(text []byte) (tree any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&tree) != nil {
		return nil
	}
	return tree
}

// marshalWithoutHTMLEscapes is json.Marshal, but leaves <, > and & as they are.
func marshalWithoutHTMLEscapes(tree any) ([]byte, error) {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	err := e.Encode(tree)
	return bytes.TrimSpace(out.Bytes()), err
}
