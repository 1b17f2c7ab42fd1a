package content

import (
	"errors"
	"fmt"
	"slices"
)

// document is a body in a binary format.
type document struct {
	tree *Value
	// write encodes an edited tree. It copies the bytes of each value that is unchanged. It may be nil.
	write func(edited *Value) ([]byte, error)

	unreadable bool // a field is of the kind Unreadable
	unnamed    bool // the schema lacks a field
	damaged    bool // a field contradicts the schema
}

var errMisfit = errors.New("it does not fit its schema")

// addDocument goes on with the tree of d, and its text.
func (b *Body) addDocument(name string, d document) error {
	size := 0
	d.tree.Walk(func(v *Value) { size += len(v.Name) + len(v.Text) })
	if size > maxDecodedBytes {
		return errTooLong
	}
	b.SetTree(d.tree)
	if d.unreadable {
		b.FieldProblem = errors.New("one of its fields is damaged, or has a type without a schema")
	}
	if d.write == nil {
		b.add(name, b.Text, nil)
	} else {
		b.add(name, b.Text, d.encode)
	}
	return nil
}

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
		return now.Kind == String
	}
	return was.Kind == now.Kind && slices.EqualFunc(was.Children, now.Children, func(a, b *Value) bool {
		return (was.Kind == List || a.Name == b.Name) && unchanged(a, b)
	})
}

// formerChildren returns, for each child of an edited list or object, the one that it was before, or nil.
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

// formerItems does not go by position alone, because an edit may add, remove and move items.
func formerItems(was, now []*Value) []*Value {
	former := make([]*Value, len(now))
	taken := map[*Value]bool{}
	byText := map[string][]*Value{}
	for i, item := range was {
		if len(was) == len(now) && unchanged(item, now[i]) {
			former[i] = item
			taken[item] = true
			continue
		}
		text := string(item.JSON())
		byText[text] = append(byText[text], item)
	}
	for i, item := range now {
		if text := string(item.JSON()); former[i] == nil && len(byText[text]) > 0 {
			former[i] = byText[text][0]
			taken[former[i]] = true
			byText[text] = byText[text][1:]
		}
	}
	left := slices.DeleteFunc(slices.Clone(was), func(item *Value) bool { return taken[item] })
	for i, item := range now {
		if former[i] == nil && len(left) > 0 {
			best := mostSimilar(left, item)
			former[i] = left[best]
			copy(left[1:], left[:best])
			left = left[1:]
		}
	}
	return former
}

// mostSimilar returns which of the first candidates shares the most members with item.
func mostSimilar(candidates []*Value, item *Value) (best int) {
	const compared = 16
	members := item.membersByName()
	most := 0
	for i, candidate := range candidates[:min(len(candidates), compared)] {
		shared := 0
		for _, member := range candidate.childrenOf(Object) {
			if unchanged(member, members[member.Name]) {
				shared++
			}
		}
		if shared > most {
			best = i
			most = shared
		}
	}
	return best
}

// fieldError names the field that an edit cannot write. It never has the value, which may be hidden.
type fieldError struct {
	path string
	err  error
}

func (e *fieldError) Error() string { return fmt.Sprintf("field %.200q: %v", e.path, e.err) }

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

func (v *Value) mustBe(kind Kind) error {
	if v.Kind == kind {
		return nil
	}
	return errors.New("it must be " + [...]string{Null: "null", Bool: "true or false", Number: "a number", String: "a text", List: "a list", Object: "an object"}[kind])
}
