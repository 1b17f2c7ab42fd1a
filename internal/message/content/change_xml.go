package content

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/xml"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file applies a [Change] to XML. It locates every element and attribute in the text, and replaces only the bytes
// that change. A path has a dot before each name, as in .lines.0.sku, and each step cuts one name off its front. Start
// with changeXML.

// xmlNode locates an element or an attribute in a valid text.
type xmlNode struct {
	prefix, name string // the prefix includes its colon
	// Offsets into the text. The content lies between an element's tags, or between an attribute's quotes.
	start, contentStart, contentEnd, end int
	attribute                            bool
	children                             []*xmlNode // attributes first
}

var (
	// xmlAttribute has three groups: the prefix with its colon, the name, and the value with its quotes.
	xmlAttribute = regexp.MustCompile(`\s*([^\s=:]+:|)([^\s=]+)\s*=\s*("[^"]*"|'[^']*')`)
	xmlName      = regexp.MustCompile(`^[\pL_][\pL\pN_.-]*$`)

	errXMLName = errors.New("the new name is not valid in XML")
	errHasText = errors.New("the element has a text, so it cannot get a child")
)

func (n *xmlNode) selfClosing() bool { return n.contentStart == n.end }

// readChildren reads up to the end tag of n, whose start tag d has just read. For the document, it reads to the end.
func (n *xmlNode) readChildren(d *xml.Decoder, text []byte) {
	for {
		start := int(d.InputOffset())
		token, _ := d.RawToken() // parseXML has checked the text
		switch t := token.(type) {
		case xml.StartElement:
			prefix := strings.TrimPrefix(t.Name.Space+":", ":") // empty if the name has none
			child := &xmlNode{prefix: prefix, name: t.Name.Local, start: start, contentStart: int(d.InputOffset())}
			child.readAttributes(text)
			child.readChildren(d, text)
			n.children = append(n.children, child)
		case xml.EndElement, nil:
			n.contentEnd = start
			n.end = int(d.InputOffset())
			return
		}
	}
}

func (n *xmlNode) readAttributes(text []byte) {
	tag := text[n.start:n.contentStart]
	for _, at := range xmlAttribute.FindAllSubmatchIndex(tag, -1) {
		whole, prefix, name, quoted := at[0:2], at[2:4], at[4:6], at[6:8] // each is a start and an end within tag
		a := &xmlNode{
			prefix:       string(tag[prefix[0]:prefix[1]]),
			name:         string(tag[name[0]:name[1]]),
			attribute:    true,
			start:        n.start + whole[0],
			contentStart: n.start + quoted[0] + 1,
			contentEnd:   n.start + quoted[1] - 1,
			end:          n.start + whole[1],
		}
		if a.prefix != "xmlns:" { // the declaration of a prefix is not a field
			n.children = append(n.children, a)
		}
	}
}

func (s *splicer) changeXML() error {
	tree, err := parseXML(s.text)
	if err != nil || tree.XMLRoot() == nil {
		return cmp.Or(err, errNotXML)
	}
	document := &xmlNode{}
	document.readChildren(XMLDecoder(s.text), s.text)
	root := document.children[0]              // XMLRoot has shown that it exists
	path, _ := cutName("."+s.Path, root.name) // a path may leave out the root's name
	switch {
	case path == "" && (s.Verb == Remove || s.Verb == Move):
		return errors.New("XML needs its root element")
	case s.Verb == Convert:
		return errors.New("the values of XML have no types")
	}
	to, _ := cutName("."+s.Value, root.name) // only a Move reads from and to
	s.from, s.to = splitMove(path, to)
	return s.changeNode(document, root, path)
}

// changeChildren applies the change to each child of parent to which path leads. If no child has the name, a Set may
// add an element.
func (s *splicer) changeChildren(parent *xmlNode, path string) error {
	matchesSoFar := 0
	for _, child := range parent.children {
		rest, matches := cutName(path, child.name)
		if !matches {
			continue
		}
		// Children with the same name count as a list, so an index or * may follow the name.
		rest, chosen := cutExactName(rest, strconv.Itoa(matchesSoFar))
		matchesSoFar++
		if !chosen && leadingIndexPattern.MatchString(rest) { // the index of another child
			continue
		}
		if strings.HasPrefix(rest, ".*") && parent.countUpToTwo(child.name) > 1 { // after a single child, * means a member
			rest, _ = cutExactName(rest, "*")
		}
		if err := s.changeNode(parent, child, rest); err != nil {
			return err
		}
	}
	if name, adds := s.memberToAdd(path); adds && matchesSoFar == 0 && !parent.attribute {
		return s.addElement(parent, name)
	}
	return nil
}

// countUpToTwo returns the number of children with this name, but at most 2.
func (n *xmlNode) countUpToTwo(name string) (found int) {
	for i := 0; i < len(n.children) && found < 2; i++ {
		if n.children[i].name == name {
			found++
		}
	}
	return found
}

func (n *xmlNode) hasElements() bool {
	return slices.ContainsFunc(n.children, func(child *xmlNode) bool { return !child.attribute })
}

// changeNode applies the change at path within n, or to n itself if path is empty.
func (s *splicer) changeNode(parent, n *xmlNode, path string) error {
	setsOwnText := s.Verb == Set && path == ".#text" // the name for the text beside an element's attributes
	switch {
	case s.Verb == Move && path == s.from:
		return s.moveXML(n)
	case s.Verb == Move && len(path) < len(s.from):
		// The last step has skipped the point where the move's paths part: they differ in an index, or within a name.
		return errors.New("in XML, an element cannot move between the items of a list")
	case path != "" && !setsOwnText:
		return s.changeChildren(n, path)
	case s.Verb == Remove:
		return s.replace(n.start, n.end, "")
	case s.Verb == Rename:
		return s.renameNode(parent, n)
	case n.hasElements(): // from here on, the verb is Set
		return ErrObject
	}
	text, err := s.xmlText()
	if err != nil {
		return err
	}
	return s.setContent(n, n.contentStart, text)
}

// setContent replaces the content of n from the offset from to its end, so from = n.contentEnd appends. It also removes
// an attribute xsi:nil, with which a consumer would ignore the content.
func (s *splicer) setContent(n *xmlNode, from int, text string) error {
	for _, a := range n.children {
		if a.attribute && a.name == "nil" && a.prefix != "" {
			if err := s.replace(a.start, a.end, ""); err != nil {
				return err
			}
		}
	}
	if n.selfClosing() {
		return s.replace(n.end-len("/>"), n.end, ">"+text+"</"+n.prefix+n.name+">")
	}
	return s.replace(from, n.contentEnd, text)
}

// addElement appends an element with the change's value to parent. It gets the namespace prefix of its last sibling,
// unless that declares a namespace of its own, and otherwise the prefix of parent.
func (s *splicer) addElement(parent *xmlNode, name string) error {
	if !xmlName.MatchString(name) {
		return errXMLName
	}
	if s.hasOnlyText(parent) {
		return errHasText
	}
	prefix := parent.prefix
	if parent.hasElements() {
		if last := parent.children[len(parent.children)-1]; !s.declaresNamespace(last) {
			prefix = last.prefix
		}
	}
	text, err := s.xmlText()
	if err != nil {
		return err
	}
	return s.setContent(parent, parent.contentEnd, "<"+prefix+name+">"+text+"</"+prefix+name+">")
}

// hasOnlyText reports whether the element n has a text and no child elements.
func (s *splicer) hasOnlyText(n *xmlNode) bool {
	return !n.hasElements() && len(bytes.TrimSpace(s.text[n.contentStart:n.contentEnd])) > 0
}

func (s *splicer) declaresNamespace(n *xmlNode) bool {
	return bytes.Contains(s.text[n.start:n.contentStart], []byte("xmlns"))
}

// renameNode renames an attribute, or both tags of an element. The namespace prefix stays.
func (s *splicer) renameNode(parent, n *xmlNode) error {
	switch {
	case !xmlName.MatchString(s.Value):
		return errXMLName
	case n.name != s.Value && parent.countUpToTwo(s.Value) > 0:
		return errNameTaken
	}
	renameAfter := func(pos int) error {
		pos += bytes.Index(s.text[pos:], []byte(n.prefix+n.name)) + len(n.prefix)
		return s.replace(pos, pos+len(n.name), s.Value)
	}
	if err := renameAfter(n.start); err != nil {
		return err
	}
	if n.attribute || n.selfClosing() { // there is no end tag
		return nil
	}
	return renameAfter(n.contentEnd)
}

// xmlText returns the change's value, escaped for XML. The result is plain ASCII, so it is right in any charset that
// the document declares.
func (c Change) xmlText() (string, error) {
	text := c.Value
	if c.IsJSON {
		if kind := kindOf(text[0]); kind == Null || kind == List || kind == Object {
			return "", errors.New("in XML, a field can only be set to a text")
		}
		_ = json.Unmarshal([]byte(c.Value), &text) // unquotes a string; a number or a bool fails, and stays as written
	}
	if hasControlChars([]byte(text)) {
		return "", errors.New("XML cannot hold control characters")
	}
	var out strings.Builder
	for _, r := range text {
		if r > '~' {
			out.WriteString("&#" + strconv.Itoa(int(r)) + ";")
		} else {
			xml.Escape(&out, []byte{byte(r)})
		}
	}
	return out.String(), nil
}
