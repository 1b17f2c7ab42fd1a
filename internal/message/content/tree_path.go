package content

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Mask is the text of a hidden value.
const Mask = "(hidden)"

// The reasons why a field cannot be compared with a value.
var (
	ErrField  = errors.New("the field is damaged, or Holdfast has no schema for it")
	ErrObject = errors.New("the field is an object, so name one of its members")
)

// Hidden reports whether v stands for a hidden value.
func (v *Value) Hidden() bool { return v.Text == Mask }

// Hide replaces v with [Mask].
func (v *Value) Hide() {
	*v = Value{Kind: String, Name: v.Name, Unnamed: v.Unnamed, field: v.field, number: v.number, Text: Mask}
}

// At visits the values at a path such as lines.0.sku. Case does not matter, a name may contain dots, and * is any name.
// A list stands for its items. Where the path leads into something hidden or unreadable, At visits that. v may be nil.
func (v *Value) At(path string, visit func(*Value)) {
	if v != nil {
		v.StartOf(path).at("."+path, visit)
	}
}

// StartOf returns the value in which a path begins. That is v, unless the path leaves out the root element of XML, as services do.
func (v *Value) StartOf(path string) *Value {
	root := v.XMLRoot()
	if root == nil {
		return v
	}
	if _, named := cutName("."+path, root.Name); named {
		return v
	}
	return root
}

// XMLRoot returns the root element if v is a whole XML document, and otherwise nil. v may be nil.
func (v *Value) XMLRoot() *Value {
	if v == nil || !v.xmlDocument || len(v.Children) != 1 {
		return nil
	}
	return v.Children[0]
}

// JSONName returns the name of a protobuf field in JSON and in most generated code, such as taxNumber.
// It is empty if the member has no second name.
func (v *Value) JSONName() string {
	if v.field == nil || !strings.Contains(v.Name, "_") {
		return ""
	}
	words := strings.Split(v.Name, "_")
	for i, word := range words {
		if i > 0 && word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "")
}

// OtherNames returns the [Value.JSONName] of a protobuf field and the name from its option json_name, if it has them.
func (v *Value) OtherNames() (names []string) {
	if name := v.JSONName(); name != "" {
		names = append(names, name)
	}
	if v.field != nil && v.field.JSONName() != v.Name && !slices.Contains(names, v.field.JSONName()) {
		names = append(names, v.field.JSONName())
	}
	return names
}

// at takes a path in which each name follows a dot.
func (v *Value) at(path string, visit func(*Value)) {
	rest, ok := v.cutBranch(path)
	if ok && (rest != "" || v.Member(path[1:]) == nil) { // address.address is a field, also in a record of the type Address
		v.within(rest, visit)
		if strings.HasPrefix(path, ".*.*") { // both readings of each * would take exponential time
			return
		}
	}
	v.within(path, visit)
}

// UnionType returns the Branch of a value in an Avro union, or "".
func (v *Value) UnionType() string {
	if v.Branch == onlyElement {
		return ""
	}
	return v.Branch
}

func (v *Value) cutBranch(path string) (rest string, ok bool) {
	switch v.Branch {
	case "":
		return path, false
	case onlyElement:
		return cutExactName(path, v.Branch)
	}
	return cutName(path, v.Branch)
}

func (v *Value) within(path string, visit func(*Value)) {
	switch {
	case v.Kind == List:
		for i, item := range v.Children {
			rest, _ := cutName(path, strconv.Itoa(i))
			if item.Kind != List || rest != path || !startsWithIndex.MatchString(path) {
				item.at(rest, visit)
			}
		}
	case path == "", v.Hidden(), v.Kind == Unreadable:
		visit(v)
	case v.Kind == Object:
		v.withinMembers(path, visit)
	}
}

func (v *Value) withinMembers(path string, visit func(*Value)) {
	var found, unnamed bool
	for _, member := range v.Children {
		if rest, ok := member.cutAnyName(path); ok {
			found = true
			member.at(rest, visit)
		}
		unnamed = unnamed || member.Unnamed
	}
	if !found && unnamed && !startsWithIndex.MatchString(path) { // it may be the name of one of those
		visit(&Value{Kind: Unreadable})
	}
}

// cutAnyName also knows a protobuf field by its number and its JSON name.
func (v *Value) cutAnyName(path string) (rest string, ok bool) {
	rest, ok = cutName(path, v.Name)
	if ok || v.field == nil {
		return rest, ok
	}
	for _, name := range v.OtherNames() {
		if rest, ok := cutName(path, name); ok {
			return rest, true
		}
	}
	if v.number == 0 {
		return path, false
	}
	return cutName(path, strconv.Itoa(int(v.number)))
}

var startsWithIndex = regexp.MustCompile(`^\.\d+(\.|$)`)

// cutName removes the first name from a path, if it is this one or *.
func cutName(path, name string) (rest string, ok bool) {
	if rest, ok := cutExactName(path, name); ok {
		return rest, true
	}
	return cutExactName(path, "*")
}

func cutExactName(path, name string) (rest string, ok bool) {
	if end := len(name) + 1; end <= len(path) && strings.EqualFold(path[1:end], name) && (end == len(path) || path[end] == '.') {
		return path[end:], true
	}
	return path, false
}
