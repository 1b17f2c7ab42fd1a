package content

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file finds the values at a path such as lines.0.sku. The private functions take the path with a dot before each
// name, as in .lines.0.sku. Each step cuts one name off its front, so an empty path means that the value is reached.

// Mask is the text that is shown in place of a hidden value, which is one that the user's rules keep private.
const Mask = "(hidden)"

// The reasons why a field cannot be compared with a value.
var (
	ErrField  = errors.New("the field is damaged, or Holdfast has no schema for it")
	ErrObject = errors.New("the field is an object, so name one of its members")
)

// Hidden reports whether v has been replaced with [Mask].
func (v *Value) Hidden() bool { return v.Text == Mask }

// Hide replaces v with [Mask].
func (v *Value) Hide() {
	*v = Value{Kind: String, Name: v.Name, Unnamed: v.Unnamed, field: v.field, number: v.number, Text: Mask}
}

// At visits the values at a path such as lines.0.sku. Case does not matter, a name may contain dots, and * matches any
// name. Without an index, a path applies to each item of a list. If the path leads into a hidden or unreadable value,
// At visits that value. v may be nil.
func (v *Value) At(path string, visit func(*Value)) {
	if v != nil {
		v.StartOf(path).at("."+path, visit)
	}
}

// StartOf returns the value in which a path begins. That is v, or the root element if v is an XML document and the path
// does not begin with the root's name. People leave that name out, because their service does not see it.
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

// OtherNames returns the names that a protobuf field has besides its Name: its [Value.JSONName], and the name in its
// option json_name.
func (v *Value) OtherNames() (names []string) {
	if name := v.JSONName(); name != "" {
		names = append(names, name)
	}
	if v.field != nil && v.field.JSONName() != v.Name && !slices.Contains(names, v.field.JSONName()) {
		names = append(names, v.field.JSONName())
	}
	return names
}

// at visits the values at path within v. The path may begin with v's Branch or leave it out, so at tries both.
func (v *Value) at(path string, visit func(*Value)) {
	rest, startsWithBranch := v.cutBranch(path)
	// If the last name fits both the Branch and a member, the member wins: address.address is a field, even in a
	// record of the type Address.
	namesMember := startsWithBranch && rest == "" && v.Member(path[1:]) != nil
	if startsWithBranch && !namesMember {
		v.atWithoutBranch(rest, visit)
		if strings.HasPrefix(path, ".*.*") { // trying each * both as a branch and as a name would take exponential time
			return
		}
	}
	v.atWithoutBranch(path, visit)
}

// UnionType returns the type that a value in an Avro union has taken, or "" for any other value.
func (v *Value) UnionType() string {
	if v.Branch == singleElementIndex {
		return ""
	}
	return v.Branch
}

// cutBranch removes v's Branch from the front of path, if it is there.
func (v *Value) cutBranch(path string) (rest string, ok bool) {
	switch v.Branch {
	case "":
		return path, false
	case singleElementIndex:
		return cutExactName(path, v.Branch) // * does not match this index
	}
	return cutName(path, v.Branch)
}

// atWithoutBranch is [Value.at] for a path that does not begin with v's Branch.
func (v *Value) atWithoutBranch(path string, visit func(*Value)) {
	switch {
	case v.Kind == List:
		for i, item := range v.Children {
			// If the path does not begin with this item's index, rest is the whole path, since even a number may be the
			// name of a member. But skip a nested list, which would mistake another item's index for one of its own.
			rest, isChosen := cutName(path, strconv.Itoa(i))
			if item.Kind == List && !isChosen && leadingIndexPattern.MatchString(path) {
				continue
			}
			item.at(rest, visit)
		}
	case path == "", v.Hidden(), v.Kind == Unreadable:
		visit(v)
	case v.Kind == Object:
		v.visitMembers(path, visit)
	}
}

func (v *Value) visitMembers(path string, visit func(*Value)) {
	var found, hasUnnamed bool
	for _, member := range v.Children {
		if rest, ok := member.cutAnyName(path); ok {
			found = true
			member.at(rest, visit)
		}
		hasUnnamed = hasUnnamed || member.Unnamed
	}
	// The path may mean a field whose name is unknown because no schema describes it. So the field is not missing,
	// but unreadable.
	if !found && hasUnnamed && !leadingIndexPattern.MatchString(path) {
		visit(&Value{Kind: Unreadable})
	}
}

// cutAnyName is cutName for the name of the member v. It also accepts the other names and the number of a protobuf
// field.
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

var leadingIndexPattern = regexp.MustCompile(`^\.\d+(\.|$)`)

// cutName removes the first name from a path, if that is name or *. Otherwise it returns the whole path and false.
func cutName(path, name string) (rest string, ok bool) {
	if rest, ok := cutExactName(path, name); ok {
		return rest, true
	}
	return cutExactName(path, "*")
}

// cutExactName is cutName without the wildcard. Case still does not matter.
func cutExactName(path, name string) (rest string, ok bool) {
	end := len(".") + len(name)
	if end > len(path) || !strings.EqualFold(path[1:end], name) {
		return path, false
	}
	if end < len(path) && path[end] != '.' { // name is only the start of a longer one
		return path, false
	}
	return path[end:], true
}
