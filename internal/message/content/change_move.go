package content

import (
	"errors"
	"slices"
	"strconv"
	"strings"
)

// This file moves a field to another path, first for JSON and then for XML. The splicer follows the names that both
// paths share, and makes the move within each value that it reaches. So a move from lines.sku to lines.item.sku happens
// in each of the lines. Paths have a dot before each name here.

var errSeveralFields = errors.New("a path leads to several fields: name one item of the list, as in lines.0.sku")

// splitMove drops the names with which both paths begin, so .lines.sku and .lines.item.sku become .sku and .item.sku.
// It leaves each path at least one name.
func splitMove(from, to string) (restOfFrom, restOfTo string) {
	for {
		name, _, more := strings.Cut(strings.TrimPrefix(from, "."), ".")
		rest, shared := cutExactName(to, name)
		if !more || !shared || rest == "" {
			return from, to
		}
		from = from[len(name)+1:]
		to = rest
	}
}

// movesWithin reports whether a move has reached the point where its paths part, in a JSON value of this kind. A list
// is not that point unless the path names an index, because the move then happens within each item.
func (s *splicer) movesWithin(kind Kind, path string) bool {
	if s.Verb != Move || path != s.from {
		return false
	}
	return kind == Object || leadingIndexPattern.MatchString(path)
}

// moveJSON makes the move within the value that begins at start. It removes the field from a copy of that value, and
// then inserts it at the new path.
func (s *splicer) moveJSON(start int, decoded *Value) error {
	end := endOfValue(s.text, start)
	remover := &splicer{Change: Change{Verb: Remove}, text: s.text[start:end]}
	if err := remover.changeJSON(0, decoded, s.from, 0); err != nil || len(remover.removed) == 0 {
		return err // nil if this value lacks the field: another item of a list may have it
	}
	inserter := &splicer{Change: Change{Verb: insert, Value: remover.removed[0]}, text: remover.result()}
	switch err := inserter.changeJSON(0, decoded, s.to, 0); {
	case err != nil:
		return err
	case len(remover.removed) > 1, inserter.replaced > 1:
		return errSeveralFields
	case inserter.replaced == 0:
		return errNoParent
	}
	return s.replace(start, end, string(inserter.result()))
}

// insertAt continues an insert at an entry that its path matches. A null on the way is replaced with the missing
// objects.
func (s *splicer) insertAt(e jsonEntry, depth int) error {
	switch {
	case e.rest == "" && s.isEmpty(e):
		return s.replace(e.valueStart, e.end, s.Value)
	case e.rest == "":
		return errNameTaken
	case kindOf(s.text[e.valueStart]) == Null:
		member, err := nestedMember(e.rest, s.Value)
		if err != nil {
			return err
		}
		return s.replace(e.valueStart, e.end, "{"+member+"}")
	}
	return s.changeJSON(e.valueStart, e.decoded, e.rest, depth+1)
}

// nestedMember returns "a":{"b":value} for the path .a.b. It refuses a path with an index or *, since it creates no
// lists.
func nestedMember(path, value string) (string, error) {
	name, _, more := strings.Cut(path[1:], ".")
	if name == "*" || leadingIndexPattern.MatchString(path) {
		return "", errNoParent
	}
	if !more {
		return quoted(name) + ":" + value, nil
	}
	inner, err := nestedMember(path[len(name)+1:], value)
	return quoted(name) + ":{" + inner + "}", err
}

// followElements follows path from n as far as its elements exist. It returns the last of them, and the rest of the
// path. It does not enter the element skip, which may be nil.
func (s *splicer) followElements(n, skip *xmlNode, path string) (last *xmlNode, rest string, err error) {
	name, _, _ := strings.Cut(strings.TrimPrefix(path, "."), ".")
	found := slices.DeleteFunc(slices.Clone(n.children), func(child *xmlNode) bool {
		return child == skip || !strings.EqualFold(child.name, name)
	})
	if len(found) == 0 {
		return n, path, nil
	}
	path = path[len(name)+1:]
	for i, child := range found { // an index may follow, which chooses among the elements of this name
		if rest, chosen := cutExactName(path, strconv.Itoa(i)); chosen {
			found = []*xmlNode{child}
			path = rest
			break
		}
	}
	switch next := found[0]; {
	case len(found) > 1:
		return nil, "", errSeveralFields
	case next.attribute:
		return nil, "", errors.New("in XML, only elements can move")
	case s.declaresNamespace(next):
		return nil, "", errors.New("an element on the way declares a namespace, so moving the field could change what its names mean")
	}
	return s.followElements(found[0], skip, path)
}

// moveXML makes the move within parent. It does nothing if parent lacks the element.
func (s *splicer) moveXML(parent *xmlNode) error {
	moved, rest, err := s.followElements(parent, nil, s.from)
	if err != nil || rest != "" {
		return err
	}
	into, rest, err := s.followElements(parent, moved, s.to)
	switch {
	case err != nil:
		return err
	case rest == "":
		return errNameTaken
	case s.hasOnlyText(into):
		return errHasText
	}
	text, err := s.nestedElement(moved, strings.Split(rest[1:], "."))
	if err != nil {
		return err
	}
	return s.relocate(moved, into, text)
}

// relocate removes the element moved, and appends text to the content of into. It makes these two replacements in
// the order of the document, as the splicer needs.
func (s *splicer) relocate(moved, into *xmlNode, text string) error {
	if into.contentEnd <= moved.start {
		if err := s.setContent(into, into.contentEnd, text); err != nil {
			return err
		}
		return s.replace(moved.start, moved.end, "")
	}
	if err := s.replace(moved.start, moved.end, ""); err != nil {
		return err
	}
	// If into contains moved, the splicer has passed into's attributes, which setContent might change.
	if into.start < moved.start {
		return s.replace(into.contentEnd, into.contentEnd, text)
	}
	return s.setContent(into, into.contentEnd, text)
}

// nestedElement returns the XML of n, renamed to the last of the names. The other names become new elements around it.
func (s *splicer) nestedElement(n *xmlNode, names []string) (string, error) {
	if !xmlName.MatchString(names[0]) {
		return "", errXMLName
	}
	tag := n.prefix + names[0]
	if len(names) > 1 {
		inner, err := s.nestedElement(n, names[1:])
		return "<" + tag + ">" + inner + "</" + tag + ">", err
	}
	nameEnd := n.start + len("<"+n.prefix+n.name)
	text := "<" + tag + string(s.text[nameEnd:n.contentEnd]) // with the attributes and the content
	if n.selfClosing() {
		return text, nil
	}
	return text + "</" + tag + ">", nil
}
