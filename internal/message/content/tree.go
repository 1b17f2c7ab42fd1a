package content

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// This file defines the tree into which the fields of every format are decoded, so that filters, hiding and edits are
// written once. tree_path.go finds values in it by a path such as lines.0.sku.

// Kind is the type of a [Value].
type Kind uint8

// The kinds. Dates and times are a String in the form of RFC 3339.
const (
	Null Kind = iota
	Bool
	Number // exact, as JSON writes it
	String
	Untyped // a text from XML, which has no types, so it may be meant as a number
	List
	Object
	Unreadable // a field that could not be decoded, with its bytes in Base64
)

// Value is a body, or a part of one, as its consumer sees it. It is the same for every format.
type Value struct {
	Kind Kind
	// Unnamed is true for a protobuf field that no schema describes. Its Name is its number.
	Unnamed bool
	// unset is true for a protobuf field that is not in the body. The value is then the schema's default.
	unset bool
	// xmlDocument is true for the Object that represents a whole XML document. Its member is the root element.
	xmlDocument bool
	// number is the number of a protobuf field, which a path may use in place of the Name. It is 0 if the schema covers
	// the whole body: paths must then use names.
	number int32
	// field is set if the value is a field of a protobuf message. It is nil for an entry of a map.
	field protoreflect.FieldDescriptor

	Name     string   // is set if the value is a member of an Object
	Text     string   // the value itself; empty for a List or an Object
	Children []*Value // members or items, in the order of the body

	// Own is set for an Object that also counts as a single value. It is that value, such as the text of an XML element
	// with attributes, or the amount of a google.type.Money.
	Own *Value
	// Encoded is another text for the same value, such as the number behind a date or an enum.
	Encoded string
	// Branch is a step that a path may add after the Name without selecting anything else. For a value in an Avro union
	// it is the type, so tenant.string means tenant. For an XML element that is not repeated it is 0, so line.0 means
	// line.
	Branch string

	// raw has the value's bytes in a binary format. An edit copies them unless it changes the value.
	raw string
}

// maxValues bounds the memory of a tree. A limit on the body's size would not, because a value such as Avro's null
// takes no bytes.
const maxValues = 1 << 19

var (
	errTooManyValues = errors.New("it has more than 524,288 values")
	errTooLong       = errors.New("it decodes to more than 16 MiB")
)

// valueCounter enforces the limits of a tree.
type valueCounter struct{ values int }

// countValue counts one more value, which lies at this depth, and returns an error if the tree is then beyond a limit.
func (c *valueCounter) countValue(depth int) error {
	c.values++
	switch {
	case depth > maxDepth:
		return errTooDeep
	case c.values > maxValues:
		return errTooManyValues
	}
	return nil
}

func overLimit(err error) bool {
	return errors.Is(err, errTooDeep) || errors.Is(err, errTooManyValues) || errors.Is(err, errTooLong)
}

// Tree returns the values of the body, or nil if it has no fields, as with plain text. If there is an error, the body
// may have values that the tree lacks.
func (b Body) Tree() (*Value, error) {
	if tree := b.BinaryTree(); tree != nil {
		return tree, b.Problem
	}
	if startsAsXML(b.Text) {
		tree, err := parseXML(b.Text)
		return tree, cmp.Or(b.Problem, err)
	}
	text := bytes.TrimSpace(b.Text)
	if len(text) == 0 {
		return nil, b.Problem
	}
	tree, err := parseFirstJSON(text)
	meantAsJSON := text[0] == '{' || text[0] == '[' || b.labelledJSON
	if err != nil && !meantAsJSON { // plain text, which is no error
		return nil, b.Problem
	}
	return tree, cmp.Or(b.Problem, err)
}

// BinaryTree returns the tree from which Text was written, as it is for a binary format. It is nil for a text format,
// and after a caller has changed Text.
func (b Body) BinaryTree() *Value {
	if b.tree != nil && bytes.Equal(b.Text, b.treeText) {
		return b.tree
	}
	return nil
}

// SetTree replaces the values of the body, and its Text.
func (b *Body) SetTree(tree *Value) {
	b.tree = tree
	b.Text = tree.JSON()
	b.treeText = b.Text
}

// Member returns the member with exactly this name, or nil. v may be nil.
func (v *Value) Member(name string) *Value {
	for _, member := range v.childrenOf(Object) {
		if member.Name == name {
			return member
		}
	}
	return nil
}

// childrenOf returns the children of v if v is of this kind, and otherwise nil. v may be nil.
func (v *Value) childrenOf(kind Kind) []*Value {
	if v == nil || v.Kind != kind {
		return nil
	}
	return v.Children
}

func (v *Value) membersByName() map[string]*Value {
	members := map[string]*Value{}
	for _, member := range v.childrenOf(Object) {
		members[member.Name] = member
	}
	return members
}

func (v *Value) addMember(name string, member *Value) {
	member.Name = name
	v.Children = append(v.Children, member)
}

// Scalar returns v as a single value: v itself, or the Own of an Object. It is nil for a List, and for an Object
// without an Own.
func (v *Value) Scalar() *Value {
	if v.Kind == List || v.Kind == Object {
		return v.Own
	}
	return v
}

// String returns a single value without quotes, and anything else as JSON with sorted members.
func (v *Value) String() string {
	if scalar := v.Scalar(); scalar != nil {
		return scalar.Text
	}
	return string(v.appendJSON(nil, sortedByName))
}

// Walk visits v, which may be nil, and everything in it.
func (v *Value) Walk(visit func(*Value)) {
	if v == nil {
		return
	}
	visit(v)
	for _, child := range v.Children {
		child.Walk(visit)
	}
}

// Forms returns the ways in which a program may print a single value: as its Text, as its Encoded, and for a decimal
// also without trailing zeros.
func (v *Value) Forms() []string {
	forms := []string{v.Text}
	if v.Encoded != "" {
		forms = append(forms, v.Encoded)
	}
	if v.Kind == Number && strings.Contains(v.Text, ".") && !strings.ContainsAny(v.Text, "eE") {
		forms = append(forms, trimFraction(v.Text))
	}
	return slices.Compact(forms)
}

// trimFraction turns 1.50 into 1.5, and 2.00 into 2. decimal must have a point.
func trimFraction(decimal string) string {
	return strings.TrimSuffix(strings.TrimRight(decimal, "0"), ".")
}

// Texts returns the [Value.Forms] of all single values in v, except null.
func (v *Value) Texts() (texts []string) {
	v.Walk(func(v *Value) {
		if scalar := v.Scalar(); scalar != nil && scalar.Kind != Null {
			texts = append(texts, scalar.Forms()...)
		}
	})
	return texts
}

func nullValue() *Value              { return &Value{Kind: Null, Text: "null"} }
func stringValue(text string) *Value { return &Value{Kind: String, Text: text} }
func boolValue(b bool) *Value        { return &Value{Kind: Bool, Text: fmt.Sprint(b)} }

// groupRepeated makes one list of the members that share a name.
func (v *Value) groupRepeated() {
	indexByName := map[string]int{}
	members := v.Children[:0] // filters in place
	for _, member := range v.Children {
		i, repeated := indexByName[member.Name]
		switch {
		case !repeated:
			indexByName[member.Name] = len(members)
			members = append(members, member)
		case members[i].Kind == List:
			members[i].Children = append(members[i].Children, member)
		default:
			members[i] = &Value{Kind: List, Name: member.Name, Unnamed: member.Unnamed, Children: []*Value{members[i], member}}
		}
	}
	v.Children = members
}

// keepLastMembers drops a member if a later one has its name, as the parsers of consumers do.
func (v *Value) keepLastMembers() {
	last := map[string]*Value{}
	for _, member := range v.Children {
		last[member.Name] = member
	}
	if len(last) < len(v.Children) {
		v.Children = slices.DeleteFunc(v.Children, func(member *Value) bool { return last[member.Name] != member })
	}
}
