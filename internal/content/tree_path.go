package content

import (
	"errors"
	"regexp"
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
	*v = Value{Kind: String, Name: v.Name, Unnamed: v.Unnamed, number: v.number, Text: Mask}
}

// At visits the values at a path such as lines.0.sku. Case does not matter, a name may contain dots, and * is any name.
// A list stands for its items. Where the path leads into something hidden or unreadable, At visits that. v may be nil.
func (v *Value) At(path string, visit func(*Value)) {
	if v != nil {
		v.at("."+path, visit)
	}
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
		rest, ok := cutName(path, member.Name)
		if !ok && member.number != 0 {
			rest, ok = cutName(path, strconv.Itoa(int(member.number)))
		}
		if ok {
			found = true
			member.at(rest, visit)
		}
		unnamed = unnamed || member.Unnamed
	}
	if !found && unnamed && !startsWithIndex.MatchString(path) { // it may be the name of one of those
		visit(&Value{Kind: Unreadable})
	}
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
