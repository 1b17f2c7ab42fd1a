package content

import (
	"errors"
	"fmt"
	"slices"
)

// This file has what Avro, protobuf and MessagePack share. A body in such a format is shown and edited as JSON. To
// encode the edit, the format's writer compares each value before the edit (was) with the value after it (now), and
// copies the original bytes of those that are unchanged. An unchanged value thus keeps even what JSON cannot express.

// document is a decoded body in a binary format.
type document struct {
	tree *Value
	// write encodes an edited tree. It is nil if the body cannot be edited.
	write func(edited *Value) ([]byte, error)

	hasUnreadable   bool // a field is of the kind Unreadable
	hasUnknownField bool // the body has a field that the schema lacks
	hasDamagedField bool // a field contradicts the schema
}

var errSchemaMismatch = errors.New("it does not fit its schema")

// addDocument records the binary format as a layer with this name, and continues with the JSON of d's tree.
func (b *Body) addDocument(name string, d document) error {
	size := 0
	d.tree.Walk(func(v *Value) { size += len(v.Name) + len(v.Text) })
	if size > maxDecodedBytes {
		return errTooLong
	}
	b.SetTree(d.tree)
	if d.hasUnreadable {
		b.FieldProblem = errors.New("one of its fields is damaged, or has a type without a schema")
	}
	if d.write == nil {
		b.addLayer(name, b.Text, nil)
	} else {
		b.addLayer(name, b.Text, d.encode)
	}
	return nil
}

// encode converts the edited JSON to the document's format.
func (d document) encode(text []byte) ([]byte, error) {
	if err := CheckJSON(text); err != nil {
		return nil, err
	}
	edited, err := parseValidJSON(text)
	if err != nil {
		return nil, err
	}
	if edited.depth() > maxDepth {
		return nil, errTooDeep
	}
	return d.write(edited)
}

func (v *Value) depth() (levels int) {
	for _, child := range v.Children {
		levels = max(levels, child.depth()+1)
	}
	return levels
}

// unchanged reports whether an edit has left a value as it was shown. Either may be nil.
func unchanged(was, now *Value) bool {
	if was == nil || now == nil || was.Text != now.Text {
		return false
	}
	if was.Kind == Unreadable {
		return now.Kind == String // it was shown as a string in Base64
	}
	return was.Kind == now.Kind && slices.EqualFunc(was.Children, now.Children, func(a, b *Value) bool {
		return (was.Kind == List || a.Name == b.Name) && unchanged(a, b)
	})
}

// formerChildren pairs the children of an edited list or object with the original ones. Element i of the result is what
// now.Children[i] was before the edit, or nil if that child is new.
func formerChildren(was, now *Value) []*Value {
	if now.Kind == List {
		return formerItems(was.childrenOf(List), now.Children)
	}
	members := was.membersByName()
	former := make([]*Value, len(now.Children))
	for i, member := range now.Children {
		former[i] = members[member.Name]
	}
	return former
}

// formerItems is formerChildren for a list. Positions alone do not pair the items, because an edit may add, remove and
// move some.
func formerItems(was, now []*Value) []*Value {
	former := make([]*Value, len(now))
	taken := map[*Value]bool{}
	byText := map[string][]*Value{} // the original items that are not paired yet, by their JSON

	// First pair the items that are unchanged and in their old position.
	for i, item := range was {
		if len(was) == len(now) && unchanged(item, now[i]) {
			former[i] = item
			taken[item] = true
			continue
		}
		text := string(item.JSON())
		byText[text] = append(byText[text], item)
	}

	// Then pair those that are unchanged, but may have moved.
	for i, item := range now {
		if text := string(item.JSON()); former[i] == nil && len(byText[text]) > 0 {
			former[i] = byText[text][0]
			taken[former[i]] = true
			byText[text] = byText[text][1:]
		}
	}

	// Each other item is taken for an edit of the most similar one that is left.
	unpaired := slices.DeleteFunc(slices.Clone(was), func(item *Value) bool { return taken[item] })
	for i, item := range now {
		if former[i] == nil && len(unpaired) > 0 {
			best := mostSimilar(unpaired, item)
			former[i] = unpaired[best]
			// Remove unpaired[best]. It is near the front, so shift the few items before it, and not the many after it.
			copy(unpaired[1:], unpaired[:best])
			unpaired = unpaired[1:]
		}
	}
	return former
}

// mostSimilar returns the index of the candidate that has the most members in common with item. It compares only the
// first few candidates.
func mostSimilar(candidates []*Value, item *Value) (best int) {
	const maxCompared = 16
	members := item.membersByName()
	mostShared := 0
	for i, candidate := range candidates[:min(len(candidates), maxCompared)] {
		shared := 0
		for _, member := range candidate.childrenOf(Object) {
			if unchanged(member, members[member.Name]) {
				shared++
			}
		}
		if shared > mostShared {
			best = i
			mostShared = shared
		}
	}
	return best
}

// fieldError names the field whose edited value cannot be encoded. It leaves out the value, which may be one that
// Holdfast must hide from the reader.
type fieldError struct {
	path string
	err  error
}

func (e *fieldError) Error() string { return fmt.Sprintf("field %.200q: %v", e.path, e.err) }

// inField puts a member's name or an item's index in front of the path of err.
func inField(name any, err error) error {
	if inner, ok := errors.AsType[*fieldError](err); ok {
		return &fieldError{fmt.Sprint(name) + "." + inner.path, inner.err}
	}
	return &fieldError{fmt.Sprint(name), err}
}

var (
	errNoSuchField    = errors.New("the schema has no such field")
	errUnreadableEdit = errors.New("its type is unknown, so leave it as it is, or set it to null")
)

// mustBe returns an error for the person who edits, unless v is of this kind.
func (v *Value) mustBe(kind Kind) error {
	if v.Kind == kind {
		return nil
	}
	names := [...]string{
		Null: "null", Bool: "true or false", Number: "a number", String: "a text", List: "a list", Object: "an object",
	}
	return errors.New("it must be " + names[kind])
}
