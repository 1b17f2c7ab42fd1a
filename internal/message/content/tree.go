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

// Kind is the type of a [Value].
type Kind uint8

// The kinds. Dates and times are a String in the form of RFC 3339.
const (
	Null Kind = iota
	Bool
	Number // exact, as JSON writes it
	String
	Untyped // a text of XML, which may be meant as a number
	List
	Object
	Unreadable // a field that could not be decoded, with its bytes in Base64
)

// Value is a body, or a part of one, as its consumer sees it. It is the same for every format.
type Value struct {
	Kind Kind
	// Unnamed is true for a protobuf field that no schema describes. Its Name is its number.
	Unnamed bool
	// unset is true for a protobuf field that only the schema has.
	unset bool
	// xmlDocument is true for the object around the root element.
	xmlDocument bool
	// number is that of a protobuf field, if a path may use it in place of the Name.
	number int32
	// field is set for a field of a protobuf message, unlike a key in a map.
	field protoreflect.FieldDescriptor

	Name     string   // of a member
	Text     string   // of anything but a List or an Object
	Children []*Value // members or items, in the order of the body

	// Own is the value of an Object that has one: the text of an XML element with attributes, or the amount of a google.type.Money.
	Own *Value
	// Encoded is another text for the same value, such as the number behind a date or an enum.
	Encoded string
	// Branch is a name that a path may have after the Name, such as the type that an Avro union has taken.
	Branch string

	raw string // its bytes in a binary format, which an edit copies unless it changes the value
}

// maxValues bounds the memory of a tree. The size of a body does not, because a value may take no bytes.
const maxValues = 1 << 19

var (
	errTooManyValues = errors.New("it has more than 524,288 values")
	errTooLong       = errors.New("it decodes to more than 16 MiB")
)

// valueCounter enforces the limits of a tree.
type valueCounter struct{ values int }

func (c *valueCounter) count(depth int) error {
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

// Tree returns the values of the body, or nil if it has none, as a plain text. With an error, the body may have
// values that the tree lacks.
func (b Body) Tree() (*Value, error) {
	if tree := b.BinaryTree(); tree != nil {
		return tree, b.Problem
	}
	if startsAsXML(b.Text) {
		tree, err := parseXML(b.Text)
		return tree, cmp.Or(b.Problem, err)
	}
	text := bytes.TrimSpace(b.Text)
	tree, err := parseFirstJSON(text)
	if len(text) == 0 || err != nil && text[0] != '{' && text[0] != '[' && !b.labelledJSON {
		return nil, b.Problem
	}
	return tree, cmp.Or(b.Problem, err)
}

// BinaryTree returns the tree from which Text was written. It is nil for a text format, and after a change to Text.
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

// Scalar returns the single value that v stands for. It is nil for a list, and for an object without a value of its own.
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
	return string(v.appendJSON(nil, true))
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

// Forms returns the ways in which a program may print a single value.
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
	places := map[string]int{}
	members := v.Children[:0]
	for _, member := range v.Children {
		i, repeated := places[member.Name]
		switch {
		case !repeated:
			places[member.Name] = len(members)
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
