package content

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"slices"
)

// singleElementIndex is the [Value.Branch] of an element that is not repeated. XML cannot tell such an element from a
// list of one item, so a path may give it the index 0.
const singleElementIndex = "0"

var errNotXML = errors.New("it is not valid XML")

func startsAsXML(text []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(text), []byte("<")) }

// XMLDecoder returns a decoder for the Text of a [Body]. It returns nil if the text does not begin like XML, or has a
// tag that would take too much memory.
func XMLDecoder(text []byte) *xml.Decoder {
	if !startsAsXML(text) || hasHugeTag(text) {
		return nil
	}
	d := xml.NewDecoder(bytes.NewReader(text))
	// The declaration may still name another charset, although Decode has converted the text to UTF-8.
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	return d
}

// xmlReader builds the tree of an XML document. Attributes and child elements become members, and those with the same
// name become one list.
type xmlReader struct {
	valueCounter
	tokens *xml.Decoder
}

// parseXML returns the tree of a text that begins like XML.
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

// hasHugeTag reports whether an element may have too many attributes. encoding/xml reads them all at once, before the
// limits of a tree can apply. No attribute contains a <, so this counts the = between one < and the next.
func hasHugeTag(text []byte) bool {
	const maxAttributes = 1 << 16
	for part := range bytes.SplitSeq(text, []byte("<")) {
		if len(part) > maxAttributes && bytes.Count(part, []byte("=")) > maxAttributes {
			return true
		}
	}
	return false
}

// element reads the content of an element whose start tag has been read. At depth 0, it reads the whole document.
func (r *xmlReader) element(attributes []xml.Attr, depth int) (*Value, error) {
	if len(attributes) > 0 {
		r.values += len(attributes) + 1 // each attribute becomes a value, and so may the element's text, as #text
	}
	if err := r.countValue(depth); err != nil {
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
		case xml.EndElement, nil: // nil is the end of the document
			v.closeElement(string(bytes.TrimSpace(text)), attributes)
			return v, nil
		}
	}
}

// closeElement completes v, which has an element's attributes and children as its members, with the element's own text.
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
			member.Branch = singleElementIndex
		}
	}
}

// isNilAttribute recognises xsi:nil="true", which is XML's way to write null.
func isNilAttribute(a xml.Attr) bool {
	return a.Name == xml.Name{Space: "http://www.w3.org/2001/XMLSchema-instance", Local: "nil"} && (a.Value == "true" || a.Value == "1")
}
