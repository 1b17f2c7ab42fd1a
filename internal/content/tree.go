package content

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
)

// Tree returns the body as map[string]any, []any, string, json.Number, bool and nil. It is nil if the body has no
// structure. In XML, attributes and child elements are members, and repeated ones are a list.
func (b Body) Tree() any {
	if d := XMLDecoder(b.Text); d != nil {
		tree, _ := xmlTree(d, nil, 0) // nil if it is invalid
		return tree
	}
	return jsonTree(b.Text)
}

func jsonTree(text []byte) (tree any) {
	d := json.NewDecoder(bytes.NewReader(text))
	if d.UseNumber(); d.Decode(&tree) != nil {
		return nil
	}
	return tree
}

func marshal(tree any) ([]byte, error) {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	err := e.Encode(tree)
	return bytes.TrimSpace(out.Bytes()), err
}

// XMLDecoder reads the Text of a [Body]. It is nil if that does not begin like XML.
func XMLDecoder(text []byte) *xml.Decoder {
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("<")) {
		return nil
	}
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	return d
}

func xmlTree(d *xml.Decoder, attributes []xml.Attr, depth int) (any, error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	members, text := map[string]any{}, []byte{}
	for _, a := range attributes {
		addMember(members, a.Name.Local, a.Value)
	}
	for {
		token, err := d.Token()
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		switch t := token.(type) {
		case xml.StartElement:
			child, err := xmlTree(d, t.Attr, depth+1)
			if err != nil {
				return nil, err
			}
			addMember(members, t.Name.Local, child)
		case xml.CharData:
			text = append(text, t...)
		case xml.EndElement, nil:
			if text = bytes.TrimSpace(text); len(members) == 0 {
				return string(text), nil
			}
			if len(text) > 0 {
				members["#text"] = string(text)
			}
			return members, nil
		}
	}
}

func addMember(members map[string]any, name string, value any) {
	switch was := members[name].(type) {
	case nil:
		members[name] = value
	case []any:
		members[name] = append(was, value)
	default:
		members[name] = []any{was, value}
	}
}
