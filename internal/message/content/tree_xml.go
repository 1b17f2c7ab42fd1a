package content

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"slices"
)

// onlyElement is the Branch of an element that is not repeated, since XML cannot tell it from a list of one.
const onlyElement = "0"

var errNotXML = errors.New("it is not valid XML")

func startsAsXML(text []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(text), []byte("<")) }

// XMLDecoder reads the Text of a [Body]. It is nil if that does not begin like XML, or would take too much memory.
func XMLDecoder(text []byte) *xml.Decoder {
	if !startsAsXML(text) || hasHugeTag(text) {
		return nil
	}
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	return d
}

// xmlReader makes members of attributes and child elements, and a list of repeated ones.
type xmlReader struct {
	valueCounter
	tokens *xml.Decoder
}

func parseXML(text []byte) (*Value, error) {
	d := XMLDecoder(text)
	if d == nil {
		return nil, errors.New("one of its elements has more than 65,536 attributes")
	}
	document, err := (&xmlReader{tokens: d}).element(nil, 0)
	if err != nil {
		return nil, err
	}
	document.xmlDocument = true
	return document, nil
}

// hasHugeTag is needed because the decoder reads all attributes of an element at once. No attribute contains a <.
func hasHugeTag(text []byte) bool {
	const mostAttributes = 1 << 16
	for part := range bytes.SplitSeq(text, []byte("<")) {
		if len(part) > mostAttributes && bytes.Count(part, []byte("=")) > mostAttributes {
			return true
		}
	}
	return false
}

func (r *xmlReader) element(attributes []xml.Attr, depth int) (*Value, error) {
	if len(attributes) > 0 {
		r.values += len(attributes) + 1 // and its own text
	}
	if err := r.count(depth); err != nil {
		return nil, err
	}
	v := &Value{Kind: Object}
	for _, a := range attributes {
		v.addMember(a.Name.Local, &Value{Kind: Untyped, Text: a.Value})
	}
	var text []byte
	for {
		token, err := r.tokens.Token()
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, errNotXML
		}
		switch t := token.(type) {
		case xml.StartElement:
			child, err := r.element(t.Attr, depth+1)
			if err != nil {
				return nil, err
			}
			v.addMember(t.Name.Local, child)
		case xml.CharData:
			text = append(text, t...)
		case xml.EndElement, nil:
			v.closeElement(string(bytes.TrimSpace(text)), attributes)
			return v, nil
		}
	}
}

func (v *Value) closeElement(text string, attributes []xml.Attr) {
	switch {
	case len(v.Children) == 0:
		*v = Value{Kind: Untyped, Text: text}
	case text != "":
		v.Own = &Value{Kind: Untyped, Text: text}
		v.addMember("#text", v.Own)
	case slices.ContainsFunc(attributes, isNilAttribute):
		v.Own = nullValue()
	}
	v.groupRepeated()
	for _, member := range v.Children {
		if member.Kind != List {
			member.Branch = onlyElement
		}
	}
}

func isNilAttribute(a xml.Attr) bool {
	return a.Name == xml.Name{Space: "http://www.w3.org/2001/XMLSchema-instance", Local: "nil"} && (a.Value == "true" || a.Value == "1")
}
